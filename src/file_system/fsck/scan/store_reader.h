// Reads metadata blocks as they would be after a replay of all logs, without changing the disk.
//
// Ownership   Borrows the disk.
// Threads     Every call comes from the executor's thread.
// Errors      Those of the disk. A block is verified only if it is needed to find the next one.
#pragma once

#include <absl/functional/any_invocable.h>
#include <absl/strings/str_cat.h>

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "runtime/base/bytes.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "runtime/base/world.h"
#include "schema/format/block.h"
#include "schema/format/geometry.h"
#include "schema/format/xattrs.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::fsck {

constexpr std::uint64_t root_inode = 1;
// The longest gap of zero blocks within an orphan list. A block after a longer gap is taken for a
// stray write.
constexpr std::uint64_t orphan_gap_max = 4096;

// The name of a data segment in reports.
inline std::string segment_name(std::uint64_t segment) {
  return absl::StrCat("data segment ", absl::Hex(segment));
}

class StoreReader {
 public:
  using Visitor = absl::AnyInvocable<void(format::BlockId, ByteView)>;
  // Awaited before each run of up to 256 blocks is visited. `last` is the last block of that run.
  using Pause = std::function<Task<Status>(format::BlockId last)>;

  // `replayed`: what a replay would write (recovery/replay.h, preview()).
  StoreReader(World world, disk::VirtualDisk& disk, format::Geometry geometry,
              std::map<format::BlockId, Bytes> replayed);

  format::Geometry geometry() const { return geometry_; }

  // In the order of the ids.
  Task<Result<std::vector<Bytes>>> blocks(std::vector<format::BlockId> ids);
  // Every block of the segment that was ever written, in ascending order.
  Task<Status> each_block(std::uint64_t segment, Visitor visit, Pause pause = nullptr);
  // Every block of the accounts and ledgers of quotas, likewise.
  Task<Status> each_quota_block(Visitor visit);
  // All segments in [first, end) that hold something, ascending.
  Task<Result<std::vector<std::uint64_t>>> segments(std::uint64_t first, std::uint64_t end);

  // Whether the byte lies within its host file or object (disk::VirtualDisk::read_stored()).
  Task<Result<bool>> is_stored(disk::Address at);

  // What a data segment holds: the offset at which its last extent ends, and the total length of
  // its extents. Both are bytes.
  struct Span {
    std::uint64_t end = 0, bytes = 0;
  };
  Task<Result<Span>> span_of(std::uint64_t segment);

  struct XattrsRead {
    std::vector<std::uint64_t> blocks;  // numbers, as far as they were read
    Result<format::Xattrs> xattrs;      // Errc::corrupt names the block
  };
  // The extended attributes of an inode. The caller has read their first block: `number` is its
  // number, and `first` its contents.
  Task<Result<XattrsRead>> xattrs(std::uint64_t inode, std::uint64_t number, Bytes first);

  // Block numbers [first, end).
  struct Range {
    std::uint64_t first = 0, end = 0;
  };
  Task<Result<std::vector<Range>>> written_ranges(std::uint64_t segment);  // ascending

 private:
  Task<Result<Bytes>> in_place(format::BlockId first, std::uint64_t count);
  Task<Result<Bytes>> block(format::BlockId id);

  World world_;
  disk::VirtualDisk& disk_;
  const format::Geometry geometry_;
  const std::map<format::BlockId, Bytes> replayed_;
};

}  // namespace plumeria::fsck
