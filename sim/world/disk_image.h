// What a simulated disk holds at one moment: sparse segments of blocks. A value; copies share a
// block until one of them changes it, so snapshots and trial power cuts are cheap.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "virtual_disk/disk/disk.h"

namespace plumeria::sim {

using disk::Address;
using disk::Segment;

// The end of a range that may reach to the end of its segment.
inline std::uint64_t end_of_range(std::uint64_t offset, std::uint64_t length) {
  return length > ~0ull - offset ? ~0ull : offset + length;
}

class DiskImage {
 public:
  static constexpr std::uint64_t block_size = 4096;  // bytes

  Bytes read(Address from, std::uint64_t length) const;  // Zeros where nothing was written.
  void write(Address to, ByteView data);
  void clear(Address from, std::uint64_t length);        // Whole blocks go, parts become zeros.
  void flip(Address at, std::byte bits = std::byte{1});  // Inverts these bits of one byte.
  // Each segment has a length, like a host file. cut() shortens the segment so that it ends at
  // `end`. The only other thing that lowers the length is clearing the whole segment.
  void cut(Address end);
  std::uint64_t length(Segment segment) const;

  // Marks the block as unreadable until it is written or cleared. read() ignores the mark, so its
  // callers have to ask has_decayed().
  void decay(Address in_block);
  bool has_decayed(Address from, std::uint64_t length) const;  // in any block of these bytes
  // Whether neither image has changed the block since one was copied from the other.
  bool shares_block(const DiskImage& other, Address in_block) const;

  // As those of disk::VirtualDisk.
  std::optional<disk::Extent> next_extent(Segment segment, std::uint64_t from) const;
  std::vector<Segment> list_segments(Segment first, std::size_t limit) const;

  // The blocks from `from` on that the two images do not share, as disk::VirtualDisk lists changes.
  // They include the first block of each segment that only one image has.
  std::vector<disk::SegmentRange> list_changes(const DiskImage& other, Address from,
                                               std::size_t limit) const;

  // Numbers of the blocks that hold any of these bytes, ascending.
  std::vector<std::uint64_t> blocks(Address from, std::uint64_t length) const;
  bool has_block(Segment segment, std::uint64_t number) const;
  std::uint64_t block_count(Segment segment) const;
  std::uint64_t block_count() const;

 private:
  using Block = std::shared_ptr<std::array<std::byte, block_size>>;
  using Blocks = std::map<std::uint64_t, Block>;  // by number

  static std::byte* own(Block& block);
  static const Block& decayed();  // stands for every unreadable block
  const Blocks& blocks_of(Segment segment) const;

  std::map<Segment, Blocks> segments_;  // none is empty
  std::map<Segment, std::uint64_t> lengths_;
};

}  // namespace plumeria::sim
