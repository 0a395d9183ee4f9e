// Whether to look for work a little longer before going to sleep. To be woken on a sleeping
// CPU costs 20 to 50 us, several times as much as most requests of the kernel; who makes one
// call after the other, on another CPU, comes back sooner. Where nobody does (the caller
// shares our CPU and waits for it, or thinks for longer), looking is given up, and tried
// again so soon that a program that begins to make calls does not feel it, and so seldom that it
// takes a hundredth of a CPU. The first rests are short: the caller may only have lost his
// CPU for a moment.
#pragma once

#include <algorithm>
#include <cstdint>

#include "base/time.h"

namespace plumeria::os {

class SpinPolicy {
 public:
  // There is nothing to do: whether to go on looking for a while.
  bool wants(TimePoint now) const { return now >= rests_until_; }
  // That was done from `start` to `end`; `found`: with success.
  void spun(TimePoint start, TimePoint end, bool found) {
    hits_ += found ? 1 : 0;
    spent_ += end - start;
    if (++tries_ < window) return;
    rest_ = 2 * hits_ < tries_ ? std::clamp(2 * rest_, 2, 100) : 0;
    rests_until_ = end + rest_ * spent_;
    tries_ = hits_ = 0;
    spent_ = {};
  }

 private:
  static constexpr std::uint32_t window = 8;

  std::uint32_t tries_ = 0, hits_ = 0;
  Duration spent_{};
  int rest_ = 0;  // in times what was spent
  TimePoint rests_until_{};
};

}  // namespace plumeria::os
