#include "fsck/scan/data_scan.h"

#include <algorithm>
#include <utility>

#include "base/buffer_pool.h"
#include "base/coro/run_all.h"
#include "base/number.h"
#include "format/inode.h"
#include "format/layout.h"

namespace plumeria::fsck {
namespace {

constexpr std::uint64_t data_read_size = 1u << 20;
// At a server the mounts' reads and flushes queue behind these. A pool spreads them over its OSDs.
constexpr std::size_t data_reads_in_flight = 8, pool_reads_in_flight = 32;

std::vector<disk::Extent> merged_extents(std::vector<disk::Extent> extents) {
  std::ranges::sort(extents, {}, &disk::Extent::offset);
  std::vector<disk::Extent> all;
  for (const disk::Extent& one : extents) {
    if (all.empty() || all.back().offset + all.back().length < one.offset) all.push_back(one);
    all.back().length = std::max(all.back().length, one.offset + one.length - all.back().offset);
  }
  return all;
}

}  // namespace

void DataScan::see(format::BlockId id, ByteView block) {
  const format::InodeView inode(block);
  if (!inode.is_regular() || inode.links() == 0 || !format::verify(block, id)) return;
  const std::uint64_t small_end = std::min(inode.size(), format::small_limit);
  for (std::uint32_t at = 0; at < small_end; at += format::block_size) {
    const std::uint64_t number = inode.small(at / format::block_size);
    const auto length = static_cast<std::uint32_t>(std::min(small_end - at, format::block_size));
    if (number != 0) small_blocks_.push_back({number, id.number, at, length});
  }
  if (inode.data_segment() != 0) {
    large_files_.push_back({disk::Segment{inode.data_segment()}, id.number, inode.size()});
  }
}

Task<Result<std::uint64_t>> DataScan::read_all() {
  std::ranges::sort(small_blocks_, {}, &SmallBlock::number);
  for (const SmallBlock& block : small_blocks_) {
    const std::uint64_t offset = block.number * format::block_size;
    add_range({disk::Segment{format::small_segment}, offset, offset + format::block_size});
  }
  CO_TRY_STATUS(co_await side_by_side(&DataScan::find_extents));
  std::sort(ranges_.begin(), ranges_.end());
  CO_TRY_STATUS(co_await side_by_side(&DataScan::read_ranges));
  co_return done_;
}

void DataScan::add_range(disk::SegmentRange range) {
  total_ += range.length();
  const bool follows = !ranges_.empty() && ranges_.back().segment == range.segment &&
                       ranges_.back().end == range.offset;
  if (!follows) ranges_.push_back(range);
  ranges_.back().end = range.end;
}

Task<Status> DataScan::side_by_side(Task<Status> (DataScan::*work)()) {
  const std::size_t count = store_.is_write_through ? pool_reads_in_flight : data_reads_in_flight;
  std::vector<Task<Status>> workers;
  while (workers.size() < count) workers.push_back((this->*work)());
  return run_all(executor_, std::move(workers));
}

Task<Status> DataScan::find_extents() {
  while (next_file_ < large_files_.size()) {
    const LargeFile file = large_files_[next_file_++];
    if (observer_ != nullptr) observer_->progress("large files", next_file_);
    for (std::uint64_t at = 0; at < file.size;) {
      CO_TRY(const auto extent, co_await disk_.next_extent(file.segment, at));
      if (!extent || extent->offset >= file.size) break;
      at = std::min(extent->offset + extent->length, file.size);
      add_range({file.segment, extent->offset, at});
    }
  }
  co_return Status();
}

Task<Status> DataScan::read_ranges() {
  while (next_range_ < ranges_.size()) {
    disk::SegmentRange& rest = ranges_[next_range_];
    const disk::Address from = rest.start();
    const std::uint64_t length = std::min(rest.length(), data_read_size);
    rest.offset += length;
    if (rest.length() == 0) ++next_range_;
    CO_TRY(Bytes bytes, co_await disk_.read(from, length));
    recycle(std::move(bytes));
    done_ += length;
    if (observer_ != nullptr) observer_->data_progress(done_, total_);
  }
  co_return Status();
}

std::map<std::uint64_t, UnreadableFile> DataScan::files_of(const disk::ReadFailures& failures) {
  std::map<std::uint64_t, UnreadableFile> files;
  std::ranges::sort(small_blocks_, {}, &SmallBlock::number);
  std::ranges::sort(large_files_, {}, &LargeFile::segment);
  for (const auto& failure : failures) {
    const disk::SegmentRange range = failure.first;
    const auto add = [&](std::uint64_t inode, disk::Extent extent) {
      files[inode].reason = failure.second;
      files[inode].ranges.push_back(extent);
    };
    const auto file =
        std::ranges::lower_bound(large_files_, range.segment, {}, &LargeFile::segment);
    if (file != large_files_.end() && file->segment == range.segment && range.offset < file->size) {
      add(file->inode, {range.offset, std::min(range.end, file->size) - range.offset});
    }
    if (raw(range.segment) != format::small_segment) continue;
    for (auto block = std::ranges::lower_bound(small_blocks_, range.offset / format::block_size, {},
                                               &SmallBlock::number);
         block != small_blocks_.end() && block->number * format::block_size < range.end; ++block) {
      add(block->inode, {block->offset, block->length});
    }
  }
  for (auto& [inode, file] : files) file.ranges = merged_extents(std::move(file.ranges));
  return files;
}

}  // namespace plumeria::fsck
