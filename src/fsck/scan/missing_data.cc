#include "fsck/scan/missing_data.h"

#include <algorithm>
#include <utility>

#include "base/coro/run_all.h"
#include "disk/object/object_id.h"
#include "disk/restore_mark.h"
#include "disk/snapshot_view.h"

namespace plumeria::fsck {
namespace {

using disk::object::object_size;
using BlockRanges = std::vector<StoreReader::Range>;

constexpr std::uint64_t blocks_per_object = object_size / format::block_size;
constexpr std::size_t files_checked_together = 32;

bool has_any(const BlockRanges& written, std::uint64_t first, std::uint64_t count) {
  const auto next = std::ranges::upper_bound(written, first, {}, &StoreReader::Range::end);
  return next != written.end() && next->first < first + count;
}

// The bytes that the ranges take if space comes in units of so many blocks.
std::uint64_t space_in(const BlockRanges& written, std::uint64_t unit) {
  std::uint64_t count = 0, end = 0;
  for (const StoreReader::Range& range : written) {
    const std::uint64_t first = std::max(end, range.first / unit);
    end = (range.end + unit - 1) / unit;
    count += end - first;
  }
  return count * unit * format::block_size;
}

}  // namespace

Task<Result<bool>> lacks_exemptions(disk::VirtualDisk& store, disk::SnapshotId id) {
  const std::string mark(disk::restore_register);  // which the view of a snapshot hides
  auto reading = id == disk::SnapshotId::none ? store.read_register(mark)
                                              : store.read_snapshot_register(id, mark);
  CO_TRY(const disk::Register restores, co_await reading);
  if (restores.version == 0) co_return false;
  disk::SnapshotView view(store, id);
  disk::VirtualDisk& state = id == disk::SnapshotId::none ? store : view;
  CO_TRY(const Bytes first, co_await state.read(exemption_of(0), 1));
  co_return all_zero(first);
}

Task<Result<Bytes>> MissingData::exemption_for(std::uint64_t inode) {
  const std::vector<format::BlockId> ids(1, format::inode_block(inode));
  CO_TRY(const std::vector<Bytes> blocks, co_await reader_.blocks(ids));
  Writer entry;
  entry.put(~std::uint64_t{format::InodeView(blocks.front()).generation()});
  co_return entry.take();
}

void MissingData::see(format::BlockId id, ByteView block) {
  const format::InodeView inode(block);
  if (!inode.is_regular() || inode.links() == 0 || inode.inline_length() > 0) return;
  if (inode.size() == 0 || !format::verify(block, id)) return;
  SmallFile small{id.number, {}};
  for (std::size_t page = 0; page < format::small_count; ++page) {
    if (inode.small(page) != 0) small.blocks.push_back(inode.small(page));
  }
  if (!small.blocks.empty()) small_files_.push_back(std::move(small));
  if (inode.data_segment() != 0 && inode.segment_bytes() > 0) {
    large_files_.push_back({id.number, inode.data_segment(), inode.size(), inode.segment_bytes()});
  }
}

Task<Result<MissingData::Doubts>> MissingData::find() {
  if (!small_files_.empty()) CO_TRY_STATUS(co_await check_small_files());
  for (auto next = large_files_.begin(); next != large_files_.end();) {
    std::vector<Task<Status>> checks;
    for (; next != large_files_.end() && checks.size() < files_checked_together; ++next) {
      checks.push_back(check_large_file(*next));
    }
    CO_TRY_STATUS(co_await run_all(executor_, std::move(checks)));
  }
  for (auto doubt = doubts_.begin(); doubt != doubts_.end();) {
    CO_TRY(const Bytes exemption, co_await exemption_for(doubt->first));
    CO_TRY(const Bytes entry, co_await disk_.read(exemption_of(doubt->first), exemption.size()));
    doubt = entry == exemption ? doubts_.erase(doubt) : std::next(doubt);
  }
  co_return std::move(doubts_);
}

Task<Status> MissingData::check_small_files() {
  CO_TRY(const BlockRanges written, co_await reader_.written_ranges(format::small_segment));
  const auto is_there = [&](std::uint64_t block) { return has_any(written, block, 1); };
  const auto has_object = [&](std::uint64_t block) {
    return has_any(written, block - block % blocks_per_object, blocks_per_object);
  };
  for (const SmallFile& file : small_files_) {
    if (std::ranges::any_of(file.blocks, is_there) &&
        std::ranges::all_of(file.blocks, has_object)) {
      continue;
    }
    const std::uint64_t block = *std::ranges::find_if_not(file.blocks, is_there);
    doubts_[file.inode] = absl::StrCat("small block ", block, " is missing");
  }
  co_return Status();
}

// No extent shows preallocated space. On a disk that has such, only a whole segment can be missed.
Task<Status> MissingData::check_large_file(LargeFile file) {
  std::uint64_t found = 0;
  if (reserves_space_) {
    const disk::Segment segment{file.segment};
    CO_TRY(const auto extent, co_await disk_.next_extent(segment, 0));
    if (extent) co_return Status();
    CO_TRY(const auto listed, co_await disk_.list_segments(segment, 1));
    if (!listed.empty() && listed.front() == segment) co_return Status();
  } else {
    CO_TRY(const BlockRanges written, co_await reader_.written_ranges(file.segment));
    std::uint64_t gap = 0;  // the offset of the first object without data
    while (has_any(written, gap / format::block_size, blocks_per_object)) gap += object_size;
    // A pool counts the objects of a long segment as full.
    found = space_in(written, file.space % object_size == 0 ? blocks_per_object : 1);
    if (gap >= file.size || found >= file.space) co_return Status();
  }
  doubts_[file.inode] = absl::StrCat(segment_name(file.segment), " had ", file.space,
                                     " bytes, of which ", found, " are found");
  co_return Status();
}

}  // namespace plumeria::fsck
