// Commits dirty files, checkpoints the cache, and throttles callers while too much is dirty.
// To commit a file is to write its data and log its size and times (fs/data/blocks/data_writer.h). This class is
// the mechanism; fs/data/commit/flusher.h decides when files are committed in the background.
//
// Invariant  Whoever makes data clean calls notify_clean(), or throttled callers would wait on.
// Threads    The executor's.
// Errors     Changes that the disk refuses stay dirty and are tried again, for as long as keeps()
//            says (docs/durability.md, "Data that the disk refuses").
#pragma once

#include <functional>
#include <set>

#include "fs/core.h"
#include "fs/data/file/lost_data.h"
#include "fs/orphans/orphans.h"
#include "fs/upcalls.h"

namespace plumeria::fs {

// Called when the disk has refused a file's dirty data for good, so that people can be told.
using OnLoss = std::function<void(InodeNumber inode, const Error& why)>;

class WriteBack {
 public:
  WriteBack(Core& core, TaskScope& tasks, Upcalls& upcalls, Orphans& orphans, LostData& lost_data,
            std::uint64_t dirty_data_max, OnLoss on_loss)
      : core_(core),
        tasks_(tasks),
        upcalls_(upcalls),
        orphans_(orphans),
        lost_data_(lost_data),
        dirty_data_max_(dirty_data_max),
        on_loss_(std::move(on_loss)) {}

  static constexpr Duration retry_pause = 250ms;  // the least between two attempts at one file

  // Whether refused changes are worth another attempt.
  bool keeps(const Refusal& refusal, bool is_lock_wanted) const;
  // Commits the file. A refusal of the disk is no error. Requires: the inode is held exclusively.
  Task<Status> commit_or_keep(InodeNumber inode);
  // Marks the inode, and calls lose_changes(). Requires: it is held exclusively, and was refused.
  Task<Status> give_up(InodeNumber inode);
  // Discards refused changes, and reports their loss. `block` is the marked inode, or empty.
  Task<Status> lose_changes(FileState& file, BlockRef block);
  void discard_changes(FileState& file);
  // Tells people of the refused changes that a mount takes with it when it ends.
  void report_unwritten();
  // Like commit_or_keep(), but takes the inode's lock itself and never waits for it. Always
  // succeeds; the file may still be dirty afterwards.
  Task<Status> commit_one(InodeNumber inode);

  // Calls `commit` for every file that is dirty now, then syncs the log. A file that fails does not
  // keep the others from becoming durable.
  using Commit = std::function<Task<Status>(InodeNumber)>;
  Task<Status> commit_all_dirty(Commit commit);
  // Commits every dirty file with commit_one(), so it waits for no inode lock.
  Task<Status> commit_unpinned() {
    return commit_all_dirty(std::bind_front(&WriteBack::commit_one, this));
  }
  // Commits every dirty file, waiting for its lock. Data that the disk refuses stay dirty.
  Task<Status> commit_everything();
  Task<Status> sync_everything();  // See FileSystem::sync_everything().

  // The limit on dirty file data, in bytes. It is lower while a snapshot is expected.
  std::uint64_t dirty_data_max() const;
  bool is_half_dirty() const { return core_.dirty_bytes > dirty_data_max() / 2; }
  // Waits until the dirty data are within the limit; with Access::under_revoke it does not wait.
  // Errc::again if a revoke of `inode` begins. Fails as the disk does if the data that it refuses
  // exceed the limit by themselves.
  Task<Status> wait_while_too_dirty(InodeNumber inode, Access access);
  // Waits while changed blocks take up the whole cache.
  Task<void> wait_for_cache();

  // awaits_snapshot() is true from expect_snapshot() until end_snapshot(), for two seconds at most.
  void expect_snapshot();
  void end_snapshot() { snapshot_expected_until_ = TimePoint{}; }
  bool awaits_snapshot() const;

  // The background task that keeps the log and the cache from filling up. Runs until the file
  // system stops.
  Task<void> trimmer();
  void wake_trimmer() { wake_trimmer_.notify_all(); }
  // Makes throttled callers check their condition again.
  void notify_clean() { clean_.notify_all(); }
  // Tells the flusher, which waits in next_flusher_wake(), that there may be work.
  void wake_flusher() { wake_.notify_all(); }
  auto next_flusher_wake() { return wake_.next(); }

 private:
  Task<Status> commit_or_fail(InodeNumber inode);
  Task<void> commit_overdue(InodeNumber inode);
  Task<bool> is_attempt_due(InodeNumber inode);
  Status check_refused_bytes();

  Core& core_;
  TaskScope& tasks_;
  Upcalls& upcalls_;
  Orphans& orphans_;
  LostData& lost_data_;
  const std::uint64_t dirty_data_max_;
  const OnLoss on_loss_;
  Event clean_{core_.world.executor};
  Event wake_{core_.world.executor};
  Event wake_trimmer_{core_.world.executor};
  TimePoint snapshot_expected_until_{};  // see awaits_snapshot()
  std::set<InodeNumber> refused_;        // may also have files that were written or lost since
};

}  // namespace plumeria::fs
