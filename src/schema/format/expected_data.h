// What the inode of a regular file knows to be on the disk, so that a reader can tell lost data
// from a hole (docs/reference/format.md, "Expected data"). A value.
//
// The disk reads as zeros where it has nothing. Two kinds of evidence show that this is a loss:
//
//   Ranges     of the data segment that lie within their host file or object. Their bytes may be
//              zeros, and the host may have holes for them; only its length counts. Each range
//              begins at a multiple of expected_unit, because a host file or object that has one
//              byte also reaches over the earlier bytes of that unit.
//   Sentinels  one byte of each small block that is not zero. All files share the region of small
//              blocks, so its length proves nothing.
//
// Invariant  Evidence is logged only when the data are durable, and is withdrawn durably before the
//            disk can contradict it. So it may be incomplete, but is never false.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <vector>

#include "schema/format/inode.h"

namespace plumeria::format {

constexpr std::uint64_t expected_unit = 4u << 20;  // bytes; the size of an object on a pool
constexpr std::size_t expected_ranges_max = 10;

constexpr std::uint64_t unit_start(std::uint64_t offset) {
  return offset / expected_unit * expected_unit;
}

class ExpectedData {
 public:
  struct Range {
    std::uint64_t begin = 0, end = 0;  // bytes of the file
    friend bool operator==(const Range&, const Range&) = default;
  };

  // Leaves out what does not fit the inode's size and places, which a repair may have changed.
  static ExpectedData of(const InodeView& inode);
  // Requires: the inode is a regular file. One with inline data keeps nothing.
  void store(MutableByteView inode) const;

  bool empty() const { return *this == ExpectedData(); }
  // Adds what `other` knows of the first `size` bytes. Sentinels that are here already stay.
  void add(const ExpectedData& other, std::uint64_t size);
  // Withdraws all from `size` on, for a truncation.
  void cut(std::uint64_t size);
  // Whether something has been left out that a look at the disk would find.
  bool is_incomplete() const { return is_incomplete_; }
  void set_incomplete(bool is_incomplete) { is_incomplete_ = is_incomplete; }

  // ---- Ranges ----
  const std::vector<Range>& ranges() const { return ranges_; }  // ascending, and not touching
  // Whether the byte at `offset` is expected. Cuts `length` to the bytes for which the same holds.
  bool find(std::uint64_t offset, std::uint64_t& length) const;
  bool covers(std::uint64_t begin, std::uint64_t end) const;
  // Where the expected bytes within [begin, end) end; `begin` if there are none.
  std::uint64_t end_within(std::uint64_t begin, std::uint64_t end) const;
  // The segment has [begin, end). With too many ranges, the shortest one is left out.
  void add_range(std::uint64_t begin, std::uint64_t end);
  // Withdraws what a discard of [begin, end) can take away. That is nothing if the hole ends before
  // the expected bytes of its unit do, because the object then keeps its length.
  void punch(std::uint64_t begin, std::uint64_t end);

  // ---- Sentinels. Their offsets are those of the file, and `page` is below small_count. ----
  std::optional<std::uint64_t> sentinel(std::size_t page) const;
  // The disk gets `bytes` at `offset`, which lie within one small page. Their last byte that is not
  // zero becomes the page's sentinel, unless they leave one that is there intact.
  void choose_sentinel(std::uint64_t offset, ByteView bytes);
  // Withdraws the sentinels in [begin, end), or those that a write of `bytes` would make zero.
  void erase_sentinels(std::uint64_t begin, std::uint64_t end);
  void erase_sentinels(std::uint64_t offset, ByteView bytes);
  // Returns the offset of the first page that `bytes`, which were read at `offset`, show to be
  // lost. Zeros of a page whose sentinel was not read count as lost too, so read whole pages.
  std::optional<std::uint64_t> find_lost_page(std::uint64_t offset, ByteView bytes) const;

  friend bool operator==(const ExpectedData&, const ExpectedData&) = default;

 private:
  std::vector<Range> ranges_;
  std::array<std::uint16_t, small_count> sentinels_{};  // offset in the page plus 1; 0: none
  bool is_incomplete_ = false;
};

}  // namespace plumeria::format
