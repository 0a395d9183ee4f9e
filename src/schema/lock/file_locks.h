// flock and fcntl locks as values, and the range arithmetic on one owner's locks on one file
// (docs/design/application-locks.md, "File locks").
//
// Invariant   A list of held locks belongs to one owner and one file. Its ranges are disjoint and
//             sorted by start.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "schema/lock/name.h"

namespace plumeria::lock {

// A flock or fcntl lock on a range of bytes, with its owner.
struct FileLock {
  std::uint64_t inode = 0;
  bool is_flock = false;      // flock(2) and fcntl(2) locks do not see each other
  std::uint64_t owner = 0;    // unique within its client
  std::uint64_t start = 0;    // bytes
  std::uint64_t end = ~0ull;  // last byte, inclusive
  Mode mode = Mode::none;     // none: unlock
  std::uint32_t pid = 0;      // for F_GETLK

  void fields(auto& wire) {
    wire(inode, is_flock, owner, start, end, mode, pid);
    wire.require(start <= end);
  }
  friend bool operator==(const FileLock&, const FileLock&) = default;
};

inline bool overlap(const FileLock& a, const FileLock& b) {
  return a.start <= b.end && b.start <= a.end;
}

// The locks in `held` that overlap the range of `lock`.
std::span<const FileLock> overlapping(const std::vector<FileLock>& held, const FileLock& lock);

// Replaces what `held` has in the range of `lock` with `lock`, or with nothing if its mode is none.
// Splits locks that extend beyond the range, and merges neighbours of the same mode.
void apply(std::vector<FileLock>& held, const FileLock& lock);

}  // namespace plumeria::lock
