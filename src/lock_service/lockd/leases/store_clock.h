// The store's time, from which mounts take their time stamps (docs/design/leases.md, "Time"). It is
// the coordinator's wall clock, unless that of a former coordinator was a little ahead. Then it
// goes on from there, slightly slower than real time, until the wall clock has caught up.
//
// Ownership  Borrows the clock.
#pragma once

#include <cstdint>

#include "runtime/base/number.h"
#include "runtime/base/world.h"
#include "schema/lock/lease_clock.h"

namespace plumeria::lockd {

class StoreClock {
 public:
  explicit StoreClock(const Clock& clock) : clock_(clock) {}

  WallTime now() const {
    const std::int64_t elapsed = (clock_.now() - inherited_at_).count();
    const WallTime continued{raw(inherited_) + elapsed - elapsed / slowdown}, wall = clock_.wall();
    return is_a_little_ahead(continued, wall) ? continued : wall;
  }

  // Notes that the store's time has reached `time` under a former coordinator. Ignores a time that
  // is not after now(), or is ahead of the wall clock by lock::clock_difference_max or more.
  void inherit(WallTime time) {
    if (time <= now() || !is_a_little_ahead(time, clock_.wall())) return;
    inherited_ = time;
    inherited_at_ = clock_.now();
  }

 private:
  // An inherited time runs slow by one part in this many, which is about as much as clocks drift.
  // Mounts follow only at their renewals, so they would disagree if it were more.
  static constexpr std::int64_t slowdown = 10'000;

  static bool is_a_little_ahead(WallTime time, WallTime wall) {
    return time > wall && raw(time) < raw(wall) + lock::clock_difference_max.count();
  }

  const Clock& clock_;
  WallTime inherited_{};
  TimePoint inherited_at_ = clock_.now();
};

}  // namespace plumeria::lockd
