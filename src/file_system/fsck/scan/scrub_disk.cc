#include "file_system/fsck/scan/scrub_disk.h"

#include <algorithm>
#include <utility>

#include "runtime/base/coro/async.h"
#include "runtime/base/number.h"
#include "schema/format/layout.h"

namespace plumeria::fsck {
namespace {

// After a pause, the reads may exceed the rate until they have made up for this much time.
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

Task<Result<Bytes>> ScrubDisk::read_stored(disk::SnapshotId id, disk::Address from,
                                           std::uint64_t length) {
  co_await pace(length);
  co_return co_await below().read_stored(id, from, length);
}

Task<Result<Bytes>> ScrubDisk::read_snapshot(disk::SnapshotId id, disk::Address from,
                                             std::uint64_t length) {
  co_await pace(length);
  co_return co_await disk::read_past_errors(below(), from, length, failures_, id);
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
  disk::note_failure(failures_, {segment, from, disk::segment_limit}, extent.error());
  co_return std::nullopt;
}

}  // namespace plumeria::fsck
