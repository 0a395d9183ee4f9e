// The table of a directory store's overflow files. They hold the bytes of a segment that lie beyond
// the host's maximum file size, 16 TiB on ext4 (docs/reference/format.md, "Overflow files").
//
// A segment is cut into parts of reach() bytes. Part 0 is the segment's own file. Every other part
// that was written has a *stand-in*: a hidden segment that is written, synced and copied for
// snapshots like any other. The table is a plain value and does no I/O.
#pragma once

#include <cstdint>
#include <map>
#include <string_view>
#include <vector>

#include "runtime/base/bytes.h"
#include "runtime/base/number.h"
#include "runtime/base/result.h"
#include "virtual_disk/disk/disk.h"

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
    disk::Address place;  // where they are stored: in the segment itself, or in a stand-in
  };

  explicit OverflowFiles(std::uint64_t reach = disk::segment_limit) : reach_(reach) {}
  static Result<OverflowFiles> decode(ByteView bytes);  // Errc::corrupt
  Bytes encode() const;

  std::uint64_t reach() const { return reach_; }
  // Returns the runs between `from` and `end` that lie in stand-ins, in ascending order.
  std::vector<Run> overflow_runs(disk::Address from, std::uint64_t end = disk::segment_limit) const;
  // Like overflow_runs(), preceded by the run that lies in the segment's own file.
  std::vector<Run> runs(disk::Address from, std::uint64_t end) const;
  // Whether every byte between `from` and `end` has a file assigned.
  bool covers(disk::Address from, std::uint64_t end) const;
  bool has(disk::Segment segment) const { return parts_.contains(segment); }
  // Turns a list of segments that have files into the segments that callers see: it drops
  // stand-ins, and adds the segments that they stand in for. Returns up to `limit` of them, in
  // ascending order, from `first` on.
  std::vector<disk::Segment> visible(std::vector<disk::Segment> with_files, disk::Segment first,
                                     std::size_t limit) const;

  // Assigns stand-ins to the bytes between `from` and `end` that lack one.
  // Requires: from.offset < end <= disk::segment_limit.
  void add(disk::Address from, std::uint64_t end);
  // Removes the parts that begin at or after `from`.
  void remove_from(disk::Address from);

 private:
  std::uint64_t reach_;                                                    // bytes
  std::uint64_t next_ = first_stand_in;                                    // None is used twice.
  std::map<disk::Segment, std::map<std::uint64_t, disk::Segment>> parts_;  // by their first bytes
};

}  // namespace plumeria::stores
