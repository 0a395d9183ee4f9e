// Ranges of the bytes of a file, and the pages that hold them.
#pragma once

#include <cstdint>
#include <vector>

namespace plumeria::fuse {

// The bytes [begin, end). The default is the whole file.
struct Range {
  static constexpr std::uint64_t no_end = ~0ull;
  std::uint64_t begin = 0;
  std::uint64_t end = no_end;

  static Range of(std::uint64_t offset, std::uint64_t length) {
    return {offset, offset > no_end - length ? no_end : offset + length};
  }
  bool empty() const { return begin >= end; }
  bool overlaps(Range other) const {
    return !empty() && !other.empty() && begin < other.end && other.begin < end;
  }
  bool operator==(const Range&) const = default;
};

// Both return bytes, on page boundaries. pages_touched() rounds the range outwards, and
// pages_covered() rounds it inwards, which can leave it empty.
Range pages_touched(Range range);
Range pages_covered(Range range);

// A set of bytes, kept as a few disjoint ranges in ascending order. If add() would make them more
// than `limit`, they are merged into one that spans them all. So the set may contain more bytes
// than were added, but never fewer.
class RangeSet {
 public:
  static constexpr std::size_t limit = 32;

  void add(Range range);
  void remove(Range range);
  void clear() { ranges_.clear(); }
  bool empty() const { return ranges_.empty(); }
  bool overlaps(Range range) const;
  const std::vector<Range>& ranges() const { return ranges_; }

 private:
  std::vector<Range> ranges_;
};

}  // namespace plumeria::fuse
