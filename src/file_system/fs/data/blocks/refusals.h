// What becomes of changes of a file that the mount has accepted, but that the disk then refuses, as
// when it is full (docs/reference/crashes.md, "Data that the disk refuses"). The rule is the same
// under the whole lock and under byte ranges:
//
//   1. They stay dirty, and the inode counts them as missing until they are written. So their loss
//      needs no further record, however it comes about.
//   2. They are tried again for as long as keeps() says, or travel on with the lock.
//   3. Then they are lost, and fs/data/file/lost_data.h decides which calls fail.
//
// To *mark* a file is to add one to the count of refusals in its inode, for the changes that this
// mount has of it. The record that commits those changes takes the mark back.
//
// Invariant  The inode's count of refusals is the number of sets of changes that were lost, plus
//            the number of mounts whose File::is_marked(). Under the whole lock only this mount
//            can be one of those. A file that has lost changes sends no delta, so a count that
//            comes with a valid delta stands for that delta.
// Locks      As fs/data/blocks/data_writer.h.
// Threads    The executor's.
#pragma once

#include <functional>

#include "file_system/fs/data/file/lost_data.h"
#include "file_system/fs/orphans/orphans.h"

namespace plumeria::fs {

struct RefusalsUses {
  World world_;
  disk::VirtualDisk& disk_;
  wal::Log& log_;
  cache::BlockCache& cache_;
  Upcalls& upcalls_;
  Lease& lease_;
  FileTable& files_;
  Inodes& inodes_;
  LostData& lost_data_;
  DataCache& data_cache_;
  Orphans& orphans_;
  const OnLoss& on_loss_;
};

class Refusals : private RefusalsUses {
 public:
  static constexpr Duration retry_pause = 250ms;  // the least between two attempts at one file

  explicit Refusals(RefusalsUses uses) : RefusalsUses(uses) {}

  // Whether a commit has failed because of the disk, and not because the lease is over.
  bool is_refusal(const Error& error) const;
  // Records that the disk has refused the file's changes. mark(), keeps(), is_retry_due(),
  // give_up() and lose() require that this was called.
  void note(File& file, const Error& why);
  // Marks the file, unless it is marked already. If it has a delta, that becomes void, and its
  // changes are this mount's own from then on.
  Task<Status> mark(File& file);
  // Whether the changes are still worth keeping. They are not after 30 retries in the background
  // for other errors than a full disk. If `is_lock_wanted`, because a revoke waits, they are kept
  // only for five seconds after the first refusal.
  bool keeps(const File& file, bool is_lock_wanted) const;
  // Whether the flusher is to try again now: retry_pause has passed, and a disk that was full seems
  // to have room for the data. It counts the retry.
  Task<bool> is_retry_due(File& file);
  // Calls mark() and lose().
  Task<Status> give_up(File& file);
  // Discards the changes, and reports their loss. `block` is the marked inode, or empty.
  Task<Status> lose(File& file, BlockRef block);
  // Forgets the file's changes, of which the disk may have a part, without reporting a loss.
  void discard(File& file);
  // Calls `on_loss_` for each file that still has refused changes. For a mount that is ending.
  void report_unwritten();

  // Adds one to the inode's count for changes that are lost at once, and that the File does not
  // have.
  Task<Status> mark_lost(const EditableInode& inode, Errc cause);
  // Logs clear_refusals() for the inode. Requires: the file is clean.
  Task<Status> unmark_lost(BlockRef block);

 private:
  using InodeEdit = std::function<void(MutableByteView)>;
  Task<Status> log_edit(BlockRef block, InodeEdit edit);
};

// These three change the count of refusals, in a transaction that edits the inode.
//
// Adds one, and records whether the cause was Errc::no_space.
void count_refusal(MutableByteView inode_block, Errc cause);
// Takes back this mount's mark, if the file is marked.
void uncount_refusal(MutableByteView inode_block, const File& file);
// Sets the count to 0. If it included lost changes, the inode's loss epoch rises
// (fs/data/file/lost_data.h).
void clear_refusals(MutableByteView inode_block, File& file);

}  // namespace plumeria::fs
