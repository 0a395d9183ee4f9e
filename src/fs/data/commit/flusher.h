// The background tasks that make changes durable when nobody calls fsync(2). A file is committed
// when it has been dirty for the write-back interval, or earlier, oldest first, when more than half
// of the allowed data are dirty. A file that was truncated to nothing is due in the next round.
//
// Threads    The executor's. Both tasks end when they wake and find Core::stopping set.
#pragma once

#include <deque>
#include <memory>

#include "fs/alloc/allocator.h"
#include "fs/alloc/discarder.h"
#include "fs/alloc/inode_count.h"
#include "fs/core.h"
#include "fs/data/commit/write_back.h"
#include "fs/data/sharing/transfers.h"

namespace plumeria::fs {

class Flusher {
 public:
  Flusher(Core& core, TaskScope& tasks, Allocator& allocator, WriteBack& write_back,
          Transfers& transfers, Discarder& discarder, InodeCount& inode_count,
          Duration write_back_interval)
      : core_(core),
        tasks_(tasks),
        allocator_(allocator),
        write_back_(write_back),
        transfers_(transfers),
        discarder_(discarder),
        inode_count_(inode_count),
        write_back_interval_(write_back_interval) {}

  // Commits the files that are due, syncs the log, and does the periodic work of the allocator.
  // WriteBack::wake_flusher() wakes it.
  Task<void> background();
  // Syncs the log on time even when a round of background() takes long.
  Task<void> log_syncer();
  void wake_log_syncer() { wake_syncer_.notify_all(); }

 private:
  void make_emptied_files_due(TimePoint begun);
  Task<bool> commit_oldest(TimePoint begun);
  Task<void> commit_when_alloc_group_is_back();
  Task<void> count_commit(Task<Status> commit, std::shared_ptr<std::size_t> left);

  Core& core_;
  TaskScope& tasks_;
  Allocator& allocator_;
  WriteBack& write_back_;
  Transfers& transfers_;
  Discarder& discarder_;
  InodeCount& inode_count_;
  const Duration write_back_interval_;
  std::size_t committing_ = 0;  // commits in flight
  Event committed_{core_.world.executor};
  // Files that are due, but whose commit needs an allocation group that another mount holds.
  std::deque<InodeNumber> without_alloc_group_;
  bool awaits_alloc_group_ = false;  // commit_when_alloc_group_is_back() is running
  Event wake_syncer_{core_.world.executor};
};

}  // namespace plumeria::fs
