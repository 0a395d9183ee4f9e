// What the dashboard knows about a store: the latest answers of the coordinator and of the disk,
// and a few minutes of history for the graphs. Does no I/O and reads no clock.
//
// Old answers are never passed off as the present. While the coordinator does not answer, the
// health says so, the graphs have a gap, and the JSON has "stale": true. A pool that does not
// answer makes it stale too.
#pragma once

#include <deque>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "programs/observe/dashboard/health.h"
#include "runtime/base/result.h"
#include "runtime/base/time.h"
#include "schema/stats/cluster_view.h"
#include "virtual_disk/disk/disk.h"
#include "virtual_disk/disk/space.h"

namespace plumeria::observe {

class Overview {
 public:
  static constexpr Duration history_length = 5min;
  static constexpr Duration view_fresh_for = 5s;

  // `store` is as messages name it.
  Overview(std::string store, TimePoint now, stats::ClusterView first_view);

  // Each view adds a point to the graphs. One is expected every second.
  void saw_view(TimePoint now, Result<stats::ClusterView> view);
  // The pool has answered. After the first call, one is expected every second.
  void saw_pool(TimePoint now) { pool_seen_at_ = now; }
  void saw_label(std::string label) { label_ = std::move(label); }
  void saw_space(Result<disk::Usage> usage);
  // The segments of the live disk take so many bytes, which is without what only snapshots keep.
  void saw_allocated(std::uint64_t bytes) { allocated_ = bytes; }
  void saw_snapshots(Result<std::vector<disk::Snapshot>> snapshots);
  // `scrub` is empty if there has been none. After an error the result before stays.
  void saw_scrub(const Result<std::optional<admin::ScrubResult>>& scrub) {
    if (scrub && (!*scrub || (*scrub)->finished != WallTime{})) scrub_ = *scrub;
  }

  // A copy for those who may not learn the names of files and commands.
  Overview without_names() const;

  Health health(TimePoint now) const;
  // The members are listed in plumeria-dashboard(1). `wall` is the same moment as `now`. The text
  // has no "<", so it can stand in a script element. Its strings are escaped by visible().
  std::string to_json_text(TimePoint now, WallTime wall) const;

 private:
  struct Point {
    TimePoint at{};
    double operations_per_second = 0;
    Duration median{}, p99{};  // zero if there was no call
  };
  bool is_pool_silent(TimePoint now) const;
  bool is_stale(TimePoint now) const;
  std::optional<std::uint64_t> used_by_store() const;

  const std::string store_;
  std::string label_;
  bool has_names_ = true;
  stats::ClusterView view_;
  TimePoint view_seen_at_;
  std::string view_error_;  // empty if the latest attempt has succeeded
  std::optional<TimePoint> pool_seen_at_;
  std::deque<Point> history_;
  std::optional<disk::Space> space_;  // of the host's file system or the pool, which others share
  std::optional<std::uint64_t> allocated_;
  std::optional<std::vector<disk::Snapshot>> snapshots_;
  std::string space_error_, snapshots_error_;
  std::optional<admin::ScrubResult> scrub_;
};

}  // namespace plumeria::observe
