#include "node/fuse/cache/directory_checks.h"

#include <algorithm>
#include <utility>

#include "node/fuse/connection/thread_state.h"
#include "node/fuse/timeouts.h"
#include "runtime/base/number.h"

namespace plumeria::fuse {
namespace {

constexpr std::size_t revalidators_of_a_check_max = 32;
// A revalidation costs four requests for each name. So names are expired in batches, and each batch
// first tries the cheaper notification.
constexpr std::size_t names_expired_together = 256;

}  // namespace

bool DirectoryChecks::is_checked(fs::InodeNumber directory, DentryTable::Stamp stamp,
                                 TimePoint arrival) const {
  return table_.is_checked(kernel_.now(), directory, stamp) &&
         kernel_.old_files.due_at(directory) > arrival;
}

Task<Status> DirectoryChecks::wait(fs::InodeNumber directory) {
  const DentryTable::Stamp stamp = table_.stamp();
  for (const TimePoint arrival = kernel_.now(); !is_checked(directory, stamp, arrival);) {
    if (kernel_.connection.has_ended()) co_return fail(Errc::shut_down);
    std::shared_ptr<Check>& running = checks_[directory];
    const bool is_new = running == nullptr;
    if (is_new) running = std::make_shared<Check>(kernel_.connection.executor());
    const std::shared_ptr<Check> check = running;
    if (is_new) kernel_.tasks.spawn(run(directory, check));
    while (!check->status) co_await check->ended.next();
    CO_TRY_STATUS(*check->status);
  }
  co_return Status();
}

Task<void> DirectoryChecks::run(fs::InodeNumber directory, std::shared_ptr<Check> check) {
  Status status;
  if (!table_.is_checked(kernel_.now(), directory, table_.stamp())) {
    status = co_await compare_and_retire(directory);
  }
  if (status) status = co_await expire_old_names(directory);
  check->status = std::move(status);
  checks_.erase(directory);
  check->ended.notify_all();
}

Task<Status> DirectoryChecks::compare_and_retire(fs::InodeNumber directory) {
  const DentryTable::Check begun = table_.begin_check(kernel_.now(), directory);
  CO_TRY(auto found, co_await kernel_.operations.find_names(directory, begun.names));
  std::vector<std::string> stale = table_.compare(directory, begun.names, found.value);
  found.pins.clear();
  std::vector<Name> dentries;
  for (const std::string& name : stale) dentries.emplace_back(fs::Dentry{directory, name});
  if (!dentries.empty()) co_await retire(directory, std::move(dentries));
  table_.end_check(directory, std::move(stale), begun.stamp);
  co_return Status();
}

// Takes the stale dentries out of use, in whichever way succeeds first: by the invalidation, by
// revalidation, or by waiting until they have timed out.
Task<void> DirectoryChecks::retire(fs::InodeNumber directory, std::vector<Name> stale) {
  kernel_.statistics.invalidated_dentries += stale.size();
  std::shared_ptr<BlockingCall> call;
  const bool covers_all = co_await invalidate(directory, stale, &call);
  const auto is_invalidated = [&] {
    return covers_all && (call == nullptr || (call->is_done() && call->error() == 0));
  };
  // Revalidation waits for replies in flight that renew these dentries. If such a reply were taken
  // afterwards, it would give the dentry its timeout back.
  const auto may_be_renewed = [this](const Name& name) {
    return kernel_.in_flight.any(kernel_.now(), Effect::renews_name,
                                 kernel_.names.inode_at(name.dentry()), Range(), reply_timeout);
  };
  std::optional<Revalidators> threads;
  const auto is_over = [&] {
    if (is_invalidated()) return true;
    if (!threads && std::ranges::any_of(stale, may_be_renewed)) return false;
    std::erase_if(
        stale, [this](const Name& name) { return !table_.is_fresh(kernel_.now(), name.dentry()); });
    if (!threads) threads = start_revalidation(directory, stale);
    for (std::shared_ptr<Revalidator>& one : *threads) {
      if (has_succeeded(one)) one = nullptr;
    }
    std::erase(*threads, nullptr);
    return threads->empty() || stale.empty();
  };
  // A thread may be left over merely because its names have timed out or were removed before it got
  // to them. That is reported only if the thread never started, has ended, or has had enough time.
  const auto has_failed = [this, began = kernel_.now()](const auto& one) {
    return one->call == nullptr || one->call->is_done() || kernel_.now() - began >= reply_timeout;
  };
  // The names time out, unless the mount is alone, or a caller has yet to take its reply.
  const Duration timeout = kernel_.is_alone() ? 2 * cache_timeout_max : stall_max;
  const bool has_ended = co_await kernel_.connection.poll(timeout, is_over);
  if (!has_ended || (!is_invalidated() && threads && std::ranges::any_of(*threads, has_failed))) {
    kernel_.report_expired_wait(directory, "dentries to be invalidated");
  }
}

// Starts the invalidation of the stale dentries as `*call`, and returns when that has ended or is
// blocked. The result is false if some stale dentry is not part of the call, because a directory is
// still being moved away from that name, or because the call could not be started.
Task<bool> DirectoryChecks::invalidate(fs::InodeNumber directory, std::vector<Name> stale,
                                       std::shared_ptr<BlockingCall>* call) {
  // A renamed directory is moved instead. Invalidating its old name would detach the mounts in it.
  std::vector<fs::InodeNumber> inodes;
  for (const Name& name : stale)
    moves_.start(inodes.emplace_back(kernel_.names.inode_at(name.dentry())));
  for (const fs::InodeNumber inode : inodes) co_await moves_.wait_unless_blocked(inode);
  // A move may have replaced a stale dentry with a true one.
  std::erase_if(stale, [this](const Name& name) { return !table_.is_stale(name.dentry()); });
  const auto is_moving = [this](const Name& name) {
    return moves_.is_following(kernel_.names.inode_at(name.dentry()));
  };
  const bool covers_all = std::erase_if(stale, is_moving) == 0;
  if (stale.empty()) co_return covers_all;
  Connection& connection = kernel_.connection;
  const bool may_begin = co_await wait_until_free(directory);
  if (!may_begin) co_return false;
  BlockingCall& begun = *(*call = kernel_.invalidate_dentries(std::move(stale)));
  const auto is_over = [&] {
    return begun.is_done() || begun.blocked_for(kernel_.now()) > Duration();
  };
  co_await connection.pause(kernel_.now(), &begun.ended());
  (void)co_await connection.poll(for_ever, is_over, &begun.ended());
  co_return covers_all;
}

// Waits briefly until no unanswered request may have the directory locked, and returns whether that
// is so. An invalidation that queued for the lock behind one slow LOOKUP would make all later
// LOOKUPs in the directory queue behind it.
Task<bool> DirectoryChecks::wait_until_free(fs::InodeNumber directory) {
  return kernel_.connection.poll(reader_timeout, [this, directory] {
    return kernel_.is_alone() || !kernel_.connection.replies().may_lock(directory);
  });
}

Task<Status> DirectoryChecks::expire_old_names(fs::InodeNumber directory) {
  Connection& connection = kernel_.connection;
  const TimePoint began = kernel_.now();
  const auto due = [&] { return kernel_.old_files.due(began, directory, names_expired_together); };
  std::shared_ptr<BlockingCall> call;
  const auto is_over = [&] {
    return call->is_done() || call->blocked_for(kernel_.now()) >= holder_timeout;
  };
  for (TimePoint advanced = began;
       kernel_.old_files.due_at(directory) <= began && !connection.has_ended();) {
    kernel_.old_files.drop_timed_out(kernel_.now(), directory);
    if (kernel_.old_files.due_at(directory) > began) break;
    // The expiry waits for replies in flight that renew these dentries. If such a reply were taken
    // afterwards, it would give the dentry its timeout back.
    const auto may_be_renewed = [this](const Name& name) {
      return kernel_.is_in_flight(Effect::renews_name, kernel_.names.inode_at(name.dentry()));
    };
    const auto are_taken = [&] { return std::ranges::none_of(due(), may_be_renewed); };
    (void)co_await connection.poll(stall_max, are_taken);
    bool has_advanced = false;
    const bool is_free = co_await wait_until_free(directory);
    if (kernel_.old_files.due_at(directory) > began) break;
    if (is_free && kernel_.options.expires_dentries && (call == nullptr || call->is_done())) {
      call = kernel_.invalidate_dentries(due(), FUSE_EXPIRE_ONLY);
      (void)co_await connection.poll(for_ever, is_over, &call->ended());
      has_advanced = call->is_done() && call->error() == 0;
    }
    if (!has_advanced) has_advanced = co_await expire_by_revalidation(directory, due());
    if (has_advanced) {
      advanced = kernel_.now();
    } else if (kernel_.now() - advanced < history_timeout) {
      co_await connection.pause(advanced);
    } else {
      // ESTALE makes the caller that holds the directory unlock it, and start its call over.
      kernel_.report_expired_wait(directory, "the names of old files to expire");
      co_return fail(Errc::stale);
    }
  }
  co_return Status();
}

// Expires the names by revalidating them. Returns false if that has failed for all of them.
Task<bool> DirectoryChecks::expire_by_revalidation(fs::InodeNumber directory,
                                                   std::vector<Name> names) {
  OldFiles& old_files = kernel_.old_files;
  const OldFiles::Stamp stamp = old_files.stamp();
  const auto one = std::make_shared<Revalidator>();
  one->directory = directory;
  for (const Name& name : names) {
    const fs::Dentry dentry = name.dentry();
    if (kernel_.inodes.contains(old_files.uncovered_at(dentry)) ||
        kernel_.names.inode_at(dentry) == old_files.expiring_at(dentry)) {
      one->names.push_back(name.text);
    } else {
      old_files.expired(kernel_.now(), dentry, stamp);  // The kernel has dropped it.
    }
  }
  if (one->names.empty()) co_return true;
  start(one);
  std::optional<std::size_t> done;
  const auto is_over = [&] { return (done = names_done(*one)).has_value(); };
  (void)co_await kernel_.connection.poll(for_ever, is_over, &one->call->ended());
  const TimePoint now = kernel_.now();
  for (std::size_t i = 0; i < done.value_or(0); ++i)
    old_files.expired(now, {directory, one->names[i]}, stamp);
  // A revalidation does not lock the directory, so the names stay active. This asks for a barrier.
  kernel_.names.revoked(directory);
  co_return done.value_or(0) > 0;
}

DirectoryChecks::Revalidators DirectoryChecks::start_revalidation(fs::InodeNumber directory,
                                                                  const std::vector<Name>& stale) {
  Revalidators started;
  Revalidator* of_positive = nullptr;
  for (const Name& name : stale) {
    const bool is_negative = kernel_.names.inode_at(name.dentry()) == no_inode;
    Revalidator* one = is_negative ? nullptr : of_positive;
    if (one == nullptr) one = started.emplace_back(std::make_shared<Revalidator>()).get();
    if (!is_negative) of_positive = one;
    one->directory = directory;
    one->is_negative = is_negative;
    one->names.push_back(name.text);
  }
  if (started.size() > revalidators_of_a_check_max) return started;
  for (const std::shared_ptr<Revalidator>& one : started) start(one);
  return started;
}

void DirectoryChecks::start(const std::shared_ptr<Revalidator>& one) {
  const Route route = kernel_.route_to(one->directory);
  std::erase_if(revalidators_, [](const auto& other) { return other->call->is_done(); });
  one->follows_replies = !may_get_dentry(one->directory);
  one->call =
      kernel_.connection.threads().start([&device = kernel_.connection.device(), route, one] {
        return revalidate(device, route, one->names, one->progress, one->begun);
      });
  revalidators_.push_back(one);
}

// Whether a reply in flight may still put a dentry into the directory. A mount that is alone does
// not track such replies, and has to assume so.
bool DirectoryChecks::may_get_dentry(fs::InodeNumber directory) {
  return kernel_.is_alone() || kernel_.in_flight.any(kernel_.now(), Effect::caches_name, directory,
                                                     Range(), reply_timeout);
}

// Returns how many of the thread's names are out of use, once the thread has ended or is blocked
// for good. Returns nothing while it is worth waiting for.
//
// A thread blocks on the directory's lock only at a name of which the kernel has no usable dentry;
// a negative dentry is dropped first. So that name counts as done too, unless a reply in flight may
// have created its dentry after the thread looked.
std::optional<std::size_t> DirectoryChecks::names_done(Revalidator& one) {
  const std::size_t begun = one.begun;
  if (one.call->is_done()) return one.call->error() == 0 || begun == 0 ? begun : begun - 1;
  const Duration blocked = one.call->blocked_for(kernel_.now());
  if (begun == 0) return blocked >= history_timeout ? std::optional(begun) : std::nullopt;
  if (one.is_negative && one.progress == Revalidation::looks_up && blocked >= holder_timeout) {
    return begun;
  }
  if (blocked < reader_timeout) return {};
  // The thread may be sleeping for another reason, such as a lack of memory.
  if (blocked < reply_timeout && !waits_in_lookup(one.call->thread())) return {};
  if (one.follows_replies) return begun;
  return may_get_dentry(one.directory) ? std::nullopt : std::optional(begun - 1);
}

// Whether the thread has taken all its names out of use. If it is blocked before the end, `one` is
// replaced with a new thread for the remaining names.
bool DirectoryChecks::has_succeeded(std::shared_ptr<Revalidator>& one) {
  const std::optional<std::size_t> done = one->call == nullptr ? std::nullopt : names_done(*one);
  if (done == one->names.size()) return true;
  if (!done || one->call->is_done()) return false;
  const auto blocked = std::exchange(one, std::make_shared<Revalidator>());
  one->directory = blocked->directory;
  one->is_negative = blocked->is_negative;
  one->names.assign(blocked->names.begin() + static_cast<std::ptrdiff_t>(*done),
                    blocked->names.end());
  start(one);
  return false;
}

DirectoryChecks::Revalidator* DirectoryChecks::revalidator_of(std::uint32_t thread) const {
  const auto found = std::ranges::find_if(
      revalidators_, [thread](const auto& one) { return one->call->thread() == thread; });
  return thread == 0 || found == revalidators_.end() ? nullptr : found->get();
}

fs::InodeNumber DirectoryChecks::revalidated_by(std::uint32_t thread) const {
  const Revalidator* one = revalidator_of(thread);
  return one == nullptr ? no_inode : one->directory;
}

bool DirectoryChecks::restarts(const Request& request) {
  Revalidator* one = revalidator_of(request.thread);
  if (one == nullptr || one->progress == Revalidation::none) return false;
  const bool is_first = one->progress == Revalidation::wants_estale;
  one->progress = is_first ? Revalidation::restarted : Revalidation::looks_up;
  return is_first;
}

}  // namespace plumeria::fuse
