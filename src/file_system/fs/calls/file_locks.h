// flock(2) and fcntl(2) locks. The clerk holds the locks. An unlock first finishes the file
// (fs/data/commit/write_order.h).
//
// Invariant  While a drop waits for that, later calls for its file wait too. The kernel does not
//            wait for every drop, and may give the number of its owner to the next one.
// Threads    The executor's.
// Errors     As the methods of the same names in fs/operations.h.
#pragma once

#include <map>
#include <set>

#include "file_system/fs/data/commit/write_order.h"

namespace plumeria::fs {

struct FileLocksUses {
  World world_;
  clerk::Clerk& clerk_;
  LostData& lost_data_;
  WriteOrder& order_;
};

class FileLocks : private FileLocksUses {
 public:
  explicit FileLocks(FileLocksUses uses) : FileLocksUses(uses) {}

  Task<Status> set_file_lock(clerk::FileLock lock, bool wait, std::uint64_t request);
  void cancel_file_lock(std::uint64_t request);
  Task<Result<clerk::FileLock>> test_file_lock(clerk::FileLock lock);
  Task<Status> drop_file_locks(InodeNumber inode, bool is_flock, std::uint64_t owner);

 private:
  std::multiset<InodeNumber> dropping_;      // by drops that have not reached the clerk
  std::map<std::uint64_t, bool> held_back_;  // the requests behind those: whether it is cancelled
  Event drop_passed_{world_.executor};
};

}  // namespace plumeria::fs
