// Tells a slow network from a broken one, by the kernel's counters for the TCP connections of this
// process. They include those of librados, which says nothing about a request before its answer.
//
// Threads    One at a time.
// Errors     None. Without /proc no transfer is seen.
#pragma once

#include <cstdint>
#include <map>

#include "runtime/base/world.h"

namespace plumeria::os {

class TransferMeter {
 public:
  // Whether one connection has been working off a backlog, or receiving in bulk, during both of
  // the last two intervals between calls. Takes a system call or two for each open descriptor.
  bool is_transferring(TimePoint now);

 private:
  struct Sample {
    std::uint64_t acknowledged = 0, received = 0;  // bytes
    bool is_busy = false;
  };
  std::map<std::uint64_t, Sample> samples_;  // by the socket's cookie
  TimePoint sampled_at_{};
};

}  // namespace plumeria::os
