// A file as its inode and its uncommitted changes describe it together: its size, its attributes,
// and where its bytes are (docs/reference/format.md, "File data").
//
// Ownership  Borrows the block and the File, and follows the changes of both.
#pragma once

#include <cstdint>

#include "file_system/fs/data/file/file.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::fs {

// These round an offset to a multiple of format::block_size.
inline std::uint64_t page_down(std::uint64_t offset) {
  return offset / format::block_size * format::block_size;
}
inline std::uint64_t page_up(std::uint64_t offset) {
  return page_down(offset + format::block_size - 1);
}
inline InodeNumber number_of(ByteView inode) { return InodeNumber{InodeView(inode).number()}; }

class FileView {
 public:
  FileView(ByteView inode_block, const File& file) : inode_(inode_block), file_(file) {}

  std::uint64_t size() const { return changes_.size.value_or(inode_.size()); }
  // What the next mtime must exceed.
  std::int64_t mtime_floor() const { return changes_.mtime.value_or(inode_.mtime_floor()); }
  Attributes attributes() const;
  // How many sets of changes the file has lost. Requires: the whole lock is held.
  std::uint32_t lost_changes() const {
    return inode_.refusals() - (file_.is_marked() && inode_.refusals() > 0 ? 1 : 0);
  }

  // Whether the file has bytes in the inode's own block.
  bool is_inline() const { return inode_.inline_length() > 0 && !changes_.left_inline; }
  bool fits_inline() const;  // whether the next commit keeps all of the file in its inode
  // The number of the file's data segment, which may not be logged yet, or 0 if it has none.
  std::uint64_t segment() const {
    return inode_.data_segment() != 0 ? inode_.data_segment() : changes_.segment;
  }
  // The number of the small block that holds the byte at `offset`, or 0 if there is none.
  std::uint64_t small(std::uint64_t offset) const {
    return offset < format::small_limit ? inode_.small(offset / format::block_size) : 0;
  }
  // Returns the address of the byte at `offset` on the disk. Segment 0 means that it has none. Cuts
  // `length` down to the bytes that follow it there without a gap. Inline and dirty data are not
  // considered.
  disk::Address find(std::uint64_t offset, std::uint64_t& length) const;

  // The bytes of whole blocks that hold the data, or will hold them: dirty data count as new
  // blocks, up to the size.
  std::uint64_t space() const;
  bool is_logged_sparse() const;  // whether the inode alone records less space than its size
  bool may_have_holes() const {
    return changes_.has_holes || changes_.space_changed || is_logged_sparse();
  }
  // Whether space() may be too much: in a segment with holes only the disk knows what is new.
  bool is_space_guessed() const;

 private:
  const InodeView inode_;
  const File& file_;
  const UncommittedChanges& changes_ = file_.changes();
};

// The attributes of an inode that has no uncommitted changes.
Attributes logged_attributes(const InodeView& inode);

}  // namespace plumeria::fs
