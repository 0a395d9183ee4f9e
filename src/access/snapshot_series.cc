#include "access/snapshot_series.h"

#include <absl/strings/str_cat.h>
#include <absl/time/time.h>

#include <algorithm>

#include "base/number.h"
#include "disk/snapshot_name.h"

namespace plumeria::cli {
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

}  // namespace plumeria::cli
