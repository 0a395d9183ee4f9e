// An inode's extended attributes (docs/reference/format.md, "Extended attributes"): one sorted
// sequence of entries, the *row*, cut into parts that a chain of blocks holds. The blocks lie in
// the region of directory blocks, under the inode's lock. The inode names the first.
//
//  32  u16 used     bytes of this block's part; the row ends in the first block that is not full
//  34  u48 next     block; 0: none
//  40  the part
//
// Entries ascend by name. Each has the u8 length of the name (at least 1), a u8 with bit 16 of the
// value's length, a u16 with its lower bits, the name with its namespace ("user.x"), and the value.
//
// Attributes are not kept inline because few files have any, and they would displace the data of
// small files. Nearly all files that have some need one block. A change rewrites the row from its
// position on, up to 126 KiB in one log record; long rows are too rare to be worth a tree. The
// names that the kernel asks for all the time ("security.", "system.") sort before "trusted." and
// "user.", so their lookup nearly always ends in the first block.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "runtime/base/bytes.h"
#include "runtime/base/result.h"
#include "schema/format/block.h"

namespace plumeria::format {

using Xattrs = std::map<std::string, Bytes>;  // by name

// The attribute that holds the end of a symlink's target if the inline area is too short. Users
// never see it.
inline const std::string target_end_name = "target";

constexpr std::size_t xattrs_at = 40;
constexpr std::size_t xattr_part_max = block_size - xattrs_at;  // bytes
constexpr std::size_t xattr_value_max = 65536;                  // bytes: Linux's XATTR_SIZE_MAX
// The limit for one inode. One log record must be able to change all of its blocks.
constexpr std::size_t xattr_blocks_max = 32;

// The end of a symlink's target; empty if the inode holds all of it.
inline ByteView target_end_of(const Xattrs& xattrs) {
  const auto found = xattrs.find(target_end_name);
  return found == xattrs.end() ? ByteView() : ByteView(found->second);
}

// How many blocks the attributes fill.
std::size_t blocks_for(const Xattrs& xattrs);
// The row of entries. Requires: names of 1 to 255 bytes, values of at most xattr_value_max.
Bytes encode_xattrs(const Xattrs& xattrs);
// These two set the part and the field `next` of a block that format_block() made. Requires: `part`
// has at most xattr_part_max bytes.
void set_xattr_part(MutableByteView block, ByteView part);
void set_next_xattr_block(MutableByteView block, std::uint64_t number);

// Checks what can be checked without the rest of the chain. Errc::corrupt names the block.
Status check_xattr_block(ByteView block, BlockId id, std::uint64_t inode);

// Decodes a chain block by block, as the caller reads them.
class XattrChain {
 public:
  // `first` is the block that the inode names; 0 is a chain without blocks.
  XattrChain(std::uint64_t inode, std::uint64_t first) : inode_(inode), next_(first) {}

  // The block that the caller is to read and pass to add(); nothing at the end of the chain.
  std::optional<BlockId> next() const;
  // Errc::corrupt names the block; the chain is of no use then.
  Status add(ByteView block);
  // Whether no further block can change what xattrs() says about this name.
  bool has_passed(const std::string& name) const;
  bool has_ended() const { return has_ended_; }  // The contents of further blocks do not count.
  Xattrs& xattrs() { return xattrs_; }           // the attributes that were read completely so far

 private:
  const char* take_entries();  // what is wrong, or nullptr

  const std::uint64_t inode_;
  std::uint64_t next_;
  std::size_t blocks_ = 0;
  bool has_ended_ = false;  // the row has ended; more blocks may follow
  Bytes rest_;              // the beginning of an entry
  std::string rest_name_;   // its name, if that is complete
  Xattrs xattrs_;
};

}  // namespace plumeria::format
