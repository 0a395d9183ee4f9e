// Decides whether a mount locks byte ranges of one open file, or the whole of it
// (docs/design/file-data.md, "When ranges are used").
//
// Ranges are wanted when the whole lock is revoked soon after its grant. If the mounts then keep
// taking ranges from each other, ranges are *paused*, for 1 s at first and for up to 16 s.
//
// This is a heuristic: it affects speed, never correctness. The class reads no clock.
#pragma once

#include <cstdint>
#include <optional>

#include "runtime/base/time.h"

namespace plumeria::fs {

class RangeChoice {
 public:
  // To be called when the whole lock, granted at `granted_at`, goes to another mount without a
  // delta. A second call for the same grant has no effect.
  // `is_first_sign_enough`: the file is large, and has writers here and on that mount. That holds
  // only for writes, because a read under a range drops the data that have outlasted the revoke.
  void lock_revoked(TimePoint now, TimePoint granted_at, bool is_first_sign_enough = false);
  // Ranges were taken away, and that has cost nothing: their data had to be written anyway.
  void stream_disturbed(TimePoint now);
  // Ranges were taken away. `was_used`: this mount was working among those bytes.
  // `store_time` is the time on which all mounts agree, in nanoseconds.
  void ranges_lost(TimePoint now, std::int64_t store_time, bool was_used);

  // Whether the next read or write should lock a range. `has_ranges`: this mount holds some
  // already.
  bool wants_ranges(TimePoint now, bool has_ranges, bool is_write = false) const {
    return now >= paused_until_ &&
           (has_ranges || now < contended_until_ || (is_write && now < first_sign_until_));
  }

 private:
  std::optional<TimePoint> revoked_grant_;  // when the last revoked grant was made
  TimePoint contended_until_ = TimePoint::min(), first_sign_until_ = TimePoint::min();
  TimePoint counted_until_ = TimePoint::min();  // the end of the second in which `cost_` arose
  std::uint32_t cost_ = 0;
  TimePoint paused_until_ = TimePoint::min();
  Duration pause_{};  // the length of the last pause
};

}  // namespace plumeria::fs
