// Space accounting: reserves disk space to a change before the change is acknowledged, so that a
// full disk refuses the call instead of losing its data later. Also answers statfs(2).
//
// Invariant  Between two queries of the disk, this mount reserves only a share of what was free,
//            because other mounts draw on the same space.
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
  InodeCount& inode_count_;
  WriteBack& write_back_;
  SpaceSearch& space_search_;
};

class FreeSpace : private FreeSpaceUses {
 public:
  explicit FreeSpace(FreeSpaceUses uses) : FreeSpaceUses(uses) {}

  // Reserves `bytes`. If space is short, first has all mounts free what was removed
  // (fs/space/space_search.h). Requires: no lock is pinned.
  Task<Status> wait_for_space(std::uint64_t bytes);
  // Like wait_for_space() without the search, for a caller that may do without new space.
  Task<Status> try_for_space(std::uint64_t bytes);
  // Reserves one directory block out of the reserve. Fails if the store has snapshots.
  // Requires: no lock is pinned.
  Task<Status> try_for_space_in_reserve();
  // Reserves `bytes` to a caller that cannot wait for write-back. Succeeds if they may fit.
  Task<Status> take_space(std::uint64_t bytes);
  // Counts `bytes` as reserved, for a caller that cannot even wait for the disk.
  void take_unchecked(std::uint64_t bytes) { space_ -= std::min(space_, bytes); }
  // Whether this mount's share of the free space, as of the last query, has `bytes` left.
  bool surely_has(std::uint64_t bytes) const { return bytes <= space_; }
  // Makes the next request query the disk.
  void expire_estimate() { space_ = 0; }
  // Counts the reserved bytes of a write, which are not dirty yet, for as long as the result lives.
  [[nodiscard]] auto count_write(std::uint64_t bytes) {
    space_under_way_ += bytes;
    return absl::Cleanup([this, bytes] { space_under_way_ -= bytes; });
  }

  Task<Result<FileSystemStatistics>> statfs();
  // The longest segment that the disk can hold, in bytes, as of the last query.
  std::uint64_t segment_max() const { return segment_max_; }

 private:
  // How much of the space that is reserved for metadata a request may use.
  enum class Reserve : std::uint8_t { kept, half_used };
  enum class Fit : std::uint8_t { surely, perhaps, not_at_all };
  // Whether the disk has space for `bytes` more. If so, they count as reserved.
  Task<Result<Fit>> fit(std::uint64_t bytes, Reserve reserve);
  Task<Result<Fit>> ask(std::uint64_t bytes, Reserve reserve);
  bool fits_without_asking(std::uint64_t bytes);
  Task<void> ask_ahead();
  Task<Status> ask_until_sure(std::uint64_t bytes, Reserve reserve);
  Task<Status> ask_and_search(std::uint64_t bytes);
  // Writes all that is dirty, so that the disk's figure becomes exact. Requires: not
  // is_writing_back_.
  Task<Status> write_back();

  std::uint64_t space_ = 0;  // bytes that may still be reserved before the disk is asked again
  TimePoint space_asked_{};
  std::uint64_t space_under_way_ = 0;  // bytes reserved to writes that have not ended
  std::uint64_t segment_max_ = disk::segment_limit;
  std::uint64_t capacity_ = 0;     // bytes, as of the last query
  std::uint64_t write_backs_ = 0;  // calls of write_back() that have ended
  bool is_writing_back_ = false, is_asking_ahead_ = false;
  Event write_back_ended_{world_.executor};
};

}  // namespace plumeria::fs
