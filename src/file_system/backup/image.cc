#include "file_system/backup/image.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

#include "file_system/fsck/scan/superblocks.h"
#include "file_system/recovery/replay.h"
#include "lock_service/lockd/election/term.h"
#include "runtime/base/number.h"
#include "schema/format/inode.h"
#include "schema/lock/view.h"
#include "virtual_disk/disk/extent_search.h"

namespace plumeria::backup {

using disk::Segment;
using disk::SegmentRange;

namespace {

constexpr std::size_t segments_per_listing = 1u << 16;

std::optional<disk::SnapshotId> unless_live(disk::SnapshotId id) {
  if (id == disk::SnapshotId::none) return std::nullopt;
  return id;
}

}  // namespace

Task<Result<disk::Snapshot>> snapshot_named(disk::VirtualDisk& disk, std::string name) {
  CO_TRY(const std::vector<disk::Snapshot> all, co_await disk.list_snapshots());
  const auto found = std::ranges::find(all, name, &disk::Snapshot::name);
  if (found != all.end()) co_return *found;
  co_return fail_because(Errc::no_entry, absl::StrCat("the store has no snapshot ", name,
                                                      "; see `plumeria snapshot list`"));
}

Image::Image(disk::VirtualDisk& disk, disk::SnapshotId id, Activity activity)
    : disk_(disk), id_(id), stored_(disk, unless_live(id)), recovered_(disk, unless_live(id)) {
  stored_.on_answer(activity);
  recovered_.on_answer(std::move(activity));
}

Task<Status> Image::recover(World world) {
  CO_TRY(superblock_, co_await fsck::read_superblock(stored_));
  // An upgrade may be recorded only in the view, which a copy does not get. So its superblock must
  // tell. The feature that is left out says that no file is old (fsck::may_have_old_files()).
  superblock_.features |= format::basic_features & ~format::feature_charged_blocks;
  CO_TRY(const std::vector<Segment> next,
         co_await stored_.list_segments(Segment{format::access_segment}, 1));
  if (!next.empty() && format::is_access_segment(raw(next.front()))) {
    superblock_.features |= format::feature_access_times;
  }
  CO_TRY(const lockd::Sighting seen, co_await lockd::read_view(stored_));
  revoked_ = seen.view.revoked;
  std::vector<std::uint32_t> slots;
  for (const lock::LeaseRecord& lease : seen.view.leases) {
    if (lease.slot != lock::no_slot) slots.push_back(lease.slot);
  }
  recovery::ReplayOptions options;
  options.log_size = superblock_.log_size;
  options.geometry = superblock_.geometry;
  options.lease = seen.view.next_lease;  // An overlay admits any.
  options.all_logs = true;
  options.searches_whole_logs = is_live();
  CO_TRY_STATUS(co_await recovery::replay(world, recovered_, std::move(slots), std::move(options)));
  replayed_ = joined(recovered_.written());
  co_return Status();
}

Task<Result<std::vector<SegmentRange>>> Image::changes_until(disk::SnapshotId newer) {
  if (const auto known = changes_.find(newer); known != changes_.end()) co_return known->second;
  std::vector<SegmentRange> all;
  for (disk::Address from;;) {
    const Result<std::vector<SegmentRange>> some =
        co_await disk_.list_changes(id_, newer, from, disk::changes_listed_max);
    if (!some && some.error().code == Errc::stale) {
      co_return fail_because(Errc::io, "a snapshot was deleted while it was read");
    }
    if (!some) co_return fail(some.error());
    all.insert(all.end(), some->begin(), some->end());
    if (some->size() < disk::changes_listed_max) break;
    from = disk::Address{some->back().segment, some->back().end};
  }
  changes_[newer] = all;
  co_return all;
}

Task<Status> Image::spoil_inode(std::uint64_t inode) {
  const format::BlockId id = format::inode_block(inode);
  const disk::Address at{Segment{id.segment}, superblock_.geometry.offset(id)};
  const SharedBytes noise(disk::filler(superblock_.geometry.inode_size));
  CO_TRY_STATUS(
      co_await recovered_.write(at, noise, lock::LeaseNumber::none, disk::Durability::retain));
  replayed_.push_back({at.segment, at.offset, at.offset + noise.size()});
  replayed_ = joined(std::move(replayed_));
  co_return Status();
}

// Whether `error` comes from unreadable data. Reads of a snapshot that has been deleted fail with
// Errc::io too, so this checks that the snapshot still exists.
Task<bool> Image::is_damage(Error error) {
  if (error.code != Errc::io) co_return false;
  if (is_live()) co_return true;
  const std::string name(lock::view_register);
  const Result<disk::Register> view = co_await disk_.read_snapshot_register(id_, name);
  co_return view.has_value();
}

Task<Result<Bytes>> Image::read(SegmentRange range) {
  Result<Bytes> bytes = co_await recovered_.read(range.start(), range.length());
  if (bytes || tolerance_ == Tolerance::none) co_return bytes;
  const bool is_tolerated = co_await is_damage(bytes.error());
  if (!is_tolerated) co_return bytes;
  co_return co_await disk::read_past_errors(recovered_, range.start(), range.length(), failures_);
}

Task<Result<std::optional<disk::Extent>>> Image::next_extent(Segment segment, std::uint64_t from) {
  const Result<std::optional<disk::Extent>> extent = co_await stored_.next_extent(segment, from);
  if (extent || tolerance_ != Tolerance::segments || !format::is_data_segment(raw(segment))) {
    co_return extent;
  }
  const bool is_tolerated = co_await is_damage(extent.error());
  if (!is_tolerated) co_return extent;
  disk::note_failure(failures_, {segment, from, disk::segment_limit}, extent.error());
  co_return std::nullopt;
}

Task<Result<std::vector<SegmentRange>>> Image::extents(Executor& executor, SegmentRange range) {
  const disk::NextExtent next = std::bind_front(&Image::next_extent, this, range.segment);
  CO_TRY(std::vector<SegmentRange> found,
         co_await disk::search_extents(executor, disk_.traits(), range, next));
  found.append_range(clipped(replayed_, range));
  co_return joined(std::move(found));
}

Task<Result<bool>> Image::has_extents(Segment segment) {
  const SegmentRange whole{segment, 0, disk::segment_limit};
  if (!clipped(replayed_, whole).empty()) co_return true;
  CO_TRY(const std::optional<disk::Extent> extent, co_await next_extent(segment, 0));
  co_return extent.has_value();
}

Task<Result<bool>> Image::may_have_segment(disk::Address changed) {
  if (disk_.traits().is_write_through) co_return true;
  CO_TRY(const bool has_data, co_await has_extents(changed.segment));
  if (has_data) co_return true;
  CO_TRY(const Bytes first, co_await stored_.read_stored(disk::SnapshotId::none, changed, 1));
  co_return !first.empty();
}

Task<Result<std::vector<SegmentRange>>> Image::whole_segments() {
  std::vector<SegmentRange> ranges = replayed_;
  for (Segment first{0};;) {
    CO_TRY(const std::vector<Segment> some,
           co_await stored_.list_segments(first, segments_per_listing));
    for (const Segment segment : some) ranges.push_back({segment, 0, disk::segment_limit});
    if (some.size() < segments_per_listing || raw(some.back()) + 1 == 0) co_return ranges;
    first = Segment{raw(some.back()) + 1};
  }
}

std::vector<SegmentRange> clipped(const std::vector<SegmentRange>& ranges, SegmentRange range) {
  const auto ends_before = [&range](const SegmentRange& one) {
    return disk::Address{one.segment, one.end} <= range.start();
  };
  std::vector<SegmentRange> found;
  for (auto at = std::ranges::partition_point(ranges, ends_before);
       at != ranges.end() && at->segment == range.segment && at->offset < range.end; ++at) {
    found.push_back(
        {range.segment, std::max(at->offset, range.offset), std::min(at->end, range.end)});
  }
  return found;
}

std::vector<SegmentRange> joined(std::vector<SegmentRange> ranges) {
  constexpr std::uint64_t block = format::block_size;
  std::sort(ranges.begin(), ranges.end());
  std::vector<SegmentRange> all;
  for (SegmentRange range : ranges) {
    range.offset = range.offset / block * block;
    range.end = std::min((range.end + block - 1) / block * block, disk::segment_limit);
    if (all.empty() || all.back().segment != range.segment || all.back().end < range.offset) {
      all.push_back(range);
    }
    all.back().end = std::max(all.back().end, range.end);
  }
  return all;
}

}  // namespace plumeria::backup
