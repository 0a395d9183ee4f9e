// The copy-on-write extents of one segment in one snapshot: which bytes the snapshot has saved
// ("keeps"), and at which offset ("place") in its data file. Does no I/O.
//
// Invariant   Extents do not overlap. Extents that are adjacent both in the segment and in the data
//             file are merged, except for the one that lies beyond the end of the segment's file.
#pragma once

#include <absl/container/btree_map.h>

#include <cstdint>
#include <limits>
#include <optional>
#include <utility>
#include <vector>

namespace plumeria::stores {

constexpr std::uint64_t no_end = std::numeric_limits<std::uint64_t>::max();

struct Range {
  std::uint64_t from = 0, end = 0;  // bytes
  friend bool operator==(const Range&, const Range&) = default;
};

class CowExtents {
 public:
  // The place of bytes that were zeros, and so have no copy in the data file.
  static constexpr std::uint64_t zeros = no_end;
  // The place of bytes that have no copy because the host could not read them.
  static constexpr std::uint64_t unreadable = no_end - 1;
  // The place of a run of segments that had no files (StoredSnapshot::absent).
  static constexpr std::uint64_t absent = no_end - 2;
  static constexpr bool is_in_data_file(std::uint64_t place) { return place < absent; }

  struct Found {
    bool is_kept = false;
    std::uint64_t end = no_end;  // where the extent, or the gap, ends
    std::uint64_t place = 0;     // of the byte asked for; or `zeros`, or `unreadable`
  };
  // Returns the extent that contains the byte at `offset`, or else the gap that does.
  Found find(std::uint64_t offset) const;
  // Returns the parts of [from, end) that no extent covers.
  std::vector<Range> gaps(std::uint64_t from, std::uint64_t end) const;
  // Returns the parts of [from, end) that extents cover. Adjacent ones are joined.
  std::vector<Range> covered(std::uint64_t from, std::uint64_t end) const;
  // Requires: `range` overlaps no extent.
  void insert(Range range, std::uint64_t place);
  // Returns every extent with its place.
  std::vector<std::pair<Range, std::uint64_t>> all() const;
  std::size_t size() const { return ranges_.size(); }

 private:
  struct Kept {
    std::uint64_t end = 0, place = 0;
  };
  absl::btree_map<std::uint64_t, Kept> ranges_;  // by their first byte
};

}  // namespace plumeria::stores
