// Limits the rate of log lines that a peer can cause at will, so that it cannot flood the log. It
// lets `burst` lines through at once, and after that one in each `interval`. The next line that is
// written says how many were left out.
//
// Threads    One at a time. Reads no clock; `now` never goes back.
#pragma once

#include <cstdint>
#include <string>

#include "runtime/base/log/log.h"
#include "runtime/base/time.h"

namespace plumeria {

class LimitedLog {
 public:
  static constexpr int burst = 50;
  static constexpr Duration interval = 60s;

  void line(TimePoint now, Severity severity, std::string text);

 private:
  // Each line moves this on by one interval. Lines are left out while it is a burst ahead.
  TimePoint paid_until_ = TimePoint::min();
  std::uint64_t left_out_ = 0;
};

}  // namespace plumeria
