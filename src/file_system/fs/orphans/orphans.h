// The orphan list of this mount's slot, and the freeing, or *reclaiming*, of its entries
// (docs/reference/format.md, "Orphan lists"). The list records on the disk what no name leads to
// any more but cannot be freed at once, so that a crash does not leak it.
//
// A background task frees the entries: an inode when no mount holds it (docs/design/namespace.md,
// "Held inodes"), and a segment when the record that freed it is durable. It also adopts the lists
// of slots that no mount owns. An entry may also name a tail, which is space beyond the end of a
// file. The file's next commit normally frees that space and removes the entry. The task does so if
// that commit has not come, as after a crash.
//
// A *pending* segment has been given to a file whose inode does not name it yet. Its entry stays
// until the file's commit, and makes sure that the segment is freed if that never comes.
//
// Invariant  The transaction that removes the last link of an inode, or takes a data segment from
//            its file, also puts the inode or segment into the list. An open lock is tried only for
//            an inode that was just seen without links, because the try makes its holders drop
//            their dentries of it (Upcalls::prune()).
// Threads    The executor's.
// Errors     A damaged block of a list is logged and skipped.
#pragma once

#include <absl/container/btree_set.h>

#include <array>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "file_system/fs/data/file/data_cache.h"
#include "file_system/fs/directory/directory.h"
#include "file_system/fs/orphans/held_inodes.h"
#include "file_system/fs/quota/accounts.h"
#include "file_system/fs/xattr/xattr_blocks.h"
#include "schema/format/alloc_group.h"

namespace plumeria::fs {

using format::Orphan;
using format::OrphanKind;

struct OrphansUses {
  World world_;
  disk::VirtualDisk& disk_;
  wal::Log& log_;
  cache::BlockCache& cache_;
  clerk::Clerk& clerk_;
  Upcalls& upcalls_;
  Lease& lease_;
  FileTable& files_;
  Inodes& inodes_;
  DataCache& data_cache_;
  Allocator& allocator_;
  XattrStore& xattr_store_;
  Directories& directories_;
  HeldInodes& held_;
  Ledger& ledger_;
  Accounts& accounts_;
};

class Orphans : private OrphansUses {
 public:
  // The background task counts as stuck when it has waited so long for one orphan's locks.
  static constexpr Duration timeout = 2s;

  explicit Orphans(OrphansUses uses) : OrphansUses(uses) {}

  // Takes the slot's lock and reads what a former owner of the slot left.
  Task<Status> start();
  // Makes sure that `count` more entries fit. Before a transaction that adds that many.
  Task<Status> reserve_entries(std::size_t count);
  // Puts the orphan into the list, unless it is there. Requires: reserve_entries() was called, with
  // nothing waited for since. Only the undo record of an fsync, which cannot wait, may put back up
  // to two entries without that, because every reserve_entries() leaves so many spare.
  void add(Transaction& transaction, Orphan orphan);
  // To be called in the transaction that frees the orphan. No effect if it is not in this slot's
  // list.
  void remove(Transaction& transaction, Orphan orphan);

  bool has(Orphan orphan) const { return places_.contains(orphan); }
  // To be called in the transaction that takes the segment from the file. The segment's entry
  // replaces those that name it as pending, or name its tail.
  void let_go(Transaction& transaction, InodeNumber file, std::uint64_t segment);
  // The segments that a file has: its data segment, logged or new, and its length table. 0: none.
  static std::array<std::uint64_t, 2> segments_of(const InodeView& inode, const File& file);

  // To be called after the commit that put the inode into the list.
  void reclaim_when_unused(InodeNumber inode);
  // To be called when an inode's last handle is closed, and when the kernel forgets it.
  void use_ended(InodeNumber inode);
  // Whether another mount's try of the open lock may succeed. If not, because the inode is held
  // here, the kernel is asked to drop its dentries of it.
  bool may_take(InodeNumber inode);
  // To be called at an unmount, at which the kernel sends no FORGET. Reclaims the inodes that only
  // the kernel has held.
  void unmounted();

  // These make the background task try to free entries now, and not at their next retry: one entry,
  // all entries, or the inodes that count for one quota.
  void look_at(Orphan orphan);
  void look_at_all(bool is_routine = false);
  void look_at_tree(QuotaId tree);
  // The quotas for which inodes of this list are known to count.
  std::set<QuotaId> trees() const;
  // `due` leaves out the high slots that were lately found to have no owner (slowdown_of()).
  enum class Lists : std::uint8_t { due, all };
  // Moves the entries of slots that nobody owns into this list, and gives the quota balances of
  // those slots back to their accounts. Requires: no lock is pinned.
  Task<void> adopt_foreign_lists(Lists which = Lists::all);
  // Waits until what was removed before the call has been freed or found to be held. Returns early
  // at `until`, if the background task is stuck, and if the lease cannot be renewed.
  Task<void> catch_up(TimePoint until);
  // Waits until the data segments of removed and emptied files have been discarded. Like
  // catch_up(), it waits only for a limited time.
  Task<void> wait_for_discards();
  // discarded_at() returns when a segment or a tail was last discarded.
  void note_discard() { discarded_at_ = world_.clock.now(); }
  TimePoint discarded_at() const { return discarded_at_; }
  // Frees a pending segment whose file has lost its changes, so that no inode will name it.
  void abandon(std::uint64_t segment);
  // Runs until stop().
  Task<void> run();
  void stop();
  // Whether space may come back soon: the background task has work that it has not tried yet and
  // has not been at one orphan for longer than `timeout`, or a kernel is about to forget an orphan.
  bool is_busy() const;
  std::size_t size() const { return places_.size(); }
  // How many removed files and data segments have not been freed yet.
  std::size_t pending_removals() const {
    const auto others = places_.lower_bound(Orphan{OrphanKind::pending_segment, 0});
    return size() - static_cast<std::size_t>(std::distance(others, places_.end()));
  }
  // The end of the log, not counting records at its end that only reclaim orphans. No application
  // needs those to be durable: after a crash the orphans are reclaimed again.
  LogPosition log_end_without_reclaiming() const;

 private:
  struct Place {
    std::uint64_t block = 0;
    std::size_t index = 0;
  };
  struct Attempt {
    Orphan orphan;
    Duration pause{};  // before the next attempt if another mount holds it; 0: no early retry
    bool is_routine = false;  // of the periodic round, which takes no lock that is in use
  };
  Task<Result<std::optional<BlockRef>>> load(std::uint32_t slot, std::uint64_t number);
  Task<std::size_t> reclaim_some();
  Task<Status> reclaim_segments(std::vector<Orphan> segments);
  Task<Status> discard_segment(Orphan segment);
  Task<Status> discard_tail(Orphan tail);
  void note_tree(const BlockRef& inode);
  bool is_held_here(InodeNumber inode);
  Task<std::size_t> reclaim_inodes(std::vector<Attempt> attempts);
  Task<Result<bool>> confirm(InodeNumber inode, bool is_routine);
  Task<Result<BlockRef>> load_orphan(InodeNumber inode);
  Task<Status> exclude_holders(InodeNumber inode);
  void warn_unless_reclaimed(Orphan orphan, const Status& status);
  void retry_later(Attempt attempt);
  Task<Status> reclaim_inode(InodeNumber inode);
  Task<Result<BlockRef>> take_xattrs_apart(BlockRef inode_block);
  Task<Status> free_inode(BlockRef block);
  bool free_at_once(InodeNumber inode);
  Status log_free(const BlockRef& block, const BlockRef& xattrs,
                  const std::vector<PinnedAllocGroup>& alloc_groups, wal::Reservation& reservation);
  Task<Status> take_directory_apart(InodeNumber inode);
  Task<Status> drop_entry(Orphan orphan, bool has_lock);
  bool is_worth_waiting(TimePoint until) const;
  Task<void> wait_for_queue(TimePoint until);
  Task<Status> try_lock(LockName name);
  Task<void> adopt_if_responsible();
  Task<void> adopt_all_ownerless(Lists which);
  Task<Status> adopt_ownerless(std::vector<std::uint32_t> slots);
  Task<Status> adopt(std::uint32_t slot);
  Task<Status> adopt_some(BlockRef block, std::size_t first);
  Result<LogPosition> log_reclaiming(Transaction& transaction, wal::Reservation& reservation);
  MutableByteView edit(Transaction& transaction, std::uint64_t block);

  struct Less {
    bool operator()(const Orphan& a, const Orphan& b) const {
      return a.kind != b.kind ? a.kind < b.kind : a.number < b.number;
    }
  };
  Pin slot_pin_;
  std::vector<BlockRef> blocks_;       // all blocks of the list, kept in memory; empty: damaged
  std::set<format::BlockId> damaged_;  // of any list
  // By slot: the version of its list's first block when all of the list was empty. The next entry
  // goes to that block.
  std::map<std::uint32_t, std::uint64_t> empty_at_;
  std::map<std::uint32_t, TimePoint> due_at_;  // by slot: from when on Lists::due includes it again
  std::map<Orphan, Place, Less> places_;
  std::map<Orphan, QuotaId, Less> trees_of_;  // of those inodes that were seen to have a quota
  std::set<Orphan, Less> meets_damage_;       // These are logged once, and not tried again.
  std::vector<Place> free_places_;
  std::deque<Attempt> queue_;
  std::uint64_t attempts_begun_ = 0, attempts_ended_ = 0;  // of all that were ever in the queue
  std::multimap<TimePoint, Attempt> retries_;  // of inodes that another mount's kernel is pruning
  absl::btree_set<InodeNumber> held_here_;     // to be reclaimed when this mount stops holding them
  TimePoint forget_due_{};                     // by when the kernel should have forgotten those
  std::vector<Orphan> inherited_;              // pending segments of a former owner, or abandoned
  Event wake_{world_.executor};
  Mutex adopting_{world_.executor};
  std::optional<TimePoint> reclaiming_since_;
  bool is_discarding_ = false;  // which takes long for a large file, but needs no lock
  TimePoint discarded_at_ = TimePoint::min();
  // The records after the first position, up to the second, are all from log_reclaiming().
  LogPosition before_reclaiming_{}, reclaiming_end_{};
  bool stopping_ = false;
};

}  // namespace plumeria::fs
