#include "file_system/fsck/scan/store_reader.h"

#include <algorithm>
#include <functional>
#include <utility>

#include "runtime/base/coro/async.h"
#include "runtime/base/number.h"
#include "schema/format/expected_data.h"

namespace plumeria::fsck {
namespace {

using format::block_size;
using format::BlockId;

constexpr std::uint64_t read_blocks = 256;  // 1 MiB at a time
constexpr std::size_t segments_at_once = 1024;

}  // namespace

StoreReader::StoreReader(World world, disk::VirtualDisk& disk, format::Geometry geometry,
                         std::map<BlockId, Bytes> replayed)
    : world_(world), disk_(disk), geometry_(geometry), replayed_(std::move(replayed)) {}

Task<Result<Bytes>> StoreReader::in_place(BlockId first, std::uint64_t count) {
  const disk::Address from{disk::Segment{first.segment}, geometry_.offset(first)};
  Result<Bytes> stored = co_await disk_.read(from, count * geometry_.stride(first.segment));
  if (stored) co_return geometry_.unpack(first.segment, *std::move(stored));
  if (stored.error().code != Errc::io) co_return stored;
  if (count == 1) {
    co_return fail(Errc::io, absl::StrCat(to_string(first), " at byte ", from.offset, " (",
                                          stored.error().what, ")"));
  }
  // One by one, so that the error names the block.
  for (BlockId id = first; id.number < first.number + count; ++id.number) {
    CO_TRY_STATUS(co_await in_place(id, 1));
  }
  co_return stored;
}

Task<Result<Bytes>> StoreReader::block(BlockId id) {
  const auto replayed = replayed_.find(id);
  if (replayed != replayed_.end()) co_return replayed->second;
  co_return co_await in_place(id, 1);
}

Task<Result<std::vector<Bytes>>> StoreReader::blocks(std::vector<BlockId> ids) {
  std::vector<Task<Result<Bytes>>> reads;
  for (const BlockId id : ids) reads.push_back(block(id));
  std::vector<Result<Bytes>> results = co_await gather(world_.executor, std::move(reads));
  std::vector<Bytes> blocks;
  for (Result<Bytes>& result : results) {
    if (!result) co_return fail(std::move(result).error());
    blocks.push_back(*std::move(result));
  }
  co_return blocks;
}

// The ranges that the disk reports as written, plus those that a replay would write.
Task<Result<std::vector<StoreReader::Range>>> StoreReader::written_ranges(std::uint64_t segment) {
  std::vector<Range> ranges;
  const std::uint64_t stride = geometry_.stride(segment);
  std::uint64_t from = 0;
  while (true) {
    CO_TRY(const auto extent, co_await disk_.next_extent(disk::Segment{segment}, from));
    if (!extent) break;
    from = extent->offset + extent->length;
    ranges.push_back({extent->offset / stride, (from + stride - 1) / stride});
  }
  const auto first = replayed_.lower_bound(BlockId{segment, 0});
  for (auto at = first; at != replayed_.end() && at->first.segment == segment; ++at) {
    ranges.push_back({at->first.number, at->first.number + 1});
  }
  std::sort(ranges.begin(), ranges.end(),
            [](const Range& a, const Range& b) { return a.first < b.first; });
  std::vector<Range> merged;
  for (const Range& range : ranges) {
    if (!merged.empty() && range.first <= merged.back().end) {
      merged.back().end = std::max(merged.back().end, range.end);
    } else {
      merged.push_back(range);
    }
  }
  co_return merged;
}

Task<Status> StoreReader::each_block(std::uint64_t segment, Visitor visit, Pause pause) {
  CO_TRY(const std::vector<Range> ranges, co_await written_ranges(segment));
  for (const Range& range : ranges) {
    for (std::uint64_t first = range.first; first < range.end; first += read_blocks) {
      const std::uint64_t count = std::min(read_blocks, range.end - first);
      const BlockId begin{segment, first};
      const BlockId last{segment, first + count - 1};
      if (pause) CO_TRY_STATUS(co_await pause(last));
      CO_TRY(const Bytes bytes, co_await in_place(begin, count));
      for (std::uint64_t i = 0; i < count; ++i) {
        const BlockId id{segment, first + i};
        const auto replayed = replayed_.find(id);
        const ByteView block = replayed != replayed_.end()
                                   ? ByteView(replayed->second)
                                   : ByteView(bytes).subspan(i * block_size, block_size);
        if (!all_zero(block)) visit(id, block);
      }
      // Yield, or a disk that answers at once would starve everything else, such as signal
      // handling.
      co_await yield_to(world_.executor);
    }
  }
  co_return Status{};
}

Task<Status> StoreReader::each_quota_block(Visitor visit) {
  const std::uint64_t base = format::ledger_segment_base;
  CO_TRY(auto all, co_await segments(base, base + format::slot_limit));
  all.insert(all.begin(), format::account_segment);
  for (const std::uint64_t segment : all)
    CO_TRY_STATUS(co_await each_block(segment, std::ref(visit)));
  co_return Status{};
}

Task<Result<std::vector<std::uint64_t>>> StoreReader::segments(std::uint64_t first,
                                                               std::uint64_t end) {
  std::vector<std::uint64_t> found;
  for (const auto& [id, block] : replayed_) {
    if (id.segment >= first && id.segment < end) found.push_back(id.segment);
  }
  std::uint64_t from = first;
  while (from < end) {
    CO_TRY(const auto some, co_await disk_.list_segments(disk::Segment{from}, segments_at_once));
    for (const disk::Segment segment : some) {
      if (static_cast<std::uint64_t>(segment) >= end) break;
      found.push_back(raw(segment));
    }
    if (some.size() < segments_at_once) break;
    from = static_cast<std::uint64_t>(some.back()) + 1;
    if (from == 0) break;  // The very last segment was listed.
  }
  std::ranges::sort(found);
  found.erase(std::unique(found.begin(), found.end()), found.end());
  co_return found;
}

// A byte also counts as stored if the replay would write its block, or a later block of the same
// unit, because that write would lengthen the host file or object beyond the byte.
Task<Result<bool>> StoreReader::is_stored(disk::Address at) {
  const auto later = replayed_.lower_bound({raw(at.segment), at.offset / block_size});
  if (later != replayed_.end() && later->first.segment == raw(at.segment) &&
      format::unit_start(later->first.offset()) <= at.offset) {
    co_return true;
  }
  CO_TRY(const Bytes byte, co_await disk_.read_stored(disk::SnapshotId::none, at, 1));
  co_return !byte.empty();
}

Task<Result<StoreReader::Span>> StoreReader::span_of(std::uint64_t segment) {
  for (Span span;;) {
    CO_TRY(const auto extent, co_await disk_.next_extent(disk::Segment{segment}, span.end));
    if (!extent) co_return span;
    span.end = extent->offset + extent->length;
    span.bytes += extent->length;
  }
}

Task<Result<StoreReader::XattrsRead>> StoreReader::xattrs(std::uint64_t inode, std::uint64_t number,
                                                          Bytes first) {
  format::XattrChain chain(inode, number);
  XattrsRead read;
  Bytes bytes = std::move(first);
  while (const std::optional<BlockId> id = chain.next()) {
    if (!read.blocks.empty()) {
      CO_TRY(bytes, co_await block(*id));
    }
    read.blocks.push_back(id->number);
    Status good = format::verify(bytes, *id);
    if (good) good = chain.add(bytes);
    if (good) continue;
    read.xattrs = fail(std::move(good).error());
    co_return read;
  }
  read.xattrs = std::move(chain.xattrs());
  co_return read;
}

}  // namespace plumeria::fsck
