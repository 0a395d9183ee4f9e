// The orphan list of this mount's slot, and the reclaiming of its entries (docs/format.md,
// "Orphan lists").
//
// A background task frees the entries: an inode when its open lock can be had exclusively, and a
// segment when the record that freed it is durable. It also adopts the lists of slots that no mount
// owns.
//
// Invariant  The transaction that removes the last link of an inode that may be open somewhere, or
//            takes a data segment from its file, also puts the inode or segment into the list.
// Threads    The executor's.
// Errors     A damaged block of a list is logged and skipped.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "format/alloc_group.h"
#include "fs/alloc/allocator.h"
#include "fs/core.h"

namespace plumeria::fs {

using format::Orphan;
using format::OrphanKind;

// The blocks and segments that were freed together with an inode.
struct FreedInode {
  std::vector<std::uint64_t> small_blocks;
  std::vector<std::uint64_t> segments;
};
// The allocation groups that must be pinned for free_inode_in().
std::vector<std::uint64_t> alloc_groups_to_free(ByteView inode_block);
// In a transaction, frees the inode and its small blocks, and puts its segments into the orphan
// list, which needs two free entries. Also frees `xattrs`, the one remaining block of extended
// attributes, if it is not empty; pass that to Allocator::block_freed() afterwards. Requires: the
// inode has no links, is not open anywhere, and has no directory index blocks.
FreedInode free_inode_in(Core& core, Transaction& transaction, const BlockRef& block,
                         const BlockRef& xattrs, const std::vector<PinnedAllocGroup>& alloc_groups);
// To be called after that transaction was committed at `position`.
void after_free(Core& core, InodeNumber inode, const FreedInode& freed, LogPosition position);

class Orphans {
 public:
  // How long it is worth waiting for the space of an orphan.
  static constexpr Duration timeout = 2s;

  explicit Orphans(Core& core);

  // Takes the slot's lock and reads what a former owner of the slot left.
  Task<Status> start();
  // Makes sure that `count` more entries fit. Before a transaction that adds that many.
  Task<Status> reserve_entries(std::size_t count);
  // In a transaction. Requires: reserve_entries() before, with nothing waited for in between.
  void add(Transaction& transaction, Orphan orphan);
  // To be called in the transaction that frees the orphan. No effect if it is not in this slot's
  // list.
  void remove(Transaction& transaction, Orphan orphan);

  // To be called in the transaction that takes the segment from its file.
  void let_go(Transaction& transaction, std::uint64_t segment);

  // Lets the background task look at `orphan` now.
  void look_at(Orphan orphan);
  // Frees a pending segment whose file has lost its changes, so that no inode will name it.
  void abandon(std::uint64_t segment);
  // Runs until stop().
  Task<void> run();
  void stop();
  // Whether the background task has work that it has not tried yet, and has not been at one orphan
  // for longer than `timeout`.
  bool is_busy() const {
    if (!reclaiming_since_) return !queue_.empty();
    return core_.world.clock.now() - *reclaiming_since_ < timeout;
  }
  std::size_t size() const { return places_.size(); }
  // The end of the log, not counting records at its end that only reclaim orphans. No application
  // needs those to be durable: after a crash the orphans are reclaimed again.
  LogPosition log_end_without_reclaiming() const;

 private:
  struct Place {
    std::uint64_t block = 0;
    std::size_t index = 0;
  };
  Task<Result<std::optional<BlockRef>>> load(std::uint32_t slot, std::uint64_t number);
  Task<void> reclaim_some();
  Task<Status> reclaim_segments(std::vector<Orphan> segments);
  Task<Status> discard_segment(Orphan segment);
  bool is_in_use_here(InodeNumber inode);
  Task<Result<Pin>> keep_openers_out(InodeNumber inode);
  Task<Status> reclaim_inode(InodeNumber inode);
  Task<Result<BlockRef>> take_xattrs_apart(BlockRef inode_block);
  Task<Status> free_inode(InodeNumber inode, BlockRef block);
  Task<Status> take_directory_apart(InodeNumber inode);
  Task<Status> drop_entry(Orphan orphan, bool has_lock);
  Task<void> adopt_foreign_lists();
  Task<Status> adopt(std::uint32_t slot);
  Task<Status> adopt_some(BlockRef block, std::size_t first);
  Result<LogPosition> commit_reclaiming(Transaction& transaction, wal::Reservation& reservation);
  MutableByteView edit(Transaction& transaction, std::uint64_t block);

  struct Less {
    bool operator()(const Orphan& a, const Orphan& b) const {
      return a.kind != b.kind ? a.kind < b.kind : a.number < b.number;
    }
  };
  Core& core_;
  Pin slot_pin_;
  std::vector<BlockRef> blocks_;       // all blocks of the list, kept in memory; empty: damaged
  std::set<format::BlockId> damaged_;  // of any list
  // By slot: the version of its list's first block when all of the list was empty. The next entry
  // goes to that block.
  std::map<std::uint32_t, std::uint64_t> empty_at_;
  std::map<Orphan, Place, Less> places_;
  std::vector<Place> free_places_;
  std::deque<Orphan> queue_;
  std::vector<Orphan> inherited_;  // pending segments of a former owner, or abandoned
  Event wake_;
  std::optional<TimePoint> reclaiming_since_;
  // The records after the first position, up to the second, are all from commit_reclaiming().
  LogPosition before_reclaiming_{}, reclaiming_end_{};
  bool stopping_ = false;
};

}  // namespace plumeria::fs
