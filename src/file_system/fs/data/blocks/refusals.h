// The rule for changes that the disk refuses, under the whole lock and under ranges alike
// (docs/guide/durability.md, "Data that the disk refuses"):
//
//   1. They stay dirty, and the inode counts them as missing until they are written. So their loss
//      needs no further record, however it comes about.
//   2. They are tried again for as long as keeps() says, or travel on with the lock.
//   3. Then they are lost, and fs/data/file/lost_data.h decides which calls fail.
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
  // Records a refusal of the file's changes. The next five methods require that.
  void note(File& file, const Error& why);
  // Makes the inode count the changes, unless it does. A delta becomes void.
  Task<Status> mark(File& file);
  // Whether the changes are worth another attempt, and whether the flusher is to make one now.
  bool keeps(const File& file, bool is_lock_wanted) const;
  Task<bool> is_retry_due(File& file);
  // Calls mark() and lose().
  Task<Status> give_up(File& file);
  // Discards the changes, and reports their loss. `block` is the marked inode, or empty.
  Task<Status> lose(File& file, BlockRef block);
  // Forgets changes of which the disk may have a part.
  void discard(File& file);
  // Tells people of the refused changes that a mount takes with it when it ends.
  void report_unwritten();

  // Makes the inode count changes that this mount does not keep.
  Task<Status> mark_lost(const EditableInode& inode, Errc cause);
  // Makes the inode forget its losses. Requires: the file is clean.
  Task<Status> unmark_lost(BlockRef block);

 private:
  using InodeEdit = std::function<void(MutableByteView)>;
  Task<Status> log_edit(BlockRef block, InodeEdit edit);
};

// These three are for a transaction that edits the inode.
void count_refusal(MutableByteView inode_block, Errc cause);
void uncount_refusal(MutableByteView inode_block, const File& file);  // if it is marked
void clear_refusals(MutableByteView inode_block, File& file);

}  // namespace plumeria::fs
