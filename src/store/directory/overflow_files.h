// Where a directory store keeps what lies beyond the longest file of its host, which on ext4 has 16 TiB
// (docs/format.md, "Overflow files").
//
// A segment is cut into parts of reach() bytes. Part 0 is the segment's own file. Each other part
// that was written has a *stand-in*: a segment that nobody else sees, and that is written, synced
// and kept for snapshots like any other. This is the table of them; a value, without I/O.
#pragma once

#include <cstdint>
#include <map>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/number.h"
#include "base/result.h"
#include "disk/disk.h"

namespace plumeria::stores {

constexpr std::string_view overflow_register = "far-parts";
constexpr std::uint64_t first_stand_in = std::uint64_t{0x7f} << 56;
inline bool is_stand_in(disk::Segment segment) {
  return raw(segment) >> 56 == first_stand_in >> 56;
}

class OverflowFiles {
 public:
  // Bytes of a segment that lie in one file.
  struct Run {
    std::uint64_t offset = 0, length = 0;  // in the segment
    disk::Address place;
  };

  explicit OverflowFiles(std::uint64_t reach = disk::segment_limit) : reach_(reach) {}
  static Result<OverflowFiles> decode(ByteView bytes);  // Errc::corrupt
  Bytes encode() const;

  std::uint64_t reach() const { return reach_; }
  // What has a stand-in of the bytes from `from` up to `end`, ascending.
  std::vector<Run> overflow_runs(disk::Address from, std::uint64_t end = disk::segment_limit) const;
  // The same behind what lies in the segment's own file.
  std::vector<Run> runs(disk::Address from, std::uint64_t end) const;
  // Whether all of these bytes have a place.
  bool covers(disk::Address from, std::uint64_t end) const;
  bool has(disk::Segment segment) const { return parts_.contains(segment); }
  // Of the segments that have files, those that users see, ascending: the first `limit` from
  // `first` on.
  std::vector<disk::Segment> visible(std::vector<disk::Segment> with_files, disk::Segment first,
                                     std::size_t limit) const;

  // Gives all of these bytes a place. Requires: from.offset < end <= disk::segment_limit.
  void add(disk::Address from, std::uint64_t end);
  // Forgets the parts that begin at `from` or behind it.
  void remove_from(disk::Address from);

 private:
  std::uint64_t reach_;                                                    // bytes
  std::uint64_t next_ = first_stand_in;                                    // None is used twice.
  std::map<disk::Segment, std::map<std::uint64_t, disk::Segment>> parts_;  // by their first bytes
};

}  // namespace plumeria::stores
