// Hands out inodes, directory blocks, small blocks and data segments from the allocation groups
// that this mount owns.
//
// A mount owns an allocation group while it holds the group's lock exclusively. Its operations
// share the group, because they change the group's block in transactions, which never wait.
//
// Invariant  A freed small block is not handed out again until the record that freed it is durable.
//            File data are written ahead of their record, and must not overwrite a block that its
//            old owner gets back after a crash.
// Sharing    A mount that has freed something in another mount's allocation group holds its lock,
//            and may begin to allocate from it too. Whichever of the two notices this moves to
//            another allocation group, unless the disk is full.
// Reuse      No mount learns what another one frees. So each releases the allocation groups that it
//            does not use, and looks at the old ones again before it begins a new one.
// Search     A mount takes the first allocation group that has room and no owner. Among many mounts
//            it skips some, so that a search takes about log2(mounts) tries. Those stay unused
//            until a later search finds them.
// Threads    The executor's.
// Errors     An allocation group is logged as damaged and skipped if its block is corrupt, or is
//            empty although something in the group was written, or calls free what is in use.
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

#include "file_system/fs/alloc/freed_blocks.h"
#include "file_system/fs/data/file/inodes.h"
#include "file_system/fs/data/file/logged_data.h"
#include "file_system/fs/upcalls.h"
#include "runtime/base/coro/async.h"
#include "schema/format/alloc_group.h"
#include "schema/format/superblock.h"

namespace plumeria::fs {

using format::Unit;

struct Needs {
  std::uint32_t inodes = 0, directory_blocks = 0, small_blocks = 0;
  // The disk is full: keep an allocation group whose free inodes have space on the disk, even if
  // another mount uses it too.
  bool stays = false;
  bool segment = false;  // only for pin_for_segment()
};

// An allocation group that stays owned while this lives.
struct PinnedAllocGroup {
  Pin pin;
  BlockRef block;
  std::uint64_t number = 0;
  // The first version of a block allocated here (docs/design/log.md, "Versions").
  std::uint64_t next_version() const { return view().version_floor() + 1; }
  format::AllocGroupView view() const { return {block.bytes(), number}; }
};

struct AllocatorUses {
  World world_;
  disk::VirtualDisk& disk_;
  wal::Log& log_;
  cache::BlockCache& cache_;
  clerk::Clerk& clerk_;
  const format::Superblock& superblock_;
  Upcalls& upcalls_;
  Lease& lease_;
  const FileTable& files_;
  Inodes& inodes_;
  LoggedData& logged_data_;
  bool has_journal_;
};

class Allocator : private AllocatorUses {
 public:
  explicit Allocator(AllocatorUses uses) : AllocatorUses(uses) {}

  // Pins an allocation group that can meet `needs`. Waits for no inode lock, so the caller may hold
  // any of them.
  Task<Result<PinnedAllocGroup>> pin(Needs needs);
  // Like pin(), for take_segment(). A pool has one index object for the segments of an allocation
  // group, so there a group is passed over when its files have too many.
  Task<Result<PinnedAllocGroup>> pin_for_segment();
  // Whether pin() would have to wait for another mount, which may be dead.
  bool is_alloc_group_away() const;
  // Pins the given allocation group in order to free something in it. Waits for its owner if that
  // is another mount. Errc::corrupt if the group's block says that nothing is in use.
  Task<Result<PinnedAllocGroup>> pin_number(std::uint64_t alloc_group);
  // Like pin_number() for several allocation groups. The result is sorted and has no duplicates.
  Task<Result<std::vector<PinnedAllocGroup>>> pin_numbers(std::vector<std::uint64_t> alloc_groups);
  // Pins the allocation group only if this mount owns it and has its block in memory.
  std::optional<PinnedAllocGroup> try_pin(std::uint64_t alloc_group);
  // Errc::again if another mount owns the allocation group. Its block may be all zeros.
  Task<Result<PinnedAllocGroup>> pin_if_free(std::uint64_t alloc_group);

  // pick_inode() returns a free inode of the allocation group whose lock this mount holds, pinned
  // exclusively. It returns nothing if more inode locks must be fetched first; the caller then
  // drops all pins, calls refill(), and retries.
  struct NewInode {
    InodeNumber number{};
    Pin pin;
  };
  std::optional<NewInode> pick_inode(const PinnedAllocGroup& alloc_group);
  Task<void> refill(bool stays);  // as in Needs
  // For a redo: the next pick_inode() returns this inode if that is free and its lock is here.
  void prefer(InodeNumber inode);

  // take(), use(), free() and take_segment() run in a transaction. It must be abandoned if
  // the allocation group turns out to be full (Errc::no_space) or wrong (Errc::corrupt).
  Result<std::uint64_t> take(Transaction& transaction, const PinnedAllocGroup& alloc_group,
                             Unit unit);
  void use(Transaction& transaction, const PinnedAllocGroup& alloc_group, Unit unit,
           std::uint64_t number);
  Status free(Transaction& transaction, const PinnedAllocGroup& alloc_group, Unit unit,
              std::uint64_t number, std::uint64_t version);
  // Like free(), in whichever of `alloc_groups` has the number. One of them must.
  Status free(Transaction& transaction, const std::vector<PinnedAllocGroup>& alloc_groups,
              Unit unit, std::uint64_t number, std::uint64_t version);
  // To be called after the transaction that freed a block of a directory or of extended attributes.
  void block_freed(const BlockRef& block);
  std::uint64_t take_segment(Transaction& transaction, const PinnedAllocGroup& alloc_group);
  // Whether a segment that was just taken is known to be empty. One question to the disk answers
  // that for the following ones too, until their group is released. Requires: the group is pinned.
  Task<bool> is_empty_segment(std::uint64_t segment);

  // Chooses small blocks that a later transaction takes into use; the allocation group must stay
  // pinned until then. Empty if there are not enough, although LoggedData::retire() may make more
  // usable. Blocks whose data will be `deferred` may be those of which the log has older data.
  std::vector<std::uint64_t> reserve_small(const PinnedAllocGroup& alloc_group, std::size_t count,
                                           bool deferred);
  void unreserve_small(const std::vector<std::uint64_t>& numbers);
  void small_blocks_freed(const std::vector<std::uint64_t>& numbers, LogPosition record);

  FreedBlocks& freed_blocks() { return freed_blocks_; }
  // Discards those free small blocks that could be taken for a new file.
  Task<Status> discard_free_small_blocks(const PinnedAllocGroup* alloc_group);

  // How many inodes this mount has taken into use, and how many it has freed.
  std::uint64_t inodes_taken() const { return inodes_taken_; }
  std::uint64_t inodes_freed() const { return inodes_freed_; }
  std::set<std::uint64_t> held_alloc_groups() const;

  // Whether this inode has space on the disk already. A free inode keeps its space until it is
  // discarded.
  Task<Result<bool>> has_place(InodeNumber inode);
  // Like refill(), but for inodes that have space on the disk, even if other mounts hold their
  // locks or their allocation group. Errc::no_space if there are none.
  Task<Status> refill_with_placed(Needs needs);

  // Whether this mount has chosen an allocation group. If not, pin() has to search for one.
  bool has_alloc_group() const { return current_.has_value(); }
  bool takes_from(std::uint64_t alloc_group) const { return current_ == alloc_group; }
  // Releases the locks of allocation groups that were not used for some seconds, if there are other
  // mounts. To be called often.
  void release_idle_locks();
  // To be called when the allocation group's lock is released.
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
  Error give_up(std::uint64_t alloc_group, const std::string& damage);
  void make_current(std::uint64_t alloc_group);
  void leave(std::uint64_t alloc_group);
  Task<Result<bool>> was_touched(std::uint64_t alloc_group);
  Task<Result<std::uint64_t>> count_segments(std::uint64_t alloc_group);
  bool has_capacity(const format::AllocGroupView& alloc_group, const Needs& needs) const;
  bool has_capacity(const format::AllocGroupView& alloc_group, const Needs& needs, Unit unit) const;
  std::uint64_t& search_from(Unit unit) { return search_from_[static_cast<std::size_t>(unit)]; }
  void forget_durably_freed();
  bool small_block_usable(std::uint64_t number) const;
  std::vector<std::uint64_t> find_small(const PinnedAllocGroup& alloc_group, std::size_t count,
                                        std::uint64_t from, bool deferred);
  std::size_t busy_small_blocks(std::uint64_t alloc_group) const;
  MutableByteView edit(Transaction& transaction, const PinnedAllocGroup& alloc_group);

  // Whether a new file may have the number.
  bool inode_usable(InodeNumber inode) const;
  bool is_freed_in_journal(InodeNumber inode) const;

  // How many numbers that the kernel still has cached may be used, because no others were left.
  std::uint64_t known_to_take_ = 0;
  std::optional<std::uint64_t> alloc_group_limit_;  // of this disk, once it was asked
  std::optional<std::uint64_t> current_;
  std::optional<std::uint32_t> inodes_at_release_;  // used in `current_` when its lock went away
  bool revoked_in_vain_ = false;   // refill() has revoked others' locks, and none is used yet
  Mutex search_{world_.executor};  // held during the search for a new `current_`
  // For each unit, no allocation group below this one is known to have a free one. Freeing lowers
  // it; otherwise files that come and go would take new blocks for ever.
  std::array<std::uint64_t, format::unit_kinds> search_from_{};
  // Counted since a search last began at the first allocation group, or a group had to be left.
  std::uint64_t alloc_groups_found_ = 0;
  // The last use of each allocation group whose lock may be held here.
  std::map<std::uint64_t, TimePoint> last_used_;
  std::uint64_t inode_hint_ = 0;  // where pick_inode() looks first
  FreedBlocks freed_blocks_{superblock_.geometry};
  // The segments in [first, end), all of one allocation group, were empty before they were taken.
  struct {
    std::uint64_t first = 0, end = 0;
  } empty_segments_;
  // By allocation group: below this next_segment() it surely has few enough segments. 0: it has too
  // many.
  absl::flat_hash_map<std::uint64_t, std::uint64_t> counted_until_;
  Mutex counting_{world_.executor};
  TimePoint seeks_placed_at_{};
  std::uint64_t inodes_taken_ = 0, inodes_freed_ = 0;
  // With a journal: the inodes that were freed lately, each with its record.
  absl::flat_hash_map<InodeNumber, LogPosition> freed_inodes_;
  LogPosition last_inode_freed_{};
  Mutex refilling_{world_.executor};
  std::uint64_t batches_refused_ = 0;  // in a row, of refill()
  // Allocation groups that were written, so that a block of zeros in their place is damage.
  absl::flat_hash_set<std::uint64_t> written_;
  absl::flat_hash_map<std::uint64_t, Error> unusable_;  // allocation groups that are damaged
  // Small blocks that are free in their allocation group but must not be taken yet: they are
  // reserved, or were freed by a record that may not be durable.
  struct BusyBlocks {
    absl::flat_hash_set<std::uint64_t> reserved;
    std::uint64_t after_reserved = 0;  // behind the one that was chosen last
    absl::flat_hash_set<std::uint64_t> freed;
  };
  absl::flat_hash_map<std::uint64_t, BusyBlocks>
      busy_small_;  // By allocation group. Never iterated.
  // The freed small blocks of all allocation groups, in the order of their records.
  std::deque<std::pair<LogPosition, std::uint64_t>> freed_small_;
};

}  // namespace plumeria::fs
