// Tracks the segments that have changes which no flush has covered yet. Does no I/O.
//
// The owner calls changed() when a change is acknowledged, begin() and segments() when a flush
// starts, and covered() when it has succeeded. A flush in flight covers nothing yet, so a second
// one that starts meanwhile gets the same segments again.
#pragma once

#include <absl/container/btree_map.h>

#include <cstdint>
#include <vector>

#include "virtual_disk/disk/disk.h"

namespace plumeria::disk {

class Unflushed {
 public:
  // Identifies the last change that a flush covers.
  using Mark = std::uint64_t;

  void changed(Segment segment) { segments_[segment] = ++last_; }
  Mark begin() const { return last_; }
  std::vector<Segment> segments() const {  // ascending
    std::vector<Segment> all;
    all.reserve(segments_.size());
    for (const auto& [segment, change] : segments_) all.push_back(segment);
    return all;
  }
  // Records the success of a flush of what segments() returned when begin() returned `mark`.
  void covered(Mark mark) {
    absl::erase_if(segments_, [mark](const auto& entry) { return entry.second <= mark; });
  }

 private:
  absl::btree_map<Segment, Mark> segments_;  // → its last change
  Mark last_ = 0;
};

}  // namespace plumeria::disk
