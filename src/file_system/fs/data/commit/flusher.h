// The background tasks that make changes durable when nobody calls fsync(2). A file is committed
// when it has been dirty for the write-back interval, or earlier, oldest first, when more than half
// of the allowed data are dirty. A file that was truncated to nothing is due in the next round.
//
// Threads    The executor's. Both tasks end when they wake and find Lease::is_stopping().
#pragma once

#include <deque>
#include <memory>

#include "file_system/fs/alloc/discarder.h"
#include "file_system/fs/alloc/inode_count.h"
#include "file_system/fs/data/commit/write_back.h"

namespace plumeria::fs {

struct FlusherUses {
  World world_;
  wal::Log& log_;
  cache::BlockCache& cache_;
  Upcalls& upcalls_;
  Lease& lease_;
  TaskScope& tasks_;
  DirtyBudget& budget_;
  FileTable& files_;
  Allocator& allocator_;
  InodeCount& inode_count_;
  Discarder& discarder_;
  DataWriter& writer_;
  ChangeGate& change_gate_;
  WriteBack& write_back_;
  Duration write_back_interval_;
};

class Flusher : private FlusherUses {
 public:
  explicit Flusher(FlusherUses uses) : FlusherUses(uses) {}

  // Commits the files that are due, syncs the log, and does the periodic work of the allocator.
  // DirtyBudget::wake_flusher() wakes it. Each round begins with a call of `each_round`.
  Task<void> background(Callback each_round);
  // Syncs the log on time even when a round of background() takes long.
  Task<void> log_syncer();
  void wake_log_syncer() { wake_syncer_.notify_all(); }

 private:
  Task<bool> write_oldest(TimePoint begun);
  Task<void> write_when_alloc_group_is_back();
  Task<void> count_commit(Task<Status> commit, std::shared_ptr<std::size_t> left);

  std::size_t committing_ = 0;  // commits in flight
  Event committed_{world_.executor};
  // Files that are due, but whose commit needs an allocation group that another mount holds.
  std::deque<InodeNumber> without_alloc_group_;
  bool awaits_alloc_group_ = false;  // write_when_alloc_group_is_back() is running
  Event wake_syncer_{world_.executor};
};

}  // namespace plumeria::fs
