// Reserves disk space for a change before the change is acknowledged. A full disk then fails the
// call with ENOSPC, and does not lose its data later, at write-back. Also answers statfs(2).
//
// A space reservation is only a count in this mount's memory, and has no object that must be
// released. The mount asks the disk for its free space, subtracts what it has accepted but not yet
// written, and takes a sixteenth of the rest as its *allowance*. Reservations come out of the
// allowance without a message. When that is used up, or a second old, the disk is asked again.
//
// Mounts do not know of each other's reservations. Taking only a sixteenth leaves room for the
// others, but is no guarantee: fs/data/blocks/refusals.h deals with data that do not fit after all.
//
// Ownership  Borrows all of FreeSpaceUses.
// Threads    The executor's.
// Errors     Errc::no_space, or the error of the disk.
#pragma once

#include <absl/cleanup/cleanup.h>

#include <algorithm>

#include "file_system/fs/alloc/inode_count.h"
#include "file_system/fs/data/commit/write_back.h"
#include "file_system/fs/space/space_search.h"
#include "schema/format/superblock.h"

namespace plumeria::fs {

struct FreeSpaceUses {
  World world_;
  disk::VirtualDisk& disk_;
  cache::BlockCache& cache_;
  const format::Superblock& superblock_;
  Lease& lease_;
  TaskScope& tasks_;
  DirtyBudget& budget_;
  const LoggedData& logged_data_;
  InodeCount& inode_count_;
  WriteBack& write_back_;
  SpaceSearch& space_search_;
};

class FreeSpace : private FreeSpaceUses {
 public:
  explicit FreeSpace(FreeSpaceUses uses) : FreeSpaceUses(uses) {}

  // Reserves `bytes`. If it is unclear whether they fit, it first writes back all that is dirty,
  // which makes the disk's figure exact. If they do not fit, it has all mounts free what was
  // removed (fs/space/space_search.h), and fails only if that does not help. Requires: no lock is
  // pinned.
  Task<Status> wait_for_space(std::uint64_t bytes);
  // Like wait_for_space(), but fails without involving other mounts. This is for a caller that may
  // turn out to need no new space, such as an overwrite.
  Task<Status> try_for_space(std::uint64_t bytes);
  // Reserves one directory block on a full disk, for a call that needs no other new space. It may
  // use up to half of disk::metadata_reserve. It fails if the store has snapshots, because even an
  // overwrite then takes new space. Requires: no lock is pinned.
  Task<Status> try_for_space_in_reserve();
  // Reserves `bytes` for a caller that can wait for the disk's figure, but not for a write-back. If
  // it is unclear whether the bytes fit, it succeeds.
  Task<Status> take_space(std::uint64_t bytes);
  // To be called before `inode` is changed in place. If a snapshot has its present state, that must
  // be copied, which takes a block. A directory store keeps space back for such copies, but a pool
  // cannot, so this reserves it there. A call that removes something may overdraw a full pool by a
  // little. Never waits for a lock or a write-back.
  enum class Purpose : std::uint8_t { change, removal };
  Task<Status> take_space_for_copy(const cache::BlockRef& inode, Purpose purpose);
  // For a caller that has found the host without a free inode. Has all mounts free what was
  // removed, and fails if that frees none. Requires: no lock is pinned.
  Task<Status> wait_for_host_inode();
  // Takes `bytes` from the allowance without any check, for a caller that cannot wait at all.
  void take_unchecked(std::uint64_t bytes) { space_ -= std::min(space_, bytes); }
  // Whether the allowance has `bytes` left. It reserves nothing, and does not ask the disk.
  bool surely_has(std::uint64_t bytes) const { return bytes <= space_; }
  // Drops the allowance, so that the next reservation asks the disk.
  void expire_estimate() { space_ = 0; }
  // Counts the bytes of a write as taken for as long as the returned object lives. The writer keeps
  // it from its reservation until its data are dirty in the cache, and are counted there. Otherwise
  // a query of the disk in between would hand the same space out again.
  [[nodiscard]] auto count_write(std::uint64_t bytes) {
    space_under_way_ += bytes;
    return absl::Cleanup([this, bytes] { space_under_way_ -= bytes; });
  }

  // The figures of the whole store. This mount's dirty data and the reserve for metadata are not
  // free.
  Task<Result<FileSystemStatistics>> statfs();
  // The longest segment that the disk can hold, in bytes, as of the last query.
  std::uint64_t segment_max() const { return segment_max_; }

 private:
  // Whether a reservation must leave all of disk::metadata_reserve free, or may use half of it.
  enum class Reserve : std::uint8_t { kept, half_used };
  // `perhaps` means that the answer depends on how much new space the dirty blocks will take.
  enum class Fit : std::uint8_t { surely, perhaps, not_at_all };
  // Whether the disk has space for `bytes` more. They come out of the allowance if that suffices.
  // Otherwise ask() queries the disk, and computes a new allowance that leaves them out.
  Task<Result<Fit>> fit(std::uint64_t bytes, Reserve reserve);
  Task<Result<Fit>> ask(std::uint64_t bytes, Reserve reserve);
  bool fits_without_asking(std::uint64_t bytes);
  Task<void> ask_ahead();
  Task<Status> ask_for_copy(WallTime changed, Purpose purpose);
  Task<Status> ask_for_host_inode();
  Task<Status> ask_until_sure(std::uint64_t bytes, Reserve reserve);
  Task<Status> ask_and_search(std::uint64_t bytes);
  // Writes all dirty data and metadata, so that the disk's figure becomes exact. Requires: no other
  // call of it is running (is_writing_back_).
  Task<Status> write_back();

  std::uint64_t space_ = 0;            // what is left of the allowance, in bytes
  TimePoint space_asked_{};            // when the disk was last asked
  std::uint64_t space_under_way_ = 0;  // bytes that count_write() is counting
  std::uint64_t segment_max_ = disk::segment_limit;
  std::uint64_t capacity_ = 0;     // the disk's size in bytes, as of the last query
  std::uint64_t overdrawn_ = 0;    // bytes that removals have taken since there last was space
  std::uint64_t write_backs_ = 0;  // calls of write_back() that have ended
  bool is_writing_back_ = false, is_asking_ahead_ = false;
  Event write_back_ended_{world_.executor};
};

}  // namespace plumeria::fs
