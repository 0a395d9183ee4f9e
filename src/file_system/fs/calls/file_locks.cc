#include "file_system/fs/calls/file_locks.h"

namespace plumeria::fs {

Task<Status> FileLocks::set_file_lock(clerk::FileLock lock, bool wait, std::uint64_t request) {
  const InodeNumber inode{lock.inode};
  if (dropping_.contains(inode)) {
    const bool& is_cancelled = held_back_[request];
    while (dropping_.contains(inode) && !is_cancelled) co_await drop_passed_.next();
    if (held_back_.extract(request).mapped()) co_return fail(Errc::interrupted);
  }
  // An unlock takes effect even if the file has lost data, because others wait for it.
  const bool is_unlock = lock.mode == Mode::none;
  Status is_whole = lost_data_.check_lost(inode);
  if (!is_unlock) CO_TRY_STATUS(is_whole);
  if (is_whole) is_whole = co_await order_.before_unlock(lock);
  CO_TRY_STATUS(co_await clerk_.set_file_lock(lock, wait, request));
  CO_TRY_STATUS(co_await order_.after_lock_change(lock));
  co_return is_unlock ? is_whole : Status();
}

void FileLocks::cancel_file_lock(std::uint64_t request) {
  const auto found = held_back_.find(request);
  if (found == held_back_.end()) return clerk_.cancel_file_lock(request);
  found->second = true;
  drop_passed_.notify_all();
}

Task<Result<clerk::FileLock>> FileLocks::test_file_lock(clerk::FileLock lock) {
  while (dropping_.contains(InodeNumber{lock.inode})) co_await drop_passed_.next();
  co_return co_await clerk_.test_file_lock(lock);
}

Task<Status> FileLocks::drop_file_locks(InodeNumber inode, bool is_flock, std::uint64_t owner) {
  // A call that is still unanswered does not count, or its killed caller could not end.
  if (clerk_.file_locks(raw(inode)).empty()) co_return Status();
  const clerk::FileLock all{raw(inode), is_flock, owner};
  const auto dropping = dropping_.insert(inode);
  const Status finished = co_await order_.before_unlock(all);
  dropping_.erase(dropping);
  drop_passed_.notify_all();  // Those calls go on after the clerk has got this one.
  CO_TRY_STATUS(co_await clerk_.drop_file_locks(raw(inode), is_flock, owner));
  CO_TRY_STATUS(co_await order_.after_lock_change(all));
  co_return finished;
}

}  // namespace plumeria::fs
