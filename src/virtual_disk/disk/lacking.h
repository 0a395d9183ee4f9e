// Estimates how much of a range has no disk space yet, without searching for holes.
#pragma once

#include <algorithm>
#include <cstdint>

#include "virtual_disk/disk/disk.h"

namespace plumeria::disk {

// Returns an upper bound, in bytes, on the unallocated part of `range` in a file or segment that is
// `size` bytes long and occupies `allocated` bytes. Allocated space that cannot fit outside the
// range must lie inside it. Requires: the range ends below 2^64.
constexpr std::uint64_t lacking(Extent range, std::uint64_t allocated, std::uint64_t size) {
  const std::uint64_t end = range.offset + range.length;
  const std::uint64_t outside = std::min(range.offset, size) + (size - std::min(size, end));
  return range.length - std::min(range.length, allocated - std::min(allocated, outside));
}

static_assert(lacking({0, 100}, 0, 0) == 100 && lacking({0, 100}, 100, 100) == 0);
static_assert(lacking({0, 150}, 100, 100) == 50 && lacking({50, 100}, 100, 100) == 50);
static_assert(lacking({0, 100}, 100, 1000) == 100 && lacking({200, 100}, 100, 100) == 100);

}  // namespace plumeria::disk
