// Decides whether a mount locks byte ranges of one open file, or the whole of it
// (docs/design/file-data.md, "When ranges are used").
//
// This is a heuristic: it affects speed, never correctness. The class reads no clock.
#pragma once

#include <cstdint>
#include <optional>

#include "runtime/base/time.h"

namespace plumeria::fs {

class RangeChoice {
 public:
  // The whole lock goes to another mount by way of the disk. Each grant counts once.
  void lock_revoked(TimePoint now, TimePoint granted_at);
  // Ranges were taken away. `was_used`: this mount was working among those bytes.
  // `store_time` is the time on which all mounts agree, in nanoseconds.
  void ranges_lost(TimePoint now, std::int64_t store_time, bool was_used);

  bool wants_ranges(TimePoint now, bool has_ranges) const {
    return now >= paused_until_ && (has_ranges || now < contended_until_);
  }

 private:
  std::optional<TimePoint> revoked_grant_;  // when the last one was made
  TimePoint contended_until_ = TimePoint::min();
  TimePoint counted_until_ = TimePoint::min();  // the end of the second in which `cost_` arose
  std::uint32_t cost_ = 0;
  TimePoint paused_until_ = TimePoint::min();
  Duration pause_{};  // the length of the last one
};

}  // namespace plumeria::fs
