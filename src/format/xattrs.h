// An inode's extended attributes (docs/format.md, "Extended attributes"): one row of entries, cut
// into the parts of a chain of blocks. These lie in the directories' region, under the inode's
// lock; the inode names the first.
//
//  32  u16 used     bytes of this block's part; the row ends in the first block that is not full
//  34  u48 next     block; 0: none
//  40  the part
//
// Entries ascend by name: u8 length of the name (at least 1), u8 0, u16 length of the value, the
// name with its namespace ("user.x"), the value. With a 1 in place of the 0 the value has 65536
// bytes more.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "base/bytes.h"
#include "base/result.h"
#include "format/block.h"

namespace plumeria::format {

using Xattrs = std::map<std::string, Bytes>;  // by name

// What the inline area of a symbolic link has no room for, the end of its target. No user sees it.
inline const std::string target_end_name = "target";

constexpr std::size_t xattrs_at = 40;
constexpr std::size_t xattr_part_max = block_size - xattrs_at;  // bytes
constexpr std::size_t xattr_value_max = 65536;                  // bytes: Linux's XATTR_SIZE_MAX
// Of one inode. One log record must be able to change them all.
constexpr std::size_t xattr_blocks_max = 32;

// Nothing if the inode has it all.
inline ByteView target_end_of(const Xattrs& xattrs) {
  const auto found = xattrs.find(target_end_name);
  return found == xattrs.end() ? ByteView() : ByteView(found->second);
}

// How many blocks they fill.
std::size_t blocks_for(const Xattrs& xattrs);
// The row of entries. Requires: names of 1 to 255 bytes, values of at most xattr_value_max.
Bytes encode_xattrs(const Xattrs& xattrs);
// Both change a block that format_block() made. Requires: at most xattr_part_max bytes.
void set_xattr_part(MutableByteView block, ByteView part);
void set_next_xattr_block(MutableByteView block, std::uint64_t number);

// What can be said of one block alone. Errc::corrupt names it.
Status check_xattr_block(ByteView block, BlockId id, std::uint64_t inode);

// Decodes a chain, one block after the other, for whoever reads them.
class XattrChain {
 public:
  // `first`: what the inode says; 0 is a chain without blocks.
  XattrChain(std::uint64_t inode, std::uint64_t first) : inode_(inode), next_(first) {}

  // The block to add(); nothing at the end.
  std::optional<BlockId> next() const;
  // Errc::corrupt names the block; the chain is of no use then.
  Status add(ByteView block);
  // Whether no further block can change what xattrs() say of this name.
  bool has_passed(const std::string& name) const;
  Xattrs& xattrs() { return xattrs_; }  // those that are complete

 private:
  const char* take_entries();  // what is wrong, or nullptr

  const std::uint64_t inode_;
  std::uint64_t next_;
  std::size_t blocks_ = 0;
  bool has_ended_ = false;  // the row; blocks may follow
  Bytes rest_;              // the beginning of an entry
  std::string rest_name_;   // its name, if that is complete
  Xattrs xattrs_;
};

}  // namespace plumeria::format
