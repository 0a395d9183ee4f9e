// The judge of VirtualDisk::list_changes(): it compares all bytes of two states of a disk.
#pragma once

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <string>
#include <vector>

#include "file_system/backup/compare.h"

namespace plumeria::sim {

// Errc::mismatch names the first block that differs between the two states, but that the disk does
// not list as changed. `newer` may be the live disk, which must not change meanwhile.
inline Task<Status> check_changes(Executor& executor, disk::VirtualDisk& disk,
                                  disk::SnapshotId older, disk::SnapshotId newer) {
  using Ranges = std::vector<disk::SegmentRange>;
  backup::Image before(disk, older), after(disk, newer);
  CO_TRY(Ranges listed, co_await before.changes_until(newer));
  listed = backup::joined(std::move(listed));
  Ranges all;
  for (backup::Image* image : {&before, &after}) {
    CO_TRY(Ranges extents, co_await image->whole_segments());
    std::erase_if(extents, [](const auto& one) { return !backup::holds_contents(one.segment); });
    CO_TRY(extents, co_await backup::list_extents(executor, *image, extents));
    all.insert(all.end(), extents.begin(), extents.end());
  }
  all = backup::joined(std::move(all));
  for (const disk::SegmentRange& extent : all) {
    for (std::uint64_t at = extent.offset; at < extent.end; at += backup::change_data_max) {
      const disk::SegmentRange part{extent.segment, at,
                                    std::min(extent.end, at + backup::change_data_max)};
      CO_TRY(Bytes one, co_await before.read(part));
      CO_TRY(const Bytes other, co_await after.read(part));
      for (const disk::SegmentRange& known : backup::clipped(listed, part)) {
        std::copy_n(&other[known.offset - at], known.length(), &one[known.offset - at]);
      }
      if (one == other) continue;
      const auto same =
          static_cast<std::uint64_t>(std::ranges::mismatch(one, other).in1 - one.begin());
      const disk::Address place{part.segment, at + same};
      co_return fail_because(Errc::mismatch, "the disk misses a change at " + to_string(place));
    }
  }
  co_return Status();
}

// The same by name. An empty `newer` means the live disk.
inline Task<Status> check_changes(Executor& executor, disk::VirtualDisk& disk, std::string older,
                                  std::string newer) {
  CO_TRY(const disk::Snapshot first, co_await backup::snapshot_named(disk, older));
  disk::Snapshot second;
  if (!newer.empty()) {
    CO_TRY(second, co_await backup::snapshot_named(disk, newer));
  }
  co_return co_await check_changes(executor, disk, first.id, second.id);
}

}  // namespace plumeria::sim
