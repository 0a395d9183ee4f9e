// Decides whether an idle executor spins, polling for work, before it goes to sleep.
//
// Waking a sleeping CPU takes 20 to 50 us, several times as long as most FUSE requests. A process
// on another CPU that makes one call after another comes back sooner than that. With spinning, one
// such process in a virtual machine created 6,500 files a second instead of 2,700. On the same CPU
// nothing changed (19,000).
//
// Spinning is wasted if the caller shares this CPU and waits for it, or pauses between calls. So
// when fewer than half of eight spins find work, the policy rests. Rests start short, because the
// caller may only have lost its CPU for a moment. They double up to 100 times the time spent
// spinning: that limits the waste to 1 % of a CPU, and a program that starts making calls does not
// notice the delay.
#pragma once

#include <algorithm>
#include <cstdint>

#include "runtime/base/time.h"

namespace plumeria::os {

class SpinPolicy {
 public:
  // Whether to spin now that there is nothing to do.
  bool wants(TimePoint now) const { return now >= rests_until_; }
  // Records a spin from `start` to `end`, and whether it found work.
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
  int rest_ = 0;  // as a multiple of the time spent spinning
  TimePoint rests_until_{};
};

}  // namespace plumeria::os
