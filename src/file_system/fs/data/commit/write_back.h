// Commits files other than for a call on that file: one that the flusher has found due
// (fs/data/commit/flusher.h), or all dirty files, as for a sync of the mount or a snapshot.
//
// Threads    The executor's.
// Errors     As fs/data/commit/committer.h.
#pragma once

#include "file_system/fs/data/commit/committer.h"

namespace plumeria::fs {

struct WriteBackUses {
  World world_;
  wal::Log& log_;
  clerk::Clerk& clerk_;
  Lease& lease_;
  TaskScope& tasks_;
  FileTable& files_;
  LostData& lost_data_;
  Orphans& orphans_;
  Refusals& refusals_;
  Inodes& inodes_;
  Expectations& expectations_;
  ChangeGate& change_gate_;
  Committer& committer_;
};

class WriteBack : private WriteBackUses {
 public:
  explicit WriteBack(WriteBackUses uses) : WriteBackUses(uses) {}

  // Tries a commit for Reason::age, and queues the file again if it stays dirty. Always succeeds.
  Task<Status> write_aged(InodeNumber inode);
  // Commits every file that is dirty now, then syncs the log. A file that fails does not keep the
  // others from becoming durable.
  Task<Status> write_all(Reason reason);
  // If a truncation has left space beyond the end of any file, commits the dirty files, which frees
  // that space. Waits for no lock.
  Task<void> free_cut_tails();
  // Goes on, in the background, with the files of Expectations::take_unfinished(). Returns whether
  // any of that work is under way.
  bool complete_expected_data();
  Task<Status> make_durable();     // See FileSystem::commit_everything().
  Task<Status> sync_everything();  // See FileSystem::sync_everything().

 private:
  Task<void> write_overdue(InodeNumber inode);
  Task<void> complete_expected_data(InodeNumber inode);
  Task<Status> add_expected_data(InodeNumber inode);

  std::size_t completing_ = 0;  // files
};

}  // namespace plumeria::fs
