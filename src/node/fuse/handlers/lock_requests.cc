#include "node/fuse/handlers/lock_requests.h"

#include <absl/strings/str_cat.h>

#include "node/fuse/connection/thread_state.h"
#include "runtime/base/log/log.h"
#include "runtime/base/number.h"

namespace plumeria::fuse {

using mount::LockHolders;

Task<void> LockRequests::test(Request request, fuse_lk_in in) {
  auto found = co_await operations_.test_file_lock(decode_lock(raw(request.inode), in));
  if (!found) co_return replies_.failed(request, found.error());
  replies_.with(request, encode_lock(*found));
}

bool LockRequests::is_owner(fs::InodeNumber inode, std::uint64_t owner) const {
  return owners_.contains(std::pair(inode, owner));
}

void LockRequests::note_owner(fs::InodeNumber inode, std::uint64_t owner, std::uint64_t handle) {
  const auto [entry, is_new] = owners_.try_emplace(std::pair(inode, owner), handle);
  if (!is_new && entry->second == handle) return;
  owners_by_handle_.erase({inode, std::exchange(entry->second, handle), owner});
  owners_by_handle_.emplace(inode, handle, owner);
}

// Whether the call stays within the bounds on ranges and owners. At a bound, a call is refused only
// if it would add a range or an owner. Even an unlock can add a range, by splitting one in two.
bool LockRequests::has_room_for(std::uint32_t uid, const clerk::FileLock& lock) const {
  const stats::FileLockOwners& held = replies_.meters().file_locks;
  const bool has_ranges =
      held.ranges_of(uid) < (held.ranges() < ranges_max ? ranges_of_user_max : ranges_min);
  const bool has_owners = held.owners_of(lock.inode, uid) < owners_of_file_max;
  if (has_ranges && has_owners) return true;
  const auto own = held.all().find({lock.inode, lock.is_flock, lock.owner});
  if (own == held.all().end()) return lock.mode == lock::Mode::none;
  if (has_ranges) return true;
  // Only the ranges that the call touches, or that border on those, can change.
  clerk::FileLock wider = lock;
  wider.start -= wider.start > 0 ? 1 : 0;
  wider.end += wider.end < ~0ull ? 1 : 0;
  const auto before = lock::overlapping(own->second.held, wider);
  std::vector<clerk::FileLock> after(before.begin(), before.end());
  lock::apply(after, lock);
  return after.size() <= before.size();
}

// A lock that is free is granted even to a user who may not wait.
Task<Status> LockRequests::wait_if_room(Request request, clerk::FileLock lock) {
  const std::uint32_t uid = request.caller.uid;
  const std::size_t most = waiting_.size() < waiters_max ? waiters_of_user_max : waiters_min;
  if (waiters_by_user_[uid] >= most) {
    const Status done = co_await operations_.set_file_lock(lock, /*wait=*/false, request.unique);
    co_return !done && done.error().code == Errc::again ? fail(Errc::no_lock) : done;
  }
  ++waiters_by_user_[uid];
  const Status done = co_await wait_for_lock(request.unique, lock);
  if (--waiters_by_user_[uid] == 0) waiters_by_user_.erase(uid);
  co_return done;
}

Status LockRequests::check_holder(const clerk::FileLock& lock, fs::HandleId handle) const {
  const mount::LockHolder* const holder = holders_.find(lock);
  return holders_.check(fs::InodeNumber{lock.inode}, holder != nullptr ? holder->handle : handle);
}

// An unlock is often the last step of a commit. So it fails, although it has taken effect, if its
// caller has lost a change or a lock. Programs with mappings ignore that error, as SQLite does, and
// get the signal by which Linux reports the failure of a mapping (mmap(2)).
Status LockRequests::report_losses_to_unlock(const Request& request, const clerk::FileLock& lock,
                                             fs::HandleId handle, Status done, bool& is_unheard) {
  const mount::LockHolder* const holder = holders_.find(lock);
  const bool may_commit = holder != nullptr && holder->has_had_write_lock;
  if (done) done = check_holder(lock, handle);  // The stores under a lost lock will be refused.
  if (!done && may_commit && holder->has_stores && !replies_.is_killed(request.unique)) {
    is_unheard = !force_sigbus(request.thread);
  }
  if (done && may_commit && !losses_.unacknowledged().empty() &&
      losses_.is_stopped(losses_.author_of(request.thread, request.caller.uid))) {
    return fail_because(Errc::io, "an earlier change by the caller of an unlock was lost");
  }
  return done;
}

// Any reply would let the caller acknowledge a commit that is lost.
Task<void> LockRequests::wait_for_signal(Request request) {
  log_warning(absl::StrCat("a process of user ", request.caller.uid, " has lost stores into inode ",
                           raw(request.inode),
                           " and cannot be sent SIGBUS, so its unlock waits until it is killed"));
  suspended_.insert(request.unique);
  while (!is_stopped_ && !replies_.is_interrupted(request.unique)) co_await resumed_.next();
  suspended_.erase(request.unique);
}

// The lock server may grant the call of a killed caller, whose message is on its way. That lock is
// then dropped, unless its owner lives on in another process and may have locks that it knows of.
Task<void> LockRequests::set(Request request, fuse_lk_in in, bool wait) {
  const fs::InodeNumber inode = request.inode;
  const clerk::FileLock lock = decode_lock(raw(inode), in);
  const bool is_unlock = lock.mode == lock::Mode::none;
  const std::uint32_t uid_of_request = request.caller.uid;
  identify(request.caller);
  if (!has_room_for(request.caller.uid, lock)) co_return replies_.failed(request, ENOLCK);
  const fs::HandleId handle{in.fh};
  const Status is_sound = is_unlock ? Status() : check_holder(lock, handle);
  if (!is_sound) co_return replies_.status(request, is_sound);
  if (is_unlock) (void)replies_.may_take_effect(request.unique);
  holders_.begin_call(lock);
  const std::tuple key(inode, lock.is_flock, lock.owner);
  Calls& calls = calls_[key];
  if (calls.under_way++ == 0) calls.had_locks = !lock.is_flock && is_owner(inode, lock.owner);
  // From the first fcntl lock on, closing a descriptor of this file drops its owner's locks.
  const bool has_owner = !lock.is_flock && !is_unlock;
  if (has_owner) note_owner(inode, lock.owner, in.fh);
  const TimePoint began = replies_.now();
  Task<Status> call = wait && !is_unlock ? wait_if_room(request, lock)
                                         : operations_.set_file_lock(lock, wait, request.unique);
  Status done = co_await call;
  meter(request, lock, done, began);
  bool is_unheard = false;
  if (is_unlock) done = report_losses_to_unlock(request, lock, handle, done, is_unheard);
  if (is_unheard) co_await wait_for_signal(request);
  if (done && !is_unlock && !replies_.is_killed(request.unique)) {
    const fs::Author author = losses_.author_of(request.thread, uid_of_request);
    holders_.apply({LockHolders::granted, lock, handle, author, request.caller.uid});
  }
  if (done && !is_unlock) co_await attributes_.revalidate_size(request);

  if (done && replies_.is_killed(request.unique)) {
    calls.has_granted_to_killed = true;
  } else if (done && !is_unlock) {
    calls.has_granted_to_living = true;
    // Another descriptor that was closed while this one waited has not dropped this lock.
    if (has_owner) note_owner(inode, lock.owner, in.fh);
  }
  // Earlier locks of the owner may have been lost while this call waited.
  replies_.status(request, done && !is_unlock ? check_holder(lock, handle) : done);
  if (--calls.under_way > 0) co_return;
  const bool is_wanted =
      calls.has_granted_to_living || (calls.had_locks && is_owner(inode, lock.owner));
  const bool must_drop = calls.has_granted_to_killed && !is_wanted;
  calls_.erase(key);
  if (!must_drop) co_return;
  holders_.apply({LockHolders::unlocking, {lock.inode, lock.is_flock, lock.owner}});
  replies_.meters().file_locks.dropped({lock.inode, lock.is_flock, lock.owner});
  (void)co_await operations_.drop_file_locks(inode, lock.is_flock, lock.owner);
}

Task<Status> LockRequests::wait_for_lock(std::uint64_t unique, clerk::FileLock lock) {
  while (!is_stopped_ && !replies_.is_interrupted(unique)) {
    if (is_suspended_) {
      suspended_.insert(unique);
      co_await resumed_.next();
      suspended_.erase(unique);
      continue;
    }
    waiting_.insert(unique);
    const Status done = co_await operations_.set_file_lock(lock, /*wait=*/true, unique);
    waiting_.erase(unique);
    if (done || done.error().code != Errc::interrupted) co_return done;
  }
  co_return fail(Errc::interrupted);
}

void LockRequests::meter(const Request& request, const clerk::FileLock& lock, const Status& done,
                         TimePoint began) {
  stats::Meters& meters = replies_.meters();
  const TimePoint now = replies_.now();
  // A flock conversion releases the old lock first.
  if (lock.is_flock) meters.file_locks.dropped({lock.inode, true, lock.owner});
  if (lock.mode == lock::Mode::none || (done && !replies_.is_killed(request.unique))) {
    meters.file_locks.changed(now, lock, request.caller.uid);
  }
  const bool is_refused = !done && done.error().code == Errc::again;
  const bool has_waited = request.opcode == FUSE_SETLKW && lock.mode != lock::Mode::none &&
                          now - began >= stats::Contention::wait_of_a_conflict;
  if (is_refused || has_waited) meters.contention.conflict(lock.inode);
  if (has_waited) meters.contention.waited(lock.inode, now - began);
}

void LockRequests::interrupt(std::uint64_t unique) {
  if (waiting_.contains(unique)) operations_.cancel_file_lock(unique);
  if (suspended_.contains(unique)) resumed_.notify_all();
}

void LockRequests::suspend() {
  is_suspended_ = true;
  const std::vector<std::uint64_t> all(waiting_.begin(), waiting_.end());
  for (const std::uint64_t unique : all) interrupt(unique);
}

void LockRequests::resume() {
  is_suspended_ = false;
  resumed_.notify_all();
}

void LockRequests::stop() {
  is_stopped_ = true;
  suspend();
  resume();
}

Task<Status> LockRequests::flush(fs::InodeNumber inode, std::uint64_t owner) {
  const auto entry = owners_.extract(std::pair(inode, owner));
  if (!entry) return Task<Status>::ready();
  owners_by_handle_.erase({inode, entry.mapped(), owner});
  holders_.apply({LockHolders::closed, {raw(inode), false, owner}});
  replies_.meters().file_locks.dropped({raw(inode), false, owner});
  return operations_.drop_file_locks(inode, false, owner);
}

Task<void> LockRequests::released(fs::InodeNumber inode, fuse_release_in in) {
  holders_.apply({LockHolders::released, {raw(inode)}, fs::HandleId{in.fh}});
  // Before the wait for a flock, because a new handle may get the number of these locks' owner.
  co_await drop_locks_of_handle(inode, in.fh);
  if ((in.release_flags & FUSE_RELEASE_FLOCK_UNLOCK) != 0) {
    replies_.meters().file_locks.dropped({raw(inode), true, in.fh});
    (void)co_await operations_.drop_file_locks(inode, true, in.fh);
  }
}

// No request says that a handle's own locks (F_OFD_SETLK) end. They are those whose owner has
// locked by this handle and has sent no FLUSH, as every process has by now.
Task<void> LockRequests::drop_locks_of_handle(fs::InodeNumber inode, std::uint64_t handle) {
  std::vector<std::uint64_t> gone;
  for (auto at = owners_by_handle_.lower_bound({inode, handle, 0});
       at != owners_by_handle_.end() && std::get<0>(*at) == inode && std::get<1>(*at) == handle;
       at = owners_by_handle_.erase(at)) {
    const std::uint64_t owner = gone.emplace_back(std::get<2>(*at));
    owners_.erase(std::pair(inode, owner));
    replies_.meters().file_locks.dropped({raw(inode), false, owner});
  }
  for (const std::uint64_t owner : gone) {
    (void)co_await operations_.drop_file_locks(inode, false, owner);
  }
}

void LockRequests::save(SavedSession& saved) const {
  for (const auto& [inode, handle, owner] : owners_by_handle_) {
    saved.lock_owners.push_back({inode, owner, handle});
  }
  for (const auto& [key, owner] : replies_.meters().file_locks.all()) {
    for (const lock::FileLock& lock : owner.held) {
      saved.lock_users.push_back({lock, owner.uid, replies_.now() - owner.since});
    }
  }
}

// A watchdog sends only the holders.
void LockRequests::restore(const SavedSession& saved) {
  stats::FileLockOwners& metered = replies_.meters().file_locks;
  for (const SavedLockOwner& one : saved.lock_owners) note_owner(one.inode, one.owner, one.handle);
  for (const auto& [lock, uid, age] : saved.lock_users) {
    metered.changed(replies_.now() - age, lock, uid);
  }
  if (!saved.lost) return;
  for (const mount::LockHolder& one : saved.lock_holders) {
    const fs::InodeNumber inode{one.owner.inode};
    if (!one.owner.is_flock) note_owner(inode, one.owner.owner, raw(one.handle));
    for (const clerk::FileLock& lock : one.held) metered.changed(replies_.now(), lock, one.uid);
  }
}

}  // namespace plumeria::fuse
