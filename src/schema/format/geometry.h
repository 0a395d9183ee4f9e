// How much of the disk a block takes, and where (docs/reference/format.md, "Size of inodes").
//
// In memory, in the log and for its checksum every block has 4 KiB, so transactions, the log and
// checksums know only one size. A store may keep less of each inode (`mkfs --inode-size`): the rest
// is always zero and is not stored. Small inodes therefore save space and writes, but not memory.
// All code that reads or writes a block that may be an inode goes through Geometry.
#pragma once

#include <bit>
#include <cstdint>

#include "runtime/base/bytes.h"
#include "runtime/base/result.h"
#include "schema/format/block.h"

namespace plumeria::format {

constexpr std::uint64_t inode_size_min = 512;  // A write is not torn within so many bytes.

constexpr bool is_inode_size(std::uint64_t bytes) {
  return bytes >= inode_size_min && bytes <= block_size && std::has_single_bit(bytes);
}

struct Geometry {
  std::uint64_t inode_size = block_size;  // bytes

  // Bytes of the disk for each block of that segment.
  std::uint64_t stride(std::uint64_t segment) const {
    return segment == inode_segment ? inode_size : block_size;
  }
  std::uint64_t offset(BlockId id) const { return id.number * stride(id.segment); }

  // Convert consecutive blocks from their stored form to whole blocks, and back. pack() requires
  // that the bytes it leaves out are zero.
  Bytes unpack(std::uint64_t segment, Bytes stored) const;
  Bytes pack(std::uint64_t segment, Bytes blocks) const;
  // Whether pack() can store the block: all bytes that it would leave out are zero.
  bool fits(ByteView block, BlockId id) const;
  // Errc::corrupt for an inode that claims another size than the store's.
  Status check_size(ByteView block, BlockId id) const;
};

}  // namespace plumeria::format
