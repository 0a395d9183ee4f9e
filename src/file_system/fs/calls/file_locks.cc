#include "file_system/fs/calls/file_locks.h"

namespace plumeria::fs {

Task<Status> FileLocks::set_file_lock(clerk::FileLock lock, bool wait, std::uint64_t request) {
  const Mode mode = lock.mode;
  // An unlock takes effect even if the file has lost data, because others wait for it.
  const Status is_whole = lost_data_.check_lost(InodeNumber{lock.inode});
  if (mode != Mode::none) CO_TRY_STATUS(is_whole);
  Status status = co_await clerk_.set_file_lock(lock, wait, request);
  if (status && mode != Mode::none) {
    locked_files_.insert(InodeNumber{lock.inode});
  } else {
    file_locks_dropped(InodeNumber{lock.inode});  // A refused conversion drops the lock too.
  }
  co_return status ? is_whole : status;
}

// Forgets a file that has no locks left. Otherwise a lost lease would fail everybody who has a file
// open that was locked long ago.
void FileLocks::file_locks_dropped(InodeNumber inode) {
  if (lease_.is_lost()) return;  // The set must still show which files had locks.
  if (!clerk_.has_file_locks(raw(inode))) locked_files_.erase(inode);
}

void FileLocks::adopt_copies() {
  for (const clerk::FileLock& lock : clerk_.file_locks())
    locked_files_.emplace(InodeNumber{lock.inode});
}

void FileLocks::cancel_file_lock(std::uint64_t request) { clerk_.cancel_file_lock(request); }

Task<Result<clerk::FileLock>> FileLocks::test_file_lock(clerk::FileLock lock) {
  return clerk_.test_file_lock(lock);
}

Task<Status> FileLocks::drop_file_locks(InodeNumber inode, bool is_flock, std::uint64_t owner) {
  // Most closes concern files that nobody ever locked.
  if (!locked_files_.contains(inode)) co_return Status();
  CO_TRY_STATUS(co_await clerk_.drop_file_locks(raw(inode), is_flock, owner));
  file_locks_dropped(inode);
  co_return Status();
}

}  // namespace plumeria::fs
