// Directories: entry lists, and the index of large ones (docs/reference/format.md, "Directory").
//
// An entry's cookie orders it: 60 bits of the name's hash (seeded per store), then 3 bits that tell
// names of equal hash apart. Entries of equal hash are always in one leaf. Cookies are what readdir
// hands out, so they never change while the entry exists. "." and ".." are not stored; their
// cookies are 1 and 2, which no name has.
//
// An entry list fills its area with entries. Free bytes belong to the entry before them.
//
//    0  u64 cookie
//    8  u64 inode         0: the entry is free
//   16  u16 length        a multiple of 4; the lengths add up to the area's size
//   18  u8  name length
//   19  u8  type          S_IFMT >> 12
//   20  name
//
// An area of zeros is an empty list. A small directory keeps its list in the inode's inline area. A
// larger one is a B+ tree of directory blocks under the directory's lock:
//
//   BlockType::directory_leaf    BlockType::directory_inner
//   32  u64 low cookie           32  u64 low cookie
//   40  u64 0                    40  u32 level (1: the children are leaves)
//   48  entry list               44  u32 count
//                                48  {u64 low cookie, u64 block} for each child
//
// The header's owner is the directory's inode number. The last 3 bits of a low cookie are zero, and
// the blocks on the leftmost path have low cookie 0.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "runtime/base/bytes.h"
#include "schema/format/block.h"

namespace plumeria::format {

constexpr std::size_t directory_area_at = 48;
constexpr std::size_t inner_fanout = (block_size - directory_area_at) / 16;  // 253
constexpr std::uint32_t directory_levels_max = 12;
constexpr std::uint64_t cookie_dot = 1, cookie_dotdot = 2;
constexpr std::uint64_t cookie_collisions = 8;  // names of one hash in one directory

constexpr BlockId directory_block(std::uint64_t number) { return {directory_segment, number}; }

// The lowest cookie that `name` can have; its cookie is below this + cookie_collisions.
std::uint64_t cookie_base(std::string_view name, std::uint64_t hash_seed);

struct EntryView {
  std::uint64_t cookie = 0;
  std::uint64_t inode = 0;
  std::uint8_t type = 0;  // S_IFMT >> 12
  std::string_view name;  // borrows the area
};

// The functions from here to is_empty_list() work on the entry list in `area`, and require that it
// has passed check_entries(). `base` is the cookie_base() of the name.
std::optional<EntryView> find_entry(ByteView area, std::uint64_t base, std::string_view name);
// The lowest cookie at or above `base` that no entry of this hash has; nothing if all are taken.
std::optional<std::uint64_t> free_cookie(ByteView area, std::uint64_t base);
// Returns false, and changes nothing, if the entry does not fit.
bool insert_entry(MutableByteView area, const EntryView& entry);
// Moves the entries together, and zeroes the free bytes, in which removed names remain.
void compact_entries(MutableByteView area);
// Requires: an entry with this cookie exists.
void remove_entry(MutableByteView area, std::uint64_t cookie);
// Makes the entry name another inode. Requires: an entry with this cookie exists.
void change_entry(MutableByteView area, std::uint64_t cookie, std::uint64_t inode,
                  std::uint8_t type);
std::vector<EntryView> sorted_entries(ByteView area);  // by cookie
bool is_empty_list(ByteView area);
// Errc::corrupt saying what is wrong (not where).
Status check_entries(ByteView area);

// Leaves and inner blocks.
inline std::uint64_t low_cookie(ByteView block) { return load<std::uint64_t>(block.data() + 32); }
inline ByteView leaf_area(ByteView block) { return block.subspan(directory_area_at); }
inline MutableByteView leaf_area(MutableByteView block) { return block.subspan(directory_area_at); }
void format_leaf(MutableByteView block, std::uint64_t directory, std::uint64_t version,
                 std::uint64_t low);

struct Child {
  std::uint64_t low = 0;    // the lowest cookie of the child's range
  std::uint64_t block = 0;  // its number among the directory blocks
};
void format_inner(MutableByteView block, std::uint64_t directory, std::uint64_t version,
                  std::uint64_t low, std::uint32_t level);
inline std::uint32_t inner_level(ByteView block) { return load<std::uint32_t>(block.data() + 40); }
inline std::uint32_t inner_size(ByteView block) { return load<std::uint32_t>(block.data() + 44); }
Child inner_child(ByteView block, std::size_t index);
// Returns the index of the child whose range holds `cookie`.
std::size_t inner_find(ByteView block, std::uint64_t cookie);
// Requires: inner_size() < inner_fanout.
void inner_insert(MutableByteView block, std::size_t index, Child child);
void inner_remove(MutableByteView block, std::size_t index);
// Moves the children from `index` on to the empty inner block `to`.
void inner_split(MutableByteView from, MutableByteView to, std::size_t index);

// Checks a block as part of the index of `directory`. Requires: it passed verify().
Status check_directory_block(ByteView block, BlockId id, std::uint64_t directory);
// Checks only that the block belongs to `directory`.
Status check_directory_owner(ByteView block, BlockId id, std::uint64_t directory);

}  // namespace plumeria::format
