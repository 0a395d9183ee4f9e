#include "file_system/fs/data/file/file_view.h"

#include <algorithm>

namespace plumeria::fs {
namespace {

using format::block_size;
using format::small_count;

// Pages from `page` on with dirty bytes that the inode has no place for. Whether its segment has,
// only the disk knows.
std::uint64_t new_pages(const InodeView& view, const cache::DirtyData& dirty, std::uint64_t page) {
  std::uint64_t count = 0;
  for (auto run = dirty.runs().begin(); run != dirty.runs().end();) {
    const std::uint64_t end = page_up(run->first + run->second.size());
    for (page = std::max(page, run->first / block_size); page < end / block_size; ++page) {
      if (page >= small_count || view.small(page) == 0) ++count;
    }
    // Of the runs that begin in the same page only the last one can reach further.
    const auto last = std::prev(dirty.runs().lower_bound(end));
    run = last == run ? std::next(run) : last;
  }
  return count;
}

std::uint64_t space_of_small_blocks(const InodeView& inode) {
  std::uint64_t space = 0;
  for (std::size_t page = 0; page < small_count; ++page) {
    if (inode.small(page) != 0) space += block_size;
  }
  return space;
}

std::uint64_t logged_space(const InodeView& inode) {
  if (inode.is_directory()) return inode.stored_size() + inode.segment_bytes();
  if (!inode.is_regular()) return 0;
  return (inode.inline_length() > 0 ? inode.stored_size() : 0) + space_of_small_blocks(inode) +
         (inode.data_segment() != 0 ? inode.segment_bytes() : 0);
}

Attributes attributes_with(const InodeView& inode, std::uint64_t space) {
  if (inode.xattr_block() != 0)
    space += (1 + std::uint64_t{inode.more_xattr_blocks()}) * block_size;
  const bool is_directory = inode.is_directory();
  return {.inode = InodeNumber{inode.number()},
          .generation = inode.generation(),
          .parent = InodeNumber{is_directory ? inode.parent() : 0},
          .mode = inode.mode(),
          .links = inode.links(),
          .uid = inode.uid(),
          .gid = inode.gid(),
          .rdev = inode.rdev(),
          .size = std::max<std::uint64_t>(inode.size(), is_directory ? block_size : 0),
          .blocks = space / 512,
          .atime = WallTime{inode.atime()},
          .mtime = WallTime{inode.mtime()},
          .ctime = WallTime{inode.ctime()},
          .btime = WallTime{inode.btime()},
          .atime_sets = inode.atime_sets()};
}

}  // namespace

Attributes logged_attributes(const InodeView& inode) {
  return attributes_with(inode, logged_space(inode));
}

Attributes FileView::attributes() const {
  Attributes attributes = attributes_with(inode_, space());
  attributes.size = file_.anticipated_size().value_or(changes_.size.value_or(attributes.size));
  attributes.is_lasting = !is_space_guessed();
  if (changes_.mtime) attributes.mtime = WallTime{*changes_.mtime};
  if (changes_.ctime) attributes.ctime = WallTime{*changes_.ctime};
  return attributes;
}

bool FileView::fits_inline() const {
  return size() <= inode_.inline_capacity() && !inode_.has_small_blocks() && segment() == 0 &&
         !changes_.left_inline;
}

disk::Address FileView::find(std::uint64_t offset, std::uint64_t& length) const {
  if (const std::uint64_t number = small(offset)) {
    const std::uint64_t within = offset % block_size;
    std::uint64_t blocks = 1;
    while (small(offset + blocks * block_size) == number + blocks) ++blocks;
    length = std::min(length, blocks * block_size - within);
    return {disk::Segment{format::small_segment}, number * block_size + within};
  }
  std::uint64_t end = offset + length;
  for (std::uint64_t page = offset / block_size + 1; page < small_count && page * block_size < end;
       ++page) {
    if (inode_.small(page) != 0) end = page * block_size;
  }
  length = end - offset;
  return {disk::Segment{segment()}, offset};
}

std::uint64_t FileView::space() const {
  if (!file_.is_dirty() || !inode_.is_regular()) return logged_space(inode_);
  if (fits_inline()) return is_inline() || !changes_.data.empty() ? inode_.stored_size() : 0;
  const std::uint64_t whole = page_up(size());
  std::uint64_t space = (is_inline() ? block_size : 0) + space_of_small_blocks(inode_);
  const std::uint64_t of_segment =
      changes_.space.value_or(inode_.data_segment() != 0 ? inode_.segment_bytes() : 0);
  // What is behind the end is given back by the next commit.
  space += changes_.cut_tail ? std::min(of_segment, whole - std::min(space, whole)) : of_segment;
  if (space >= whole) return space;
  space += new_pages(inode_, changes_.data, is_inline() ? 1 : 0) * block_size;
  // Without a segment they have gone to small blocks, which are counted.
  if (segment() != 0) space += page_up(changes_.early_bytes);
  return std::min(space, whole);
}

bool FileView::is_logged_sparse() const { return logged_space(inode_) < inode_.size(); }

bool FileView::is_space_guessed() const {
  const bool is_changing = !changes_.data.empty() || changes_.early_bytes > 0 || changes_.cut_tail;
  return segment() != 0 && is_changing && may_have_holes();
}

}  // namespace plumeria::fs
