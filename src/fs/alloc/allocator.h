// Hands out inodes, directory blocks, small blocks and data segments from the allocation groups
// that this mount owns.
//
// An allocation group is owned by holding its lock exclusively; local operations share it, because changes of
// its block are transactions that do not wait. A freed small block is not handed out again before
// the record that freed it is durable: file data go to their place ahead of records, and must not
// overwrite what the old owner gets back after a crash.
//
// Sharing     A mount that has freed something in another's allocation group has its lock at hand, and may
//             begin to take from it, too. Whichever of the two notices that moves on, unless the
//             disk is full.
// Reuse       Nobody is told of what another mount frees. So each gives back the allocation groups that it
//             does not use, and looks at the old ones again before it begins a new one.
// Damage      An allocation group whose block is damaged, or is empty while something of it was written, is
//             named in the log and nothing is taken from it; other allocation groups serve.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>

#include <array>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "base/async.h"
#include "format/alloc_group.h"
#include "fs/core.h"
#include "fs/upcalls.h"

namespace plumeria::fs {

using format::Unit;

struct Needs {
  std::uint32_t inodes = 0, directory_blocks = 0, small_blocks = 0;
  // The disk is full: an allocation group with inodes that have a place is not left to another mount.
  bool stays = false;
};

// An allocation group that stays owned while this lives.
struct PinnedAllocGroup {
  Pin pin;
  BlockRef block;
  std::uint64_t number = 0;
  // Numbers start above it (docs/format.md, "Versions").
  std::uint64_t next_version() const { return view().version_floor() + 1; }
  format::AllocGroupView view() const { return {block.bytes(), number}; }
};

class Allocator {
 public:
  Allocator(Core& core, const Upcalls& upcalls)
      : core_(core), upcalls_(upcalls), search_(core.world.executor) {}

  // An allocation group with room for `needs`. Waits for no inode lock, so it may be called with any of them
  // held.
  Task<Result<PinnedAllocGroup>> pin(Needs needs);
  // Whether that would have to wait for another mount, which may be dead.
  bool is_alloc_group_away() const;
  // A certain allocation group, to free in it; waits for its owner if that is another mount. Errc::corrupt if
  // it says that nothing of it is in use.
  Task<Result<PinnedAllocGroup>> pin_number(std::uint64_t alloc_group);
  // Several, sorted and without duplicates.
  Task<Result<std::vector<PinnedAllocGroup>>> pin_numbers(std::vector<std::uint64_t> alloc_groups);
  // Only if it is owned and in memory already.
  std::optional<PinnedAllocGroup> try_pin(std::uint64_t alloc_group);

  // A free inode of the allocation group whose lock this mount holds, pinned exclusively; nothing if more
  // locks must be fetched first: drop all pins, refill(), try again.
  struct NewInode {
    InodeNumber number{};
    Pin pin;
  };
  std::optional<NewInode> pick_inode(const PinnedAllocGroup& alloc_group);
  Task<void> refill(bool stays);  // as in Needs

  // In a transaction. take() gives nothing when the allocation group is full.
  std::optional<std::uint64_t> take(Transaction& transaction, const PinnedAllocGroup& alloc_group,
                                    Unit unit);
  void use(Transaction& transaction, const PinnedAllocGroup& alloc_group, Unit unit,
           std::uint64_t number);
  void free(Transaction& transaction, const PinnedAllocGroup& alloc_group, Unit unit,
            std::uint64_t number, std::uint64_t version);
  // After the transaction that freed a directory block, or one of extended attributes.
  void block_freed(const BlockRef& block);
  std::uint64_t take_segment(Transaction& transaction, const PinnedAllocGroup& alloc_group);

  // Small blocks chosen now and taken into use by a later transaction, while the allocation group stays
  // pinned. Empty: not enough, unless LoggedData::retire() makes others usable.
  std::vector<std::uint64_t> reserve_small(const PinnedAllocGroup& alloc_group, std::size_t count);
  void unreserve_small(const std::vector<std::uint64_t>& numbers);
  void small_blocks_freed(const std::vector<std::uint64_t>& numbers, LogPosition record);

  // Of small blocks: how much more was freed here than used since the last give_back().
  std::uint64_t idle_bytes() const {
    return idle_bytes_ + (core_.world.clock.now() >= gives_back_at_ ? postponed_bytes_ : 0);
  }
  // Discards free small blocks: in the allocation groups in which this mount has freed some, and for a second
  // in the others, if a sweep is due. Allocation groups that other mounts have are left for later. Ends early
  // when `*ends` is true.
  Task<Status> give_back(const bool* ends);
  bool may_give_back() const;  // It is worth a try.
  void give_back_later();      // Not for some seconds, unless more is freed.

  // Whether the disk has space for this inode already: it keeps that of all that were ever used.
  Task<Result<bool>> has_place(InodeNumber inode);
  // As refill(), with such inodes, whoever has their locks or their allocation group. Errc::no_space: none.
  Task<Status> refill_with_placed(Needs needs);

  bool takes_from(std::uint64_t alloc_group) const { return current_ == alloc_group; }
  // Of allocation groups that were not used for some seconds, if there are other mounts. To be called often.
  void give_idle_locks_back();
  // The allocation group's lock is gone.
  void released(std::uint64_t alloc_group);

 private:
  Task<Result<PinnedAllocGroup>> load(std::uint64_t number, Pin pin);
  Task<Result<std::optional<PinnedAllocGroup>>> pin_current(Needs needs);
  Task<Result<PinnedAllocGroup>> find_alloc_group(Needs needs);
  Task<std::uint64_t> skip_full_alloc_groups(std::uint64_t first, Needs needs);
  std::uint64_t first_to_search(const Needs& needs);
  void passed_over(std::uint64_t number, const Needs& needs,
                   const format::AllocGroupView* alloc_group);
  Task<Result<std::vector<LockName>>> placed_free_inodes(const PinnedAllocGroup* alloc_group);
  void make_current(std::uint64_t alloc_group);
  void leave(std::uint64_t alloc_group);
  Task<Status> sweep(std::set<std::uint64_t> except, const bool* ends);
  Task<void> give_back_in(std::uint64_t alloc_group);
  Task<Status> discard_free_small_blocks(std::uint64_t alloc_group);
  Task<Result<bool>> was_touched(std::uint64_t alloc_group);
  bool has_room(const format::AllocGroupView& alloc_group, const Needs& needs) const;
  bool has_room(const format::AllocGroupView& alloc_group, const Needs& needs, Unit unit) const;
  std::uint64_t& search_from(Unit unit) { return search_from_[static_cast<std::size_t>(unit)]; }
  void forget_durably_freed();
  bool small_block_usable(std::uint64_t number) const;
  std::vector<std::uint64_t> find_small(const PinnedAllocGroup& alloc_group, std::size_t count,
                                        std::uint64_t from);
  std::size_t busy_small_blocks(std::uint64_t alloc_group) const;
  MutableByteView edit(Transaction& transaction, const PinnedAllocGroup& alloc_group);

  // Whether a new file may have the number.
  bool inode_usable(InodeNumber inode) const;

  Core& core_;
  const Upcalls& upcalls_;
  std::uint64_t known_to_take_ = 0;  // inodes that the kernel knows: no others were left
  std::optional<std::uint64_t> alloc_group_limit_;  // of this disk, once it was asked
  std::optional<std::uint64_t> current_;
  std::optional<std::uint32_t> inodes_at_release_;  // in use in `current_`, if its lock has gone
  bool revoked_in_vain_ = false;  // refill() has taken locks from others, and none is used yet
  Mutex search_;                  // for an allocation group that becomes `current_`
  // No allocation group below has room for this unit, as far as is known. What is freed lowers it: else files
  // that come and go would take new blocks for ever.
  std::array<std::uint64_t, format::unit_kinds> search_from_{};
  std::uint64_t alloc_groups_found_ =
      0;  // since a search began at the first, or an allocation group had to be left
  std::map<std::uint64_t, TimePoint>
      last_used_;                 // of the allocation groups whose locks may be here
  std::uint64_t inode_hint_ = 0;  // where pick_inode() looks first
  std::uint64_t idle_bytes_ = 0;
  std::uint64_t postponed_bytes_ = 0;     // idle too, but not before `gives_back_at_`
  std::set<std::uint64_t> to_give_back_;  // allocation groups
  std::uint64_t sweep_from_ = 0;          // an allocation group
  std::map<std::uint64_t, std::uint64_t>
      discarded_at_;  // by alloc-group: its version when all free ones were
  TimePoint sweeps_at_{};
  TimePoint seeks_placed_at_{};
  std::uint64_t inodes_freed_ = 0;
  TimePoint gives_back_at_{};
  Mutex refilling_{core_.world.executor};
  std::uint64_t batches_refused_ = 0;  // in a row, of refill()
  absl::flat_hash_set<std::uint64_t>
      written_;  // allocation groups: zeros in their place would be damage
  absl::flat_hash_set<std::uint64_t> unusable_;  // allocation groups that are damaged
  // Small blocks that are free in their allocation group and must not be taken yet: chosen, or freed by a
  // record that may not be durable.
  struct BusyBlocks {
    absl::flat_hash_set<std::uint64_t> reserved;
    std::uint64_t after_reserved = 0;  // behind the one that was chosen last
    absl::flat_hash_set<std::uint64_t> freed;
  };
  absl::flat_hash_map<std::uint64_t, BusyBlocks>
      busy_small_;  // by allocation group; never iterated
  std::deque<std::pair<LogPosition, std::uint64_t>>
      freed_small_;  // of all allocation groups, by record
};

}  // namespace plumeria::fs
