#include "programs/access/snapshot_series.h"

#include <absl/strings/str_cat.h>
#include <absl/time/time.h>

#include <algorithm>

#include "runtime/base/coro/async.h"
#include "runtime/os/loop/real_world.h"
#include "virtual_disk/disk/snapshot_name.h"

namespace plumeria::access {
namespace {

constexpr const char* series_suffix_format = "-%Y-%m-%d-%H%M%S";

}  // namespace

Result<SnapshotSeries> SnapshotSeries::of(std::string prefix) {
  constexpr std::size_t prefix_max = disk::snapshot_name_max - disk::series_suffix_shape.size();
  if (prefix.size() > prefix_max) {
    return fail(Errc::invalid,
                absl::StrCat("with --keep the time is appended to ", prefix,
                             ", so it may have at most ", prefix_max, " characters"));
  }
  TRY_STATUS(disk::check_snapshot_name(prefix));
  return SnapshotSeries(std::move(prefix));
}

std::string SnapshotSeries::name_at(WallTime time) const {
  return prefix_ + absl::FormatTime(series_suffix_format, absl::FromUnixNanos(raw(time)),
                                    absl::UTCTimeZone());
}

std::vector<std::string> SnapshotSeries::surplus(const std::vector<disk::Snapshot>& all,
                                                 std::size_t keep) const {
  std::vector<std::string> names;
  for (const disk::Snapshot& one : all) {
    if (disk::series_of(one.name) == prefix_) names.push_back(one.name);
  }
  names.resize(names.size() - std::min(names.size(), keep));
  return names;
}

Result<admin::NewSnapshot> create_next(Store& store, const SnapshotSeries& series) {
  constexpr int attempts_max = 10;
  os::RealExecutor executor;
  for (int attempt = 1;; ++attempt) {
    Result<admin::NewSnapshot> made = store.create_snapshot(series.name_at(executor.wall()));
    if (made || made.error().code != Errc::exist || attempt == attempts_max) return made;
    executor.run_until_done(sleep_until(executor, executor.now() + 1s));
  }
}

Status prune_series(Store& store, const SnapshotSeries& series, std::size_t keep,
                    std::vector<std::string>& deleted) {
  TRY(const std::vector<disk::Snapshot> all, store.list_snapshots());
  for (const std::string& name : series.surplus(all, keep)) {
    const Status removed = store.delete_snapshot(name);
    if (removed) {
      deleted.push_back(name);
    } else if (removed.error().code != Errc::no_entry && removed.error().code != Errc::stale) {
      return fail(removed.error());  // Otherwise another machine has pruned it meanwhile.
    }
  }
  return {};
}

}  // namespace plumeria::access
