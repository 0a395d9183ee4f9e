// Allocation groups and orphan lists (docs/reference/format.md, "Allocation").
//
// Allocation group p is covered by a lock of its own. It hands out inodes [p·8192, …), directory
// blocks [p·4096, …), small blocks [p·16384, …) and the numbers of data segments. An allocation
// group that was never written is entirely free. Number 0 of each kind is never handed out.
// Each group is one block, which has these fields after its header (format/block.h):
//
//   32  u64 version_floor          highest version of any block that was freed here; a new use
//                                  starts above it, so versions never fall
//   40  u64 next_segment           running number of the next data segment; never reused
//   48  u32 used_inodes
//   52  u32 used_directory_blocks
//   56  u32 used_small_blocks
//   60  u32 0
//   64  bitmaps                    of inodes (1024 bytes), directory blocks (512) and small blocks
//                                  (2048); a set bit means in use
//
// An orphan list is covered by the lock slot:<s>. Its blocks lie in segment orphan_segment(s):
//
//   48  {u64 kind, u64 number} × 253   kind 0 is a free entry
//
// An entry names something to examine: an inode that may have no links left, or a data segment that
// may have no owner. Entries are hints, never proof.
//
// Ownership  Views and editors borrow their block.
// Errors     The check functions return Errc::corrupt.
#pragma once

#include <cstdint>
#include <optional>

#include "runtime/base/bytes.h"
#include "schema/format/block.h"

namespace plumeria::format {

// The kinds of things for which an allocation group has a bitmap.
enum class Unit : std::uint8_t { inode, directory_block, small_block };
constexpr std::size_t unit_kinds = 3;

constexpr std::uint64_t units_per_alloc_group(Unit unit) {
  switch (unit) {
    case Unit::inode:
      return 8192;
    case Unit::directory_block:
      return 4096;
    case Unit::small_block:
      return 16384;
  }
  return 0;
}
// The offset of the bitmap in the group's block, in bytes.
constexpr std::size_t bitmap_at(Unit unit) {
  switch (unit) {
    case Unit::inode:
      return 64;
    case Unit::directory_block:
      return 64 + 1024;
    case Unit::small_block:
      return 64 + 1024 + 512;
  }
  return 0;
}
static_assert(bitmap_at(Unit::small_block) + units_per_alloc_group(Unit::small_block) / 8 <=
              block_size);

constexpr std::uint64_t alloc_group_of(Unit unit, std::uint64_t number) {
  return number / units_per_alloc_group(unit);
}
constexpr std::uint64_t alloc_group_of_segment(std::uint64_t segment) {
  return (segment & ~data_segment_bit) >> 39;
}
constexpr std::uint64_t make_data_segment(std::uint64_t alloc_group, std::uint64_t number) {
  return data_segment_bit | alloc_group << 39 | number;
}
constexpr std::uint64_t segments_per_alloc_group = 1ull << 39;
constexpr std::uint64_t alloc_group_limit = 1ull << 24;
constexpr BlockId alloc_group_block(std::uint64_t number) { return {alloc_group_segment, number}; }
constexpr BlockId small_block(std::uint64_t number) { return {small_segment, number}; }
constexpr BlockId orphan_block(std::uint32_t slot, std::uint64_t index) {
  return {orphan_segment(slot), index};
}

class AllocGroupView {
 public:
  explicit AllocGroupView(ByteView block) : block_(block), number_(owner_of(block)) {}
  // For a block that may never have been written and so does not know its number.
  AllocGroupView(ByteView block, std::uint64_t number) : block_(block), number_(number) {}
  std::uint64_t number() const { return number_; }
  std::uint64_t version_floor() const { return load<std::uint64_t>(block_.data() + 32); }
  std::uint64_t next_segment() const { return load<std::uint64_t>(block_.data() + 40); }
  std::uint32_t used(Unit unit) const {
    return load<std::uint32_t>(block_.data() + 48 + 4 * static_cast<std::size_t>(unit));
  }
  // Requires: the number belongs to this allocation group.
  bool is_used(Unit unit, std::uint64_t number_in_store) const;
  // The first free number of this allocation group at or after `from`; never 0. Both are store-wide
  // numbers.
  std::optional<std::uint64_t> find_free(Unit unit, std::uint64_t from) const;
  // The first used number at or after `from`, which may be 0.
  std::optional<std::uint64_t> find_used(Unit unit, std::uint64_t from) const;

 private:
  std::optional<std::uint64_t> find(Unit unit, std::uint64_t from, bool used) const;

  ByteView block_;
  std::uint64_t number_;
};

class AllocGroupEditor {
 public:
  explicit AllocGroupEditor(MutableByteView block) : block_(block) {}
  // Requires: the bit has the opposite value now.
  void set_used(Unit unit, std::uint64_t number_in_store, bool used);
  // These two raise version_floor() and next_segment() to the given value, and never lower them.
  void raise_floor(std::uint64_t version);
  void raise_next_segment(std::uint64_t next);
  // Returns the full segment number. Requires: next_segment() < segments_per_alloc_group.
  std::uint64_t take_segment();

 private:
  MutableByteView block_;
};

void format_alloc_group(MutableByteView block, std::uint64_t number, std::uint64_t version);
Status check_alloc_group(ByteView block, std::uint64_t number);

constexpr std::size_t orphans_per_block = (block_size - 48) / 16;
enum class OrphanKind : std::uint64_t {
  none = 0,
  inode = 1,    // free it if it has no links and nobody has it open
  segment = 2,  // its file no longer uses it: discard it
  // Given to a file whose inode does not name it yet. It is in use while the slot's owner lives.
  pending_segment = 3,
  // An inode whose data segment may take space beyond the file's size. That space is to be
  // discarded.
  tail = 4,
};
struct Orphan {
  OrphanKind kind = OrphanKind::none;
  std::uint64_t number = 0;
  // Whether `number` is that of a segment. Otherwise it is the number of an inode.
  bool is_segment() const { return kind != OrphanKind::inode && kind != OrphanKind::tail; }
  friend bool operator==(const Orphan&, const Orphan&) = default;
};
// These two read and write one entry of a block of an orphan list. Requires: index <
// orphans_per_block.
Orphan orphan_at(ByteView block, std::size_t index);
void set_orphan(MutableByteView block, std::size_t index, Orphan orphan);
Status check_orphan_list(ByteView block, BlockId id, std::uint32_t slot);

}  // namespace plumeria::format
