#include "fsck/scan/scrub_disk.h"

#include <algorithm>
#include <utility>

#include "base/coro/async.h"
#include "base/number.h"
#include "format/layout.h"

namespace plumeria::fsck {
namespace {

// How much lost time the reads may make up for.
constexpr Duration burst_max = 100ms;

}  // namespace

// Always suspends, or a disk that answers at once would starve the handling of signals.
Task<void> ScrubDisk::pace(std::uint64_t bytes) {
  co_await yield_to(world_.executor);
  if (rate_ == 0) co_return;
  paid_until_ = std::max(paid_until_, world_.clock.now() - burst_max) +
                Duration(Duration(1s) * bytes / rate_);
  co_await sleep_until(world_.executor, paid_until_);
}

Task<Result<Bytes>> ScrubDisk::read_below(disk::SnapshotId id, disk::Address from,
                                          std::uint64_t length) {
  return id == live ? below().read(from, length) : below().read_snapshot(id, from, length);
}

// Extends the range before it if that touches, so that a long loss takes little memory.
void ScrubDisk::note(disk::SegmentRange range, const Error& error) {
  const auto after = failures_.lower_bound(range);
  const auto before = after == failures_.begin() ? after : std::prev(after);
  if (before != after && before->first.segment == range.segment &&
      before->first.end == range.offset) {
    range.offset = before->first.offset;
    failures_.erase(before);
  }
  failures_.emplace(range, error.message());
}

Task<Result<Bytes>> ScrubDisk::read_snapshot(disk::SnapshotId id, disk::Address from,
                                             std::uint64_t length) {
  co_await pace(length);
  Result<Bytes> whole = co_await read_below(id, from, length);
  if (whole || whole.error().code != Errc::io) co_return whole;
  Bytes bytes(length, std::byte{0xff});
  for (std::uint64_t done = 0; done < length;) {
    const disk::Address at{from.segment, from.offset + done};
    const std::uint64_t size =
        std::min(length - done, format::block_size - at.offset % format::block_size);
    const Result<Bytes> page = co_await read_below(id, at, size);
    if (page) {
      std::ranges::copy(*page, bytes.data() + done);
    } else if (page.error().code == Errc::io) {
      note({at.segment, at.offset, at.offset + size}, page.error());
    } else {
      co_return page;
    }
    done += size;
  }
  co_return bytes;
}

Task<Result<std::optional<disk::Extent>>> ScrubDisk::next_snapshot_extent(disk::SnapshotId id,
                                                                          disk::Segment segment,
                                                                          std::uint64_t from) {
  co_await pace(0);
  auto looking = id == live ? below().next_extent(segment, from)
                            : below().next_snapshot_extent(id, segment, from);
  const Result<std::optional<disk::Extent>> extent = co_await looking;
  if (extent || extent.error().code != Errc::io || !format::is_data_segment(raw(segment))) {
    co_return extent;
  }
  note({segment, from, disk::segment_limit}, extent.error());
  co_return std::nullopt;
}

}  // namespace plumeria::fsck
