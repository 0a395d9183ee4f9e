// Steps that the operations on file data have in common (fs/data/blocks/data_writer.h, fs/data/blocks/extents.h).
//
// Every function requires what fs/data/blocks/data_writer.h says of its own.
#pragma once

#include <algorithm>
#include <cstdint>
#include <vector>

#include "fs/alloc/allocator.h"
#include "fs/core.h"
#include "fs/data/blocks/data_writer.h"

namespace plumeria::fs {

constexpr std::uint64_t write_size_max = 1u << 20;  // of one write of data to the disk

inline std::uint64_t page_down(std::uint64_t offset) {
  return offset / format::block_size * format::block_size;
}
inline std::uint64_t page_up(std::uint64_t offset) {
  return page_down(offset + format::block_size - 1);
}

// Where the bytes of a file are, as its block and its state on this mount say together.
class Map {
 public:
  Map(ByteView inode_block, const FileState* file) : view_(inode_block), file_(file) {}

  bool is_inline() const {
    return view_.inline_length() > 0 && (file_ == nullptr || !file_->left_inline);
  }
  std::uint64_t segment() const {
    if (view_.data_segment() != 0) return view_.data_segment();
    return file_ == nullptr ? 0 : file_->segment;
  }
  std::uint64_t small(std::uint64_t offset) const {
    return offset < format::small_limit ? view_.small(offset / format::block_size) : 0;
  }
  // Where the byte at `offset` is; segment 0 is a hole. `length` is cut to what lies there in one
  // run.
  disk::Address find(std::uint64_t offset, std::uint64_t& length) const {
    if (const std::uint64_t number = small(offset)) {
      const std::uint64_t within = offset % format::block_size;
      std::uint64_t blocks = 1;
      while (small(offset + blocks * format::block_size) == number + blocks) ++blocks;
      length = std::min(length, blocks * format::block_size - within);
      return {disk::Segment{format::small_segment}, number * format::block_size + within};
    }
    std::uint64_t end = offset + length;
    for (std::uint64_t page = offset / format::block_size + 1;
         page < format::small_count && page * format::block_size < end; ++page) {
      if (view_.small(page) != 0) end = page * format::block_size;
    }
    length = end - offset;
    return {disk::Segment{segment()}, offset};
  }

 private:
  format::InodeView view_;
  const FileState* file_;
};

// Whether the next commit keeps all of the file in its inode.
bool fits_inline(const format::InodeView& view, const FileState& file);
// To be called before each change that makes the file dirty.
void will_be_dirty(Core& core, FileState& file);
void touch(Core& core, FileState& file, const format::InodeView& view);
// Moves inline data to where `dirty` data are, because the file no longer fits into its inode.
void leave_inline(Core& core, FileState& file, ByteView inode_block);
// Gives the file a data segment, if it has none, which the next commit records.
Task<Status> take_segment(Core& core, FileState& file);
// To be called before bytes past the file's end are changed in place. Otherwise a crash could undo
// the truncation that set this end after those bytes are gone.
Task<Status> make_end_durable(Core& core, BlockRef block);
// To be called before the file grows. Zeroes what lies past its end; the zeros become durable
// before the record that shows them (docs/format.md, "The tail").
Task<Status> clear_tail(Core& core, FileState& file, BlockRef block);
// Frees the space that a truncation has cut off the file's segment, if any.
Task<Status> give_back_tail(Core& core, FileState& file, BlockRef block);
// Asks the disk how much space the segment takes after holes were made or space was allocated, so
// that st_blocks shows it at once.
Task<void> ask_for_space(Core& core, FileState& file, std::uint64_t segment);

// The small blocks of some pages, which are to be given back.
struct FreedPages {
  std::vector<std::size_t> pages;
  std::vector<std::uint64_t> numbers;       // of the blocks
  std::vector<std::uint64_t> alloc_groups;  // that they belong to
};
// Plans to free the pages [first, last), as far as they are among the first small_count.
FreedPages plan_freed_pages(const format::InodeView& view, std::uint64_t first, std::uint64_t last);
// In a transaction that edits the inode. After its commit: Allocator::small_blocks_freed().
Status free_pages(Core& core, Transaction& transaction, format::InodeEditor editor,
                  const FreedPages& freed, const std::vector<PinnedAllocGroup>& alloc_groups);

}  // namespace plumeria::fs
