// The header that every 4 KiB metadata block begins with, and its checks.
//
//   0  u32 magic      "PLMB"
//   4  u16 type       BlockType
//   6  u16 flags      0
//   8  u64 version    grows with every logged change, never falls
//  16  u64 checksum   XXH3 of the rest of the block, seeded with the block's address; valid only
//                     on disk, not while the block is changed in memory
//  24  u64 owner      number of the one lock that covers it, such as that of an inode or a slot
//
// A block of all zeros was never written, or was discarded. It has version 0 and may belong to any
// lock.
#pragma once

#include <absl/strings/str_cat.h>

#include <compare>
#include <cstdint>
#include <string>

#include "runtime/base/bytes.h"
#include "runtime/base/result.h"
#include "schema/format/layout.h"

namespace plumeria::format {

enum class BlockType : std::uint16_t {
  none = 0,
  superblock = 1,
  alloc_group = 2,
  inode = 3,
  directory_leaf = 4,
  directory_inner = 5,
  orphan_list = 6,
  log_header = 7,
  xattrs = 8,
  account = 9,
  ledger = 10,
};
const char* type_name(BlockType type);

constexpr std::uint32_t block_magic = 0x424d4c50;  // "PLMB"
constexpr std::size_t block_header_size = 32;

// Names a metadata block: a region and the block's number in it.
struct BlockId {
  std::uint64_t segment = 0;
  std::uint64_t number = 0;

  // Bytes, within the segment. For inodes see format/geometry.h.
  std::uint64_t offset() const { return number * block_size; }
  friend auto operator<=>(const BlockId&, const BlockId&) = default;
  template <typename H>
  friend H AbslHashValue(H h, const BlockId& b) {
    return H::combine(std::move(h), b.segment, b.number);
  }
};
std::string to_string(BlockId id);  // "inode 17", "allocation group 3", …

// Access to the header of a block of exactly block_size bytes.
inline BlockType type_of(ByteView block) { return load<BlockType>(block.data() + 4); }
inline std::uint64_t version_of(ByteView block) { return load<std::uint64_t>(block.data() + 8); }
inline std::uint64_t owner_of(ByteView block) { return load<std::uint64_t>(block.data() + 24); }
inline void set_version(MutableByteView block, std::uint64_t version) {
  store(block.data() + 8, version);
}
inline void clear_checksum(MutableByteView block) { store(block.data() + 16, std::uint64_t{0}); }

// Zeroes the block and writes its header.
void format_block(MutableByteView block, BlockType type, std::uint64_t owner,
                  std::uint64_t version);
// Sets the checksum. This is the last step before the block is written to the disk.
void seal(MutableByteView block, BlockId id);
// Checks a block that was read. Unless it is intact or all zeros, returns Errc::corrupt with the
// block's name and what is wrong.
Status verify(ByteView block, BlockId id);

}  // namespace plumeria::format
