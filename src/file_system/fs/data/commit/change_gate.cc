#include "file_system/fs/data/commit/change_gate.h"

#include <absl/strings/str_cat.h>

#include <optional>
#include <utility>

#include "runtime/base/log/log.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::fs {

Task<Result<wal::Reservation>> ChangeGate::wait_for_log_space() {
  auto reservation = co_await log_.reserve(operation_log_bytes);
  if (!reservation && lease_.is_lost()) co_return fail(Errc::lost);
  co_return reservation;
}

// The freeze lock comes last, so that nobody who pins it waits for space in the cache or the log.
Task<Result<ChangeGate::Change>> ChangeGate::begin_change() {
  if (cache_.pressure() >= 1.0) co_await wait_for_cache();
  std::optional<wal::Reservation> reservation = log_.try_reserve(operation_log_bytes);
  if (!reservation) {
    CO_TRY(reservation, co_await wait_for_log_space());
  }
  Change change{*std::move(reservation), {}};
  for (;;) {
    if (auto pin = try_freeze_lock()) {
      change.freeze_pin = std::move(*pin);
      co_return change;
    }
    if (!clerk_.revoking(freeze_lock) || lease_.is_lost()) break;
    look_again_soon();
    co_await locks_changed_.next();
  }
  CO_TRY(change.freeze_pin, co_await clerk_.acquire(freeze_lock, Mode::shared));
  co_return change;
}

// Pins the freeze lock if that needs no wait. While the lock is being revoked for a snapshot, new
// changes normally wait. But the revoke has to wait for all operations that have a pin, and one of
// them may itself be waiting for another mount. If so, the maker of the snapshot is likely to give
// up first, and stopping the other changes would gain nothing. They then get a pin despite the
// revoke.
std::optional<Pin> ChangeGate::try_freeze_lock() {
  constexpr Duration long_wait = 1s;
  std::optional<Pin> pin = clerk_.try_local(freeze_lock, Mode::shared);
  if (pin || !clerk_.revoking(freeze_lock) || !clerk_.awaits_greater_lock(freeze_lock, long_wait)) {
    return pin;
  }
  pin = clerk_.try_local_beside(freeze_lock);
  if (pin) rarely<"fs: a change passes a freeze that has to wait">();
  return pin;
}

// The error is never Errc::lost, after which the change would be made a second time.
Task<Status> ChangeGate::sync_log() {
  const Status synced = co_await log_.sync_all();
  if (!synced) co_return fail(Errc::io, synced.error().message());
  co_return Status();
}

// A request under a revoke does not wait for the freeze lock. That could deadlock, because the
// mount that takes the freeze lock may wait for an operation that waits for this revoke. So what
// such requests bring (pages that mappings have changed, and the requests that block those) may or
// may not be in a snapshot, just as it may or may not survive a crash. Other requests are sent back
// when a revoke of their inode begins, because the revoke may wait for them.
Task<Result<Pin>> ChangeGate::hold_freeze_lock(InodeNumber inode, Access access) {
  using Holding = Task<Result<Pin>>;
  if (access == Access::under_revoke) return Holding::ready(Pin());
  if (lease_.is_read_only()) return Holding::ready(fail(Errc::read_only));
  std::optional<Pin> pin = try_freeze_lock();
  return pin ? Holding::ready(*std::move(pin)) : wait_for_freeze_lock(inode);
}

Task<Result<Pin>> ChangeGate::wait_for_freeze_lock(InodeNumber inode) {
  for (;;) {
    if (lease_.is_lost()) co_return fail(Errc::lost);
    if (clerk_.revoking(inode_lock(inode))) {
      rarely<"fs: a request is sent back while a snapshot is made">();
      co_return fail(Errc::again);
    }
    if (!std::exchange(fetching_freeze_lock_, true)) tasks_.spawn(fetch(freeze_lock));
    if (clerk_.revoking(freeze_lock)) look_again_soon();
    co_await locks_changed_.next();
    if (auto pin = try_freeze_lock()) co_return std::move(*pin);
  }
}

Task<void> ChangeGate::fetch(LockName name) {
  const auto pin = co_await clerk_.acquire(name, Mode::shared);
  if (name != freeze_lock) co_return;
  fetching_freeze_lock_ = false;
  if (pin) locks_changed();  // Otherwise the lease is lost, and lose() wakes all waiters.
}

// The request is sent back when a revoke of its inode begins. Waiting on would deadlock: the revoke
// waits for the request, and the file's data are not written before the revoke.
Task<Status> ChangeGate::wait_while_too_dirty(InodeNumber inode, Access access) {
  while (access == Access::normal && budget_.is_exceeded() && !lease_.is_lost()) {
    if (clerk_.revoking(inode_lock(inode))) co_return fail(Errc::again);
    CO_TRY_STATUS(files_.check_refused_bytes());
    budget_.wake_flusher();
    co_await budget_.next_throttled_wake();
  }
  co_return Status();
}

Task<void> ChangeGate::wait_for_cache() {
  while (!lease_.is_lost() && !lease_.is_stopping() && cache_.pressure() >= 1.0) {
    wake_trimmer_.notify_all();
    co_await budget_.next_throttled_wake();
  }
}

// A checkpoint writes changed blocks to their places and trims the log.
Task<void> ChangeGate::trimmer() {
  while (!lease_.is_stopping()) {
    if (log_.is_scarce() || cache_.pressure() > 0.5) {
      const Status status = co_await cache_.checkpoint();
      if (!status) {
        log_error(absl::StrCat("cannot write metadata back: ", status.error().message()));
        co_await sleep_for(world_, 1s);
      } else if (co_await log_.sync_all(); log_.is_scarce()) {
        // What remains belongs to operations that are under way.
        co_await sleep_for(world_, 10ms);
      }
      budget_.wake_throttled();
      continue;
    }
    co_await wake_trimmer_.next();
  }
}

}  // namespace plumeria::fs
