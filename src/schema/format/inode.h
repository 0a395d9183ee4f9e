// The inode: one block per file, under the lock inode:<number> (docs/reference/format.md, "Inode").
//
//  32  u64 generation          differs each time the number is used again
//  40  u32 mode                type and permission bits as in st_mode; 0: free
//  44  u32 links
//  48  u32 uid      52  u32 gid
//  56  u32 rdev     60  u32 left_out      bytes at the block's end that the store does not keep
//  64  u64 size                bytes
//  72  i64 atime    80  i64 mtime    88  i64 ctime    96  i64 btime      ns since 1970-01-01 UTC
// 104  u64 xattr_block         first directory block with extended attributes; 0: none
// 112  u64 data_segment        0: none
// 120  u64 parent              of a directory: the inode number of ".."
// 128  u64 directory_root      block number; 0: the entries are in the inline area
// 136  u32 directory_levels    0: inline; 1: the root is a leaf
// 140  u32 inline_length       bytes used of the inline area: data of a small file, or a symlink's
//                              target
// 144  u64 directory_entries   without "." and ".."
// 152  u64 segment_bytes       for st_blocks: the disk space of the data segment at the last
//                              commit, or that of a directory's blocks
// 160  u64 small[16]           small block of each of the first 16 pages; 0: none
// 288  u32 more_xattr_blocks   how many blocks of extended attributes follow the first
// 292  u32 refusals            sets of changes that the disk has refused, and that the file lacks
// 296  u16 loss_epoch          counts how often lost changes were cleared from `refusals`
// 298  u16 was_disk_full       1: the last refusal was for lack of space
// 300  u8  is_quota_root       1: the top directory of a tree with a quota
// 301  u8  is_unfinished       1: a directory whose entries may not have its quota id yet
// 302  u8  charges_blocks      1: its blocks of entries and of extended attributes are charged
// 304  u64 quota_id            the account that it is charged to; 0: none
// 312  u32 quota_epoch         counts the changes of a directory's quota id
// 316  u8  expected_flags      of format/expected_data.h
// 317  reserved
// 318  u16 atime_sets          counts how often the atime was set explicitly, and wraps around
// 320  inline area, up to the inode's size; a regular file without inline data has its expected
//      data there
//
// A page (4 KiB) of a regular file is in the inline area if inline_length > 0 or nothing else holds
// data; else in small[page] if that is not 0; else in the data segment at the file's own offset if
// there is one; else it is a hole.
#pragma once

#include <algorithm>
#include <cstdint>

#include "runtime/base/bytes.h"
#include "schema/format/block.h"

namespace plumeria::format {

constexpr std::size_t inline_at = 320;
constexpr std::size_t inline_max = block_size - inline_at;  // 3776 bytes, in the largest inodes
constexpr std::size_t small_count = 16;
constexpr std::uint64_t small_limit =
    small_count * block_size;  // bytes of a file that small blocks can hold

enum class QuotaId : std::uint64_t { none = 0 };

// Which quota an inode counts for, and how. An inode inherits the tag of its directory.
struct QuotaTag {
  QuotaId id{};
  // Whether the inode's blocks of directory entries and of extended attributes count too. False
  // outside trees, and in a tree that is older than its store's upgrade to version 1.2 and that the
  // upgrade has not counted again, as in a snapshot from before it.
  bool charges_blocks = false;
  friend bool operator==(const QuotaTag&, const QuotaTag&) = default;
};

constexpr BlockId inode_block(std::uint64_t number) { return {inode_segment, number}; }

// Reads an inode block in place. Borrows it. Requires: it passed check_inode().
class InodeView {
 public:
  explicit InodeView(ByteView block) : block_(block) {}
  ByteView block() const { return block_; }
  std::uint64_t number() const { return owner_of(block_); }
  std::uint64_t generation() const { return at<std::uint64_t>(32); }
  std::uint32_t mode() const { return at<std::uint32_t>(40); }
  std::uint32_t links() const { return at<std::uint32_t>(44); }
  std::uint32_t uid() const { return at<std::uint32_t>(48); }
  std::uint32_t gid() const { return at<std::uint32_t>(52); }
  std::uint32_t rdev() const { return at<std::uint32_t>(56); }
  std::uint64_t size() const { return at<std::uint64_t>(64); }
  std::int64_t atime() const { return at<std::int64_t>(72); }
  std::int64_t mtime() const { return at<std::int64_t>(80); }
  std::int64_t ctime() const { return at<std::int64_t>(88); }
  std::int64_t btime() const { return at<std::int64_t>(96); }
  std::uint64_t xattr_block() const { return at<std::uint64_t>(104); }
  std::uint32_t more_xattr_blocks() const { return at<std::uint32_t>(288); }
  std::uint32_t refusals() const { return at<std::uint32_t>(292); }
  std::uint16_t loss_epoch() const { return at<std::uint16_t>(296); }
  bool was_disk_full() const { return at<std::uint16_t>(298) != 0; }
  bool is_quota_root() const { return at<std::uint8_t>(300) != 0; }
  bool is_unfinished() const { return at<std::uint8_t>(301) != 0; }
  QuotaId quota_id() const { return at<QuotaId>(304); }
  QuotaTag quota_tag() const {
    return {quota_id(), quota_id() != QuotaId::none && at<std::uint8_t>(302) != 0};
  }
  std::uint32_t quota_epoch() const { return at<std::uint32_t>(312); }
  std::uint16_t atime_sets() const { return at<std::uint16_t>(318); }
  std::uint64_t data_segment() const { return at<std::uint64_t>(112); }
  std::uint64_t parent() const { return at<std::uint64_t>(120); }
  std::uint64_t directory_root() const { return at<std::uint64_t>(128); }
  std::uint32_t directory_levels() const { return at<std::uint32_t>(136); }
  std::uint32_t inline_length() const { return at<std::uint32_t>(140); }
  std::uint64_t directory_entries() const { return at<std::uint64_t>(144); }
  std::uint64_t segment_bytes() const { return at<std::uint64_t>(152); }
  std::uint64_t small(std::size_t page) const { return at<std::uint64_t>(160 + 8 * page); }
  std::uint64_t stored_size() const { return block_size - at<std::uint32_t>(60); }  // bytes
  std::uint64_t inline_capacity() const { return stored_size() - inline_at; }       // bytes
  ByteView inline_area() const { return block_.subspan(inline_at, inline_capacity()); }
  ByteView inline_data() const { return block_.subspan(inline_at, inline_length()); }

  // The mtime of the next change must be above this, whatever the clock says. An mtime that is
  // ahead of the ctime was set explicitly, and does not count.
  std::int64_t mtime_floor() const { return std::min(mtime(), ctime()); }

  bool is_free() const { return mode() == 0; }
  bool is_directory() const { return (mode() & 0170000) == 0040000; }
  bool is_regular() const { return (mode() & 0170000) == 0100000; }
  bool is_symlink() const { return (mode() & 0170000) == 0120000; }
  bool has_small_blocks() const {
    for (std::size_t page = 0; page < small_count; ++page) {
      if (small(page) != 0) return true;
    }
    return false;
  }

 private:
  template <class T>
  T at(std::size_t offset) const {
    return load<T>(block_.data() + offset);
  }
  ByteView block_;
};

// Writes fields of an inode block in place.
class InodeEditor {
 public:
  explicit InodeEditor(MutableByteView block) : block_(block) {}
  void generation(std::uint64_t v) { put(32, v); }
  void mode(std::uint32_t v) { put(40, v); }
  void links(std::uint32_t v) { put(44, v); }
  void uid(std::uint32_t v) { put(48, v); }
  void gid(std::uint32_t v) { put(52, v); }
  void rdev(std::uint32_t v) { put(56, v); }
  void size(std::uint64_t v) { put(64, v); }
  void atime(std::int64_t v) { put(72, v); }
  void mtime(std::int64_t v) { put(80, v); }
  void ctime(std::int64_t v) { put(88, v); }
  void btime(std::int64_t v) { put(96, v); }
  void xattr_block(std::uint64_t v) { put(104, v); }
  void more_xattr_blocks(std::uint32_t v) { put(288, v); }
  void refusals(std::uint32_t v) { put(292, v); }
  void loss_epoch(std::uint16_t v) { put(296, v); }
  void was_disk_full(bool v) { put(298, std::uint16_t{v}); }
  void is_quota_root(bool v) { put(300, std::uint8_t{v}); }
  void is_unfinished(bool v) { put(301, std::uint8_t{v}); }
  void quota_id(QuotaId v) { put(304, v); }
  void quota_tag(QuotaTag v) {
    quota_id(v.id);
    put(302, std::uint8_t{v.charges_blocks});
  }
  void quota_epoch(std::uint32_t v) { put(312, v); }
  void atime_sets(std::uint16_t v) { put(318, v); }
  void data_segment(std::uint64_t v) { put(112, v); }
  void parent(std::uint64_t v) { put(120, v); }
  void directory_root(std::uint64_t v) { put(128, v); }
  void directory_levels(std::uint32_t v) { put(136, v); }
  void inline_length(std::uint32_t v) { put(140, v); }
  void directory_entries(std::uint64_t v) { put(144, v); }
  void segment_bytes(std::uint64_t v) { put(152, v); }
  void small(std::size_t page, std::uint64_t v) { put(160 + 8 * page, v); }
  void stored_size(std::uint64_t v) { put(60, static_cast<std::uint32_t>(block_size - v)); }
  MutableByteView inline_area() {
    return block_.subspan(inline_at, InodeView(block_).inline_capacity());
  }

 private:
  template <class T>
  void put(std::size_t offset, T value) {
    store(block_.data() + offset, value);
  }
  MutableByteView block_;
};

// Checks a block as inode `number`, and returns Errc::corrupt with what is wrong. A block of zeros
// (a free inode that was never used) is refused like a block of another type. Requires: it passed
// verify().
Status check_inode(ByteView block, std::uint64_t number);
// As check_inode(), and also refuses an unknown file type and an inode number that is never used.
Status check_inode_strictly(ByteView block, std::uint64_t number);

}  // namespace plumeria::format
