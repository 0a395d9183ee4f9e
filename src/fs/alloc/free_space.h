// Space accounting: promises disk space to a change before the change is acknowledged, so that a
// full disk refuses the call instead of losing its data later. Also answers statfs(2).
//
// Invariant  Between two queries of the disk, this mount promises only a share of what was free,
//            because other mounts draw on the same space.
// Threads    The executor's.
// Errors     Errc::no_space, or the error of the disk.
#pragma once

#include <algorithm>

#include "fs/alloc/allocator.h"
#include "fs/core.h"
#include "fs/data/write_back.h"
#include "fs/namespace/orphans.h"

namespace plumeria::fs {

class FreeSpace {
 public:
  // How much of the space that is reserved for metadata a request may use.
  enum class Reserve : std::uint8_t { kept, half_used };

  FreeSpace(Core& core, Allocator& allocator, Orphans& orphans, WriteBack& write_back,
            bool discards_eagerly)
      : core_(core),
        allocator_(allocator),
        orphans_(orphans),
        write_back_(write_back),
        discards_eagerly_(discards_eagerly) {}

  // Promises `bytes`. If space is short, first writes back, discards free blocks and waits for
  // removed files to be freed. Requires: no lock is pinned.
  Task<Status> wait_for_space(std::uint64_t bytes, Reserve reserve = Reserve::kept);
  // Promises one directory block out of the reserve. Fails if the store has snapshots.
  // Requires: no lock is pinned.
  Task<Status> wait_for_space_in_reserve();
  // Promises `bytes` to a caller that cannot wait for write-back. Succeeds if they may fit.
  Task<Status> take_space(std::uint64_t bytes);
  // Counts `bytes` as promised, for a caller that cannot even wait for the disk.
  void take_unchecked(std::uint64_t bytes) { space_ -= std::min(space_, bytes); }
  // Makes the next request query the disk.
  void expire_estimate() { space_ = 0; }
  // These bracket a write whose promised bytes do not count as dirty yet.
  void begin_write(std::uint64_t bytes) { space_under_way_ += bytes; }
  void end_write(std::uint64_t bytes) { space_under_way_ -= bytes; }

  // Discards free small blocks once their space matters. To be called periodically.
  Task<void> discard_idle_space();

  Task<Result<FileSystemStatistics>> statfs();
  // With snapshots, overwriting needs new space. False if the disk cannot tell.
  Task<bool> has_snapshots();
  // The longest segment that the disk can hold, in bytes, as of the last query.
  std::uint64_t segment_max() const { return segment_max_; }

 private:
  enum class Fit : std::uint8_t { surely, perhaps, not_at_all };
  // Whether the disk has space for `bytes` more. If so, they count as promised.
  Task<Result<Fit>> fit(std::uint64_t bytes, Reserve reserve);
  bool fits_without_asking(std::uint64_t bytes);
  Task<Status> ask_until_it_fits(std::uint64_t bytes, Reserve reserve);
  // Discards free blocks. With `writes_back_first`, all that is dirty is written before, so that
  // the disk's figure becomes exact. Requires: not finding_space_.
  Task<Status> find_space(bool writes_back_first);
  Task<Status> write_and_give_back(bool writes_back_first);

  Core& core_;
  Allocator& allocator_;
  Orphans& orphans_;
  WriteBack& write_back_;
  const bool discards_eagerly_;
  std::uint64_t space_ = 0;  // bytes that may still be promised before the disk is asked again
  TimePoint space_asked_{};
  std::uint64_t space_under_way_ = 0;  // bytes promised to writes that have not ended
  std::uint64_t segment_max_ = disk::segment_limit;
  std::uint64_t idle_bytes_seen_ = 0;  // Allocator::idle_bytes() at the last check
  TimePoint next_idle_check_{};        // even if the idle bytes have not grown
  std::uint64_t space_searches_ = 0;   // calls of find_space() that have ended
  bool finding_space_ = false;
  Event space_search_ended_{core_.world.executor};
};

}  // namespace plumeria::fs
