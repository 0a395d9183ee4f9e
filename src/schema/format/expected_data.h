// The expected data of a regular file: the part of its inode that records which of the file's data
// are known to be on the disk (docs/reference/format.md, "Expected data").
//
// The virtual disk reads as zeros wherever it has nothing. So if the store loses a host file or a
// Ceph object, or the end of one, the lost data look like a hole. The expected data let a reader
// tell the two apart, and fail with EIO instead of returning zeros. There is one kind of evidence
// for each of the two places in which a file can have data:
//
// - Ranges, for the file's data segment. A range says that the host files or objects which hold
//   these bytes are long enough to contain them. It says nothing about the contents: the bytes may
//   be zeros, and the host may keep them as holes. A range always begins at a multiple of
//   expected_unit, because a host file or object that reaches one byte of a unit also reaches all
//   earlier bytes of that unit. The inode has room for expected_ranges_max ranges. Any others are
//   in the file's length table (disk/length_table.h).
// - Sentinels, for the file's small blocks. The small blocks of all files share one segment, and
//   any new file may lengthen it again after a loss, so its length proves nothing. Instead the
//   inode names one byte of each small block that is not zero. If that byte reads as zero, the
//   block has been lost. A block of only zeros has no sentinel.
//
// For example, take a file of 8 MiB of which only the first 6 MiB were written. It has the range
// [0, 6 MiB). If its host file is cut to 5 MiB, a read at 5.5 MiB fails, while a read at 7 MiB
// still returns the zeros of the hole.
//
// ExpectedData is a decoded copy in memory, and does no I/O. fs/data/blocks/expectations.h decides
// when an inode's expected data change, and keeps this invariant:
//
// Invariant  An inode may expect less than a sound disk has, but never more. Evidence is logged
//            only when its data are durable. Before the disk is changed in a way that would
//            contradict the evidence, the evidence is withdrawn, and that withdrawal is made
//            durable.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <vector>

#include "schema/format/inode.h"

namespace plumeria::format {

// The size of a unit in bytes. Each segment is divided into units, and a pool keeps each unit in an
// object of its own.
constexpr std::uint64_t expected_unit = 4u << 20;
constexpr std::size_t expected_ranges_max = 10;
constexpr std::uint64_t length_entry_size = 4;  // bytes of a length table for each unit

constexpr std::uint64_t unit_start(std::uint64_t offset) {
  return offset / expected_unit * expected_unit;
}

// The bytes of a length table that count for a file of `size` bytes.
constexpr std::uint64_t length_table_size(std::uint64_t size) {
  return (size + expected_unit - 1) / expected_unit * length_entry_size;
}

class ExpectedData {
 public:
  struct Range {
    std::uint64_t begin = 0, end = 0;  // bytes of the file
    friend bool operator==(const Range&, const Range&) = default;
  };

  // Decodes the expected data of `inode`. The result is empty unless the inode is a regular file
  // without inline data. Evidence beyond the file's size, or for a small block or segment that the
  // file does not have, is ignored, because a repair may have changed those fields.
  static ExpectedData of(const InodeView& inode);
  // Encodes this value into the inode's block. Requires: the inode is a regular file. Inline data
  // occupy the same bytes of the inode, so an inode that has them is only marked as expecting
  // nothing. Ranges that take_overflow() would return are left out.
  void store(MutableByteView inode) const;

  bool empty() const { return *this == ExpectedData(); }
  // Adds the evidence that `other` has for the first `size` bytes of the file. A page that has a
  // sentinel already keeps it.
  void add(const ExpectedData& other, std::uint64_t size);
  // Withdraws the evidence for all bytes from `size` on, for a truncation to that size.
  void cut(std::uint64_t size);
  // Whether the disk may have data that this value does not record, for example because a range was
  // dropped for lack of room. The file system then looks for them on the disk at a later commit.
  bool is_incomplete() const { return is_incomplete_; }
  void set_incomplete(bool is_incomplete) { is_incomplete_ = is_incomplete; }
  // Whether the file may have a length table. That lasts as long as its data segment.
  bool has_table() const { return has_table_; }
  void set_has_table() { has_table_ = true; }
  // Whether ranges may have been left out for lack of room.
  bool may_have_more() const {
    return has_table_ || (is_incomplete_ && ranges_.size() == expected_ranges_max);
  }

  // ---- Ranges ----
  // The ranges are in ascending order, and neither overlap nor touch.
  const std::vector<Range>& ranges() const { return ranges_; }
  // Returns whether the byte at `offset` lies in a range. Also shortens `length`, if necessary, so
  // that the answer is the same for all bytes of [offset, offset + length).
  bool find(std::uint64_t offset, std::uint64_t& length) const;
  bool covers(std::uint64_t begin, std::uint64_t end) const;
  // Returns the offset after the last byte of [begin, end) that lies in a range, or `begin` if no
  // byte does.
  std::uint64_t end_within(std::uint64_t begin, std::uint64_t end) const;
  // Records that the data segment has the bytes [begin, end). `begin` is rounded down to the start
  // of its unit.
  void add_range(std::uint64_t begin, std::uint64_t end);
  // Removes and returns the ranges for which an inode has no room. If there are any, this value
  // becomes incomplete. It keeps the first range, the last one, and the longest of the others.
  ExpectedData take_overflow();
  // Withdraws the bytes that may no longer be stored after a discard of [begin, end). A discard
  // shortens an object only if it reaches the object's end. So in a unit whose expected bytes go on
  // after `end`, nothing is withdrawn.
  void punch(std::uint64_t begin, std::uint64_t end);

  // ---- Sentinels ----
  //
  // All offsets here count from the start of the file. `page` is the index of a 4 KiB page of the
  // file, and is below small_count.
  std::optional<std::uint64_t> sentinel(std::size_t page) const;
  // Chooses the sentinel of a page into which `bytes` are written at `offset`. If the page has a
  // sentinel that is still not zero after this write, that sentinel stays. Otherwise the last byte
  // of `bytes` that is not zero becomes the sentinel, and if all are zero the page has none.
  // Requires: the bytes lie within one page.
  void choose_sentinel(std::uint64_t offset, ByteView bytes);
  // The first overload withdraws the sentinels in [begin, end). The second withdraws the sentinels
  // that a write of `bytes` at `offset` would set to zero.
  void erase_sentinels(std::uint64_t begin, std::uint64_t end);
  void erase_sentinels(std::uint64_t offset, ByteView bytes);
  // Checks `bytes`, which were read from the disk for the file's `offset`, against the sentinels.
  // Returns the offset of the first page that is lost, if any. Callers should read whole pages: if
  // `bytes` have only a part of a page, without its sentinel, and that part is all zeros, the page
  // is reported as lost too.
  std::optional<std::uint64_t> find_lost_page(std::uint64_t offset, ByteView bytes) const;

  friend bool operator==(const ExpectedData&, const ExpectedData&) = default;

 private:
  std::vector<Range> ranges_;
  // For each page, 1 plus the offset of its sentinel within the page, or 0 if it has no sentinel.
  std::array<std::uint16_t, small_count> sentinels_{};
  bool is_incomplete_ = false, has_table_ = false;
};

}  // namespace plumeria::format
