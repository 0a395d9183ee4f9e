#include "file_system/fs/data/file/data_holds.h"

#include "runtime/base/testing/rare.h"

namespace plumeria::fs {

// Operations without a pin exclude each other as pins do. They also exclude the write-back, which
// clears the dirty data that it has written.
bool DataHolds::may_run_unpinned(InodeNumber inode, Mode mode) const {
  if (writing_back_.contains(inode)) return false;
  const auto running = under_revoke_.find(inode);
  if (running == under_revoke_.end()) return true;
  return running->second.exclusive == 0 && mode == Mode::shared;
}

Task<Result<DataHolds::Hold>> DataHolds::hold_data(InodeNumber inode, Mode mode, Access access) {
  const LockName lock = inode_lock(inode);
  Hold hold;
  while (access == Access::under_revoke) {
    CO_TRY_STATUS(co_await clerk_.wait_until_lease_lasts());
    if (clerk_.releasing(lock)) {
      // The request was let through while the kernel's whole cache was invalidated, and this revoke
      // has begun since, for a lock that may be too weak.
      if (!lock::covers(clerk_.held(lock), mode)) co_return fail(Errc::again);
      if (may_run_unpinned(inode, mode)) {
        rarely<"fs: a request is answered under a lock that is revoked">();
        hold.under_revoke.emplace(*this, inode, mode);
        co_return hold;
      }
      co_await under_revoke_changed_.next();
      continue;
    }
    // No lock is being revoked. The kernel's cache is being invalidated because the lease is
    // running out, or has run out.
    if (auto pin = clerk_.try_local_to_invalidate(lock, mode)) {
      rarely<"fs: a request is answered because the lease runs out">();
      hold.pin = std::move(*pin);
      co_return hold;
    }
    if (lease_.is_lost()) co_return fail(Errc::lost);
    if (!lock::covers(clerk_.held(lock), mode)) {
      auto pin = co_await clerk_.acquire_unless_revoked(lock, mode);
      if (!pin && pin.error().code != Errc::again) co_return fail(std::move(pin).error());
      if (pin) {
        hold.pin = std::move(*pin);
        co_return hold;
      }
    }
    co_await sleep_for(world_, 1ms);
  }
  CO_TRY(hold.pin, co_await clerk_.acquire_unless_revoked(lock, mode));
  co_return hold;
}

// A shared pin would not hold off a downgrade, and with an exclusive pin for each read the disk
// would get one read at a time. Once the pin is granted, no read joins it while anybody else wants
// the lock.
Task<Result<DataHolds::Hold>> DataHolds::hold_with_readers(InodeNumber inode) {
  std::shared_ptr<ReadersPin> readers = files_[inode].readers_pin();
  const bool joins =
      readers && (!readers->pin || (*readers->pin && clerk_.is_undisputed(inode_lock(inode))));
  if (joins) {
    rarely<"fs: readers share an exclusive pin">();
  } else {
    readers = std::make_shared<ReadersPin>(world_.executor);
    files_.get(inode)->share_pin(readers);
    tasks_.spawn(pin_for_readers(inode, readers));
  }
  if (!readers->pin) co_await readers->answered.next();
  if (!*readers->pin) co_return fail(readers->pin->error());
  Hold hold;
  hold.with_readers = std::move(readers);
  co_return hold;
}

// This is a task of its own, because the first reader may finish and ask for other locks while the
// pin stays.
Task<void> DataHolds::pin_for_readers(InodeNumber inode, std::shared_ptr<ReadersPin> readers) {
  readers->pin = co_await clerk_.acquire_unless_revoked(inode_lock(inode), Mode::exclusive);
  readers->answered.notify_all();
}

}  // namespace plumeria::fs
