// The calls that change or report where a file has space on the disk: truncation, punching holes
// and preallocation (fallocate(2)), and the search for data and holes (lseek(2)).
//
// Locks, log and threads are as in fs/data/blocks/data_writer.h; seek_data() needs only a shared
// lock.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "file_system/fs/data/blocks/data_writer.h"

namespace plumeria::fs {

struct ExtentsUses {
  disk::VirtualDisk& disk_;
  wal::Log& log_;
  cache::BlockCache& cache_;
  Lease& lease_;
  FileTable& files_;
  Inodes& inodes_;
  DataCache& data_cache_;
  Allocator& allocator_;
  Orphans& orphans_;
  Expectations& expectations_;
  DataWriter& writer_;
};

class Extents : private ExtentsUses {
 public:
  explicit Extents(ExtentsUses uses) : ExtentsUses(uses) {}

  // Sets the size. Bytes that are cut off never show again. If they take much space, it returns
  // true, and free_cut_tail() has to follow. Otherwise the file's next commit frees that space.
  Task<Result<bool>> truncate(const EditableInode& inode, std::uint64_t size) {
    return resize(inode.block(), size);
  }
  // Truncates a file that is not empty to size 0. Unlike truncate(), it needs no EditableInode, for
  // which a delta would have to be committed first. So it works on a full disk.
  Task<Result<bool>> make_empty(const BlockRef& block) { return resize(block, 0); }
  // It makes the truncation durable, so the journal must have that already.
  Task<void> free_cut_tail(BlockRef block);
  // Zeroes [offset, end) and frees the whole pages in it, also behind the file's end.
  Task<Status> punch(EditableInode editable, std::uint64_t offset, std::uint64_t end);
  // Allocates [offset, end), so that writes there need no further space, and extends the file to
  // `end` unless `keep_size` is set. Errc::no_space leaves the size unchanged. A disk without
  // Traits::reserves_space allocates nothing, so later writes may still fail there.
  Task<Status> preallocate(EditableInode editable, std::uint64_t offset, std::uint64_t end,
                           bool keep_size);

  // Whether all bytes of [begin, end), at least one, have a place on the disk already, or have a
  // space reservation. What is only preallocated counts if the file has as much space as it is
  // long, wherever that is. May write what is dirty.
  Task<Result<bool>> has_places(InodeNumber inode, std::uint64_t begin, std::uint64_t end);

  // Returns the offset of the first byte at or after `offset` that may hold data (SEEK_DATA) or,
  // with `hole`, that is in a hole (SEEK_HOLE). The end of the file counts as a hole.
  // Errc::no_device (ENXIO) if `offset` is at or beyond the end, or if data are sought and none
  // follow.
  Task<Result<std::uint64_t>> seek_data(InodeNumber inode, std::uint64_t offset, bool hole);
  // Makes FileView::space() exact: writes the dirty data and asks the disk. Requires:
  // FileView::is_space_guessed().
  Task<void> measure_space(InodeNumber inode);

 private:
  struct FreedPages;

  Task<Result<bool>> resize(BlockRef block, std::uint64_t size);
  Task<Status> shrink(File& file, BlockRef block, std::uint64_t size);
  Task<Status> free_range(File& file, BlockRef block, std::uint64_t first, std::uint64_t last);
  Task<Status> free_small(File& file, BlockRef block, std::uint64_t first, std::uint64_t last);
  Status free_pages(Transaction& transaction, InodeEditor editor, const FreedPages& freed,
                    const std::vector<PinnedAllocGroup>& alloc_groups);
  Task<void> ask_for_space(File& file, std::uint64_t segment);
  Task<Result<std::optional<disk::Extent>>> next_run(BlockRef block, std::uint64_t offset);
  Task<Result<bool>> has_data(BlockRef block, std::uint64_t from, std::uint64_t to);
};

}  // namespace plumeria::fs
