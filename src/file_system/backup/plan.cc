#include "file_system/backup/plan.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

#include "file_system/backup/compare.h"
#include "file_system/wal/version_table.h"
#include "virtual_disk/disk/space.h"

namespace plumeria::backup {
namespace {

using disk::SegmentRange;

// A store's own records of a restore take this much, and this fraction of what is written.
constexpr std::uint64_t overhead_min = 4u << 20, overhead_divisor = 64;
// A store that is mounted holds this much back before the first log gets its space.
constexpr std::uint64_t held_by_server = 4u << 20;

std::uint64_t bytes_within(const std::vector<SegmentRange>& ranges, SegmentRange range) {
  std::uint64_t bytes = 0;
  for (const SegmentRange& part : clipped(ranges, range)) bytes += part.length();
  return bytes;
}

class Planner {
 public:
  Planner(Executor& executor, disk::VirtualDisk& disk, Goal goal)
      : executor_(executor),
        disk_(disk),
        goal_(std::move(goal)),
        present_(disk, disk::SnapshotId::none) {}

  Task<Result<Plan>> run() {
    CO_TRY(snapshots_, co_await disk_.list_snapshots());
    CO_TRY_STATUS(co_await list_logs());
    CO_TRY_STATUS(co_await list_contents());
    CO_TRY_STATUS(co_await add_up());
    // The closer look takes a pool as long as the comparison did, and is rarely needed.
    if (plan_.cost + plan_.incoming + plan_.margin > plan_.available / 2) {
      CO_TRY_STATUS(co_await credit_unshared());
      CO_TRY_STATUS(co_await add_up());
    }
    co_return std::move(plan_);
  }

 private:
  // The versions of blocks go back with the contents, so a record that stayed in a log would be
  // replayed over them, and the version table would take them for lost writes.
  Task<Status> list_logs() {
    plan_.holes.push_back({wal::version_table_segment, 0, disk::segment_limit});
    for (disk::Segment first{format::log_segment_base};;) {
      CO_TRY(const std::vector<disk::Segment> next, co_await disk_.list_segments(first, 1));
      if (next.empty() || raw(next.front()) >= format::log_segment_base + format::slot_limit) break;
      plan_.holes.push_back({next.front(), 0, disk::segment_limit});
      first = disk::Segment{raw(next.front()) + 1};
    }
    co_return Status();
  }

  Task<Status> list_contents() {
    if (goal_.snapshot == nullptr) {
      CO_TRY(const std::vector<SegmentRange> all, co_await present_.whole_segments());
      for (const SegmentRange& one : all) {
        if (holds_contents(one.segment)) plan_.holes.push_back(one);
      }
      co_return Status();
    }
    CO_TRY(const std::vector<Difference> all,
           co_await list_differences(executor_, present_, *goal_.snapshot));
    for (const Difference& one : all) {
      if (one.is_hole) {
        plan_.holes.push_back(one.range);
      } else {
        plan_.writes.push_back({one.range, one.range.length()});
      }
    }
    co_return Status();
  }

  // No snapshot shares what has been written since the newest one. To overwrite that takes no
  // space, and to discard it frees some.
  Task<Status> credit_unshared() {
    std::vector<SegmentRange> changed = plan_.holes;
    if (!snapshots_.empty()) {
      Image newest(disk_, snapshots_.back().id);
      CO_TRY(changed, co_await list_all_changes(newest, present_));
    }
    changed = joined(std::move(changed));
    CO_TRY(const std::vector<SegmentRange> unshared,
           co_await list_extents(executor_, present_, changed));
    for (Plan::Write& write : plan_.writes) write.cost -= bytes_within(unshared, write.range);
    for (const SegmentRange& hole : plan_.holes) {
      std::uint64_t bytes = bytes_within(unshared, hole);
      if (bytes_within(changed, hole) == disk::segment_limit) {  // with its preallocated space
        CO_TRY(bytes, co_await disk_.allocated(hole.segment));
      }
      plan_.freed += bytes;
    }
    co_return Status();
  }

  Task<Status> add_up() {
    Amount all = goal_.incoming;
    for (const Plan::Write& write : plan_.writes) all.add(write.range.segment, write.cost);
    plan_.incoming = goal_.incoming.bytes;
    plan_.cost = all.bytes - plan_.incoming;
    plan_.margin = overhead_min + all.bytes / overhead_divisor;
    CO_TRY(const disk::Usage usage, co_await disk_.usage());
    plan_.available = usage.available;
    if (!disk_.traits().reserves_space) co_return Status();

    std::uint64_t regions = 0;
    for (auto one = format::alloc_group_segment;
         !snapshots_.empty() && one <= format::small_segment; ++one) {
      CO_TRY(const std::uint64_t bytes, co_await disk_.allocated(disk::Segment{one}));
      regions += bytes;
    }
    // A disk that has nothing available may lack all that it wants to keep back.
    plan_.kept_back = usage.available > 0 ? std::min(regions, disk::snapshot_reserve_max) : 0;
    const std::uint64_t kept_back_after =
        std::min(regions + all.region_bytes, disk::snapshot_reserve_max);
    plan_.margin += held_by_server + goal_.superblock.log_size + kept_back_after - plan_.kept_back;
    CO_TRY(const std::uint64_t reserved, co_await disk_.allocated(disk::restore_reserve_segment));
    plan_.available += reserved;
    co_return Status();
  }

  Executor& executor_;
  disk::VirtualDisk& disk_;
  const Goal goal_;
  Image present_;
  std::vector<disk::Snapshot> snapshots_;
  Plan plan_;
};

}  // namespace

Status Plan::check_room() const {
  const std::uint64_t needed = cost + incoming + margin;
  if (needed <= available + freed) return {};
  return fail_because(Errc::no_space,
                      absl::StrCat("no space: this needs ", ((needed - freed) >> 20) + 1,
                                   " MiB, and ", available >> 20,
                                   " MiB are available, so nothing was changed; make room on the "
                                   "disk, or delete other snapshots"));
}

Task<Result<Plan>> make_plan(Executor& executor, disk::VirtualDisk& disk, Goal goal) {
  Planner planner(executor, disk, std::move(goal));
  co_return co_await planner.run();
}

}  // namespace plumeria::backup
