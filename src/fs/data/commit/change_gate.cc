#include "fs/data/commit/change_gate.h"

#include <optional>
#include <utility>

#include "base/testing/rare.h"

namespace plumeria::fs {

Task<Result<wal::Reservation>> ChangeGate::wait_for_log_space() {
  auto reservation = co_await core_.log.reserve(operation_log_bytes);
  if (!reservation && core_.lease_lost) co_return fail(Errc::lost);
  co_return reservation;
}

// The freeze lock comes last, so that nobody who pins it waits for space in the cache or the log.
Task<Result<ChangeGate::Change>> ChangeGate::begin_change() {
  if (core_.cache.pressure() >= 1.0) co_await write_back_.wait_for_cache();
  std::optional<wal::Reservation> reservation = core_.log.try_reserve(operation_log_bytes);
  if (!reservation) {
    CO_TRY(reservation, co_await wait_for_log_space());
  }
  Change change{*std::move(reservation), {}};
  if (auto pin = core_.clerk.try_local(freeze_lock, Mode::shared)) {
    change.freeze_pin = std::move(*pin);
    co_return change;
  }
  CO_TRY(change.freeze_pin, co_await core_.clerk.acquire(freeze_lock, Mode::shared));
  co_return change;
}

// The error is never Errc::lost, after which the change would be made a second time.
Task<Status> ChangeGate::sync_log() {
  const Status synced = co_await core_.log.sync_all();
  if (!synced) co_return fail(Errc::io, synced.error().message());
  co_return Status();
}

// A request under a revoke does not wait for the freeze lock. That could deadlock, because the
// mount that takes the freeze lock may wait for an operation that waits for this revoke. So what
// such requests bring (pages that mappings have changed, and the requests that block those) may or
// may not be in a snapshot, just as it may or may not survive a crash. Other requests are sent back
// when a revoke of their inode begins, because the revoke may wait for them.
Task<Result<Pin>> ChangeGate::hold_freeze_lock(InodeNumber inode, Access access) {
  if (access == Access::under_revoke) co_return Pin();
  if (core_.is_read_only()) co_return fail(Errc::read_only);
  for (;;) {
    if (auto pin = core_.clerk.try_local(freeze_lock, Mode::shared)) co_return std::move(*pin);
    if (core_.lease_lost) co_return fail(Errc::lost);
    if (core_.clerk.revoking(inode_lock(inode))) {
      rarely<"fs: a request is sent back while a snapshot is made">();
      co_return fail(Errc::again);
    }
    if (!std::exchange(fetching_freeze_lock_, true)) tasks_.spawn(fetch(freeze_lock));
    co_await locks_changed_.next();
  }
}

Task<void> ChangeGate::fetch(LockName name) {
  const auto pin = co_await core_.clerk.acquire(name, Mode::shared);
  if (name != freeze_lock) co_return;
  fetching_freeze_lock_ = false;
  if (pin) locks_changed();  // Otherwise the lease is lost, and lose() wakes all waiters.
}

}  // namespace plumeria::fs
