#include "schema/format/inode.h"

#include <algorithm>

#include "schema/format/alloc_group.h"
#include "schema/format/directory.h"
#include "schema/format/geometry.h"

namespace plumeria::format {
namespace {

std::unexpected<Error> damaged(std::uint64_t number, const char* what) {
  return fail(Errc::corrupt, absl::StrCat("inode ", number, " (", what, ")"));
}

}  // namespace

Status check_inode(ByteView block, std::uint64_t number) {
  if (type_of(block) != BlockType::inode) {
    return damaged(number, absl::StrCat("is a ", type_name(type_of(block))).c_str());
  }
  const InodeView inode(block);
  if (inode.number() != number) return damaged(number, "carries another number");
  if (!is_inode_size(inode.stored_size())) return damaged(number, "impossible inode size");
  if (inode.is_free()) return {};
  if (inode.inline_length() > inode.inline_capacity())
    return damaged(number, "inline length too large");
  if (inode.size() > (1ull << 63) - 1) return damaged(number, "size too large");
  if (inode.is_symlink() &&
      inode.inline_length() != std::min(inode.size(), inode.inline_capacity())) {
    return damaged(number, "symlink without its target");
  }
  const std::uint64_t segment = inode.data_segment();
  if (segment != 0 && !is_data_segment(segment)) return damaged(number, "impossible data segment");
  if (inode.is_directory()) {
    if ((inode.directory_levels() == 0) != (inode.directory_root() == 0) ||
        inode.directory_levels() > directory_levels_max) {
      return damaged(number, "impossible directory index");
    }
    if (inode.directory_levels() == 0) {
      Status entries = check_entries(inode.inline_area());
      if (!entries) return damaged(number, entries.error().what.c_str());
    }
  }
  return {};
}

Status check_inode_strictly(ByteView block, std::uint64_t number) {
  TRY_STATUS(check_inode(block, number));
  const std::uint32_t mode = InodeView(block).mode();
  if (mode != 0 && number == 0) return damaged(number, "in use");
  switch (mode & ~07777u) {
    case 0010000:  // FIFO
    case 0020000:  // character device
    case 0040000:  // directory
    case 0060000:  // block device
    case 0100000:  // regular file
    case 0120000:  // symbolic link
    case 0140000:  // socket
      return {};
    default:
      if (mode == 0) return {};
      return damaged(number, "impossible type");
  }
}

}  // namespace plumeria::format
