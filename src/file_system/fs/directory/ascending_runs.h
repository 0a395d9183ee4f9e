// Recognizes programs that change files in the order of their inode numbers, and decides which
// numbers come next (docs/design/namespace.md, "Prefetching for tree walks"). It does no I/O and
// reads no clock.
//
// A mount numbers the files that it creates consecutively, so this is the order of a program that
// removes files as it has made them. fts(3) also sorts large directories by number.
//
// Memory     The runs_max runs that were continued last.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "file_system/fs/operations.h"
#include "runtime/base/time.h"

namespace plumeria::fs {

class AscendingRuns {
 public:
  static constexpr std::size_t runs_max = 8;

  // The inode numbers [begin, end).
  struct Numbers {
    std::uint64_t begin = 0, end = 0;
    friend bool operator==(const Numbers&, const Numbers&) = default;
  };
  // A change has had to request the inode's lock. Returns what to prefetch, which is often nothing.
  Numbers missed(TimePoint now, InodeNumber inode);

 private:
  struct Run {
    std::uint64_t last = 0;  // the number of the last miss
    std::uint64_t end = 0;   // of what was missed or prefetched
    std::size_t misses = 0, window = 0;
    TimePoint missed_at{};
  };

  std::vector<Run> runs_;  // the least recently continued first
};

}  // namespace plumeria::fs
