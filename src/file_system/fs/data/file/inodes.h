// Reads and edits the blocks of inodes.
//
// Locks      Everything here requires that the inode's lock is held, exclusively for an edit.
// Threads    The executor's.
#pragma once

#include <absl/strings/str_cat.h>

#include <utility>

#include "file_system/fs/data/file/file_table.h"

namespace plumeria::fs {

class Inodes {
 public:
  explicit Inodes(cache::BlockCache& cache) : cache_(cache) {}

  // The inode's block; Errc::stale if it is free.
  Task<Result<BlockRef>> load(InodeNumber inode) {
    BlockRef here = find(inode);
    return here ? Task<Result<BlockRef>>::ready(std::move(here)) : fetch(inode);
  }
  // The inode's block, or an empty reference if load() would wait or fail.
  BlockRef find(InodeNumber inode) {
    BlockRef block = cached(inode);
    return block && !is_gone(inode, *block) ? std::move(block) : BlockRef();
  }
  // These two are like load() and find(), but return the block of a free inode too.
  Task<Result<BlockRef>> read(InodeNumber inode) {
    return cache_.get(format::inode_block(raw(inode)), inode_lock(inode));
  }
  BlockRef cached(InodeNumber inode) { return cache_.find(format::inode_block(raw(inode))); }

 private:
  Task<Result<BlockRef>> fetch(InodeNumber inode) {
    auto block = co_await read(inode);
    if (!block || !is_gone(inode, **block)) co_return block;
    co_return fail(Errc::stale, absl::StrCat("inode ", raw(inode)));
  }
  static bool is_gone(InodeNumber inode, const cache::Block& block) {
    CHECK(block.lock() == inode_lock(inode));
    return block.never_written() || InodeView(block.bytes()).is_free();
  }

  cache::BlockCache& cache_;
};

// An inode that has no delta, so that a new version of its block loses no changes. Only
// Committer::make_editable() returns one. It is valid while the lock stays pinned.
class EditableInode {
 public:
  const BlockRef& block() const { return block_; }
  // Sets the ctime for a change at `now`, and returns the editor for that change.
  InodeEditor edit(Transaction& transaction, std::int64_t now) const {
    const InodeView view(block_.bytes());
    const FileRef file = files_->find(InodeNumber{view.number()});
    const std::int64_t last = file ? file->changes().ctime.value_or(view.ctime()) : view.ctime();
    InodeEditor editor(transaction.edit(block_));
    editor.ctime(files_->lease_.next_ctime(InodeNumber{view.number()}, last, now));
    if (file) file->ctime_set(view.ctime());
    return editor;
  }
  // Returns what the quota of `to` is charged in addition if the inode gets that tag. If the inode
  // counts for that quota already, that is only what the new tag counts beyond the old one.
  // Otherwise it is the inode's whole charge, including growth that is not committed yet.
  Amount charge_of_move(format::QuotaTag to) const {
    const InodeView view(block_.bytes());
    const Amount charge = format::charge_of(view, to);
    if (view.quota_id() == to.id) return charge.beyond(format::charge_of(view));
    return charge + format::charge_of_growth(view.size(), files_->view(block_.bytes()).size());
  }
  // To be called after the transaction of such a move, for which `demand` has covered the charge.
  void moved(QuotaDemand& demand) const {
    const FileRef file = files_->find(number_of(block_.bytes()));
    if (!file) return demand.charged();
    file->keep(demand.take());
    file->growth_charged(InodeView(block_.bytes()).size());
  }

 private:
  friend class Committer;
  EditableInode(FileTable& files, BlockRef block) : files_(&files), block_(std::move(block)) {}

  FileTable* files_;
  BlockRef block_;
};

}  // namespace plumeria::fs
