// Finds out that the kernel has taken a request back before we read it, as it does when the caller
// is killed (request_wait_answer() in fs/fuse/dev.c of Linux). No message tells of that, but
// requests are numbered 2, 4, 6, … in the order in which they are queued; a FORGET only when it is
// read, so ahead of those that wait; an INTERRUPT not at all.
//
// A kernel that numbers otherwise makes gaps appear that are none, which costs time only.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <utility>

#include "fuse/wire.h"

namespace plumeria::fuse {

class RequestNumbers {
 public:
  // For each request, in the order of reading. Whether one is missing that was not before.
  bool shows_gap(std::uint32_t opcode, std::uint64_t unique) {
    if (opcode == FUSE_INTERRUPT) return false;
    if (opcode == FUSE_FORGET || opcode == FUSE_BATCH_FORGET) {
      ahead_.push_back(unique);
      return false;
    }
    ++queued_;
    for (++seen_; !ahead_.empty() && ahead_.front() < unique; ++seen_) ahead_.pop_front();
    last_ = std::max(last_, unique);
    const std::uint64_t missing = last_ / 2 - std::min(seen_, last_ / 2);
    return missing > std::exchange(missing_, missing);
  }
  // How many were read so far, without FORGETs and INTERRUPTs, which overtake the others.
  std::uint64_t queued() const { return queued_; }

 private:
  std::deque<std::uint64_t> ahead_;  // of `last_`
  std::uint64_t last_ = 0, seen_ = 0, missing_ = 0, queued_ = 0;
};

}  // namespace plumeria::fuse
