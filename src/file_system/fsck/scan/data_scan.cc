#include "file_system/fsck/scan/data_scan.h"

#include <algorithm>
#include <utility>

#include "runtime/base/buffer_pool.h"
#include "runtime/base/coro/run_all.h"
#include "runtime/base/number.h"
#include "schema/format/expected_data.h"
#include "schema/format/inode.h"
#include "schema/format/layout.h"
#include "virtual_disk/disk/extent_search.h"
#include "virtual_disk/disk/length_table.h"

namespace plumeria::fsck {
namespace {

constexpr std::uint64_t data_read_size = 1u << 20;
constexpr std::size_t suspects_read_together = 64;
// On a served store, the mounts' reads and flushes queue behind those of the scan, so it keeps few
// in flight. A pool spreads the reads over its OSDs, and can take more.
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

void DataScan::see(format::BlockId id, ByteView block, std::uint64_t from) {
  const format::InodeView inode(block);
  if (!inode.is_regular() || inode.links() == 0 || !format::verify(block, id)) return;
  const format::ExpectedData expected = format::ExpectedData::of(inode);
  const std::uint64_t small_end = from == all ? 0 : std::min(inode.size(), format::small_limit);
  for (std::uint32_t at = 0; at < small_end; at += format::block_size) {
    const std::uint64_t number = inode.small(at / format::block_size);
    const auto length = static_cast<std::uint32_t>(std::min(small_end - at, format::block_size));
    if (number == 0) continue;
    small_blocks_.push_back({number, id.number, at, length, std::nullopt});
    if (const auto sentinel = expected.sentinel(at / format::block_size)) {
      small_blocks_.back().sentinel = static_cast<std::uint16_t>(*sentinel - at);
    }
  }
  const disk::Segment segment{inode.data_segment()};
  if (raw(segment) != 0) large_files_.push_back({segment, id.number, inode.size(), from});
  if (!expected.has_table()) return expect(segment, expected);
  with_tables_.emplace_back(disk::SegmentRange{segment, 0, inode.size()}, expected);
  // A table that cannot be read makes the file's holes fail, so it is read as a part of the file.
  large_files_.push_back({disk::Segment{format::length_table_of(raw(segment))}, id.number,
                          format::length_table_size(inode.size()), from == 0 ? 0 : all});
}

void DataScan::expect(disk::Segment segment, const format::ExpectedData& expected) {
  for (const auto range : expected.ranges()) expected_.push_back({segment, range.begin, range.end});
}

// ---- Missing data ----

Task<Status> DataScan::find_short_segments(StoreReader& reader) {
  const std::function<Task<Status>()> read = [this] { return read_tables(); };
  const std::function<Task<Status>()> check = [this, &reader] { return check_expected(reader); };
  CO_TRY_STATUS(co_await side_by_side(read));
  co_return co_await side_by_side(check);
}

Task<Status> DataScan::read_tables() {
  while (!with_tables_.empty()) {
    const auto file = std::move(with_tables_.back());
    with_tables_.pop_back();
    const auto found = co_await disk::with_length_table(disk_, file.second, file.first);
    if (!found && found.error().code != Errc::io) co_return fail(found.error());
    expect(file.first.segment, found.value_or(file.second));
  }
  co_return Status();
}

// Checks the expected ranges until none is left. A directory store needs one check for each range,
// because a host file that reaches the end of a range contains all of it. On a pool, each object of
// the range can be lost by itself, and is checked separately.
Task<Status> DataScan::check_expected(StoreReader& reader) {
  while (!expected_.empty()) {
    disk::SegmentRange place = expected_.back();
    if (store_.is_write_through) place.offset = format::unit_start(place.end - 1);
    expected_.back().end = place.offset;
    if (expected_.back().length() == 0) expected_.pop_back();
    const Status checked = co_await check_place(reader, place);
    // Errc::io means that the byte exists but is unreadable, so it is not missing.
    if (!checked && checked.error().code != Errc::io) co_return checked;
  }
  co_return Status();
}

// Checks that one host file or object has all bytes of `place`, and adds those that it lacks to
// `missing_`. The last byte is tried first, which settles the sound case. The first byte comes
// next, which settles the case that everything is gone. Otherwise a bisection finds the end.
Task<Status> DataScan::check_place(StoreReader& reader, disk::SegmentRange place) {
  std::uint64_t stored_end = place.offset, first_missing = place.end;
  for (disk::Address at{place.segment, place.end - 1}; stored_end < first_missing;) {
    CO_TRY(const bool is_stored, co_await reader.is_stored(at));
    const bool is_first_try = first_missing == place.end;
    if (is_stored) stored_end = at.offset + 1;
    if (!is_stored) first_missing = at.offset;
    at.offset = stored_end + (is_first_try ? 0 : (first_missing - stored_end) / 2);
  }
  if (stored_end < place.end) missing_.push_back({place.segment, stored_end, place.end});
  co_return Status();
}

Task<Status> DataScan::find_lost_small_blocks(StoreReader& reader,
                                              const std::vector<StoreReader::Range>& written) {
  std::vector<SmallBlock> suspects;
  for (const SmallBlock& block : small_blocks_) {
    const auto next = std::ranges::upper_bound(written, block.number, {}, &StoreReader::Range::end);
    if (block.sentinel && (next == written.end() || next->first > block.number)) {
      suspects.push_back(block);
    }
  }
  co_return co_await check_sentinels(reader, std::move(suspects));
}

// Reads the suspect blocks again through `reader`, which includes the data in the logs, and adds to
// `missing_` those whose sentinel is zero there too.
Task<Status> DataScan::check_sentinels(StoreReader& reader, std::vector<SmallBlock> suspects) {
  for (std::size_t first = 0; first < suspects.size(); first += suspects_read_together) {
    const auto some = std::span(suspects).subspan(
        first, std::min(suspects_read_together, suspects.size() - first));
    std::vector<format::BlockId> ids;
    for (const SmallBlock& block : some) ids.push_back({format::small_segment, block.number});
    CO_TRY(const std::vector<Bytes> blocks, co_await reader.blocks(ids));
    for (std::size_t i = 0; i < some.size(); ++i) {
      if (blocks[i][*some[i].sentinel] != std::byte{0}) continue;
      const std::uint64_t offset = ids[i].offset();
      missing_.push_back({disk::Segment{ids[i].segment}, offset, offset + format::block_size});
    }
  }
  co_return Status();
}

// ---- Reading ----

Task<Status> DataScan::read_small_blocks(StoreReader& reader) {
  skips_unreadable_ = true;
  large_files_.clear();
  CO_TRY_STATUS(co_await read_all(reader));
  co_return Status();
}

Task<Result<std::uint64_t>> DataScan::read_all(StoreReader& reader, Progress progress) {
  progress_ = std::move(progress);
  std::ranges::sort(small_blocks_, {}, &SmallBlock::number);
  for (const SmallBlock& block : small_blocks_) {
    const std::uint64_t offset = block.number * format::block_size;
    add_read(0, {disk::Segment{format::small_segment}, offset, offset + format::block_size});
  }
  const std::function<Task<Status>()> find = [this] { return find_extents(); };
  const std::function<Task<Status>()> read = [this] { return read_ranges(); };
  CO_TRY_STATUS(co_await side_by_side(read));
  CO_TRY_STATUS(co_await check_sentinels(reader, std::move(suspects_)));
  reads_.clear();
  next_read_ = 0;
  CO_TRY_STATUS(co_await side_by_side(find));
  std::sort(reads_.begin(), reads_.end());
  CO_TRY_STATUS(co_await side_by_side(read));
  co_return done_;
}

void DataScan::add_read(std::uint64_t inode, disk::SegmentRange range) {
  const bool follows =
      !reads_.empty() && reads_.back().inode == inode && reads_.back().range.end == range.offset;
  if (!follows) reads_.push_back({inode, range});
  reads_.back().range.end = range.end;
}

Task<Status> DataScan::side_by_side(std::function<Task<Status>()> work) {
  const std::size_t count = store_.is_write_through ? pool_reads_in_flight : data_reads_in_flight;
  std::vector<Task<Status>> workers;
  while (workers.size() < count) workers.push_back(work());
  return run_all(executor_, std::move(workers));
}

Task<Status> DataScan::find_extents() {
  while (next_file_ < large_files_.size()) {
    const LargeFile file = large_files_[next_file_++];
    const disk::SegmentRange range{file.segment, file.from, file.size};
    const disk::NextExtent next = [&](std::uint64_t at) {
      return disk_.next_extent(file.segment, at);
    };
    CO_TRY(const auto extents, co_await disk::search_extents(executor_, store_, range, next));
    for (const disk::SegmentRange& extent : extents) add_read(file.inode, extent);
  }
  co_return Status();
}

Task<Status> DataScan::read_ranges() {
  while (next_read_ < reads_.size()) {
    disk::SegmentRange& rest = reads_[next_read_].range;
    const disk::Address from = rest.start();
    const std::uint64_t length = std::min(rest.length(), data_read_size);
    const Read one{reads_[next_read_].inode, {from.segment, from.offset, from.offset + length}};
    rest.offset += length;
    if (rest.length() == 0) ++next_read_;
    in_flight_.insert(one);
    Result<Bytes> read = co_await disk_.read(from, length);
    if (!read && read.error().code == Errc::io && skips_unreadable_) continue;
    CO_TRY(Bytes bytes, std::move(read));
    if (raw(from.segment) == format::small_segment) note_suspects(from.offset, bytes);
    recycle(std::move(bytes));
    done_ += length;
    in_flight_.erase(one);
    if (progress_) report_progress();
  }
  co_return Status();
}

void DataScan::report_progress() const {
  Read first;
  if (next_read_ < reads_.size()) first = reads_[next_read_];
  if (!in_flight_.empty()) first = *in_flight_.begin();
  if (first.inode == 0) first = {};
  progress_(done_, first.inode, first.range.offset);
}

// Adds to `suspects_` the small blocks in `bytes` whose sentinel is zero. Requires: `small_blocks_`
// is sorted, and `bytes` are whole blocks, read at `offset` of the segment of small blocks.
void DataScan::note_suspects(std::uint64_t offset, ByteView bytes) {
  for (auto block = std::ranges::lower_bound(small_blocks_, offset / format::block_size, {},
                                             &SmallBlock::number);
       block != small_blocks_.end() && block->number * format::block_size < offset + bytes.size();
       ++block) {
    const std::uint64_t at = block->number * format::block_size - offset;
    if (block->sentinel && bytes[at + *block->sentinel] == std::byte{0})
      suspects_.push_back(*block);
  }
}

std::map<std::uint64_t, UnreadableFile> DataScan::files_of(disk::ReadFailures failures) {
  for (const disk::SegmentRange& range : missing_) failures.emplace(range, missing_data_reason);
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
