// File data: reads, deferred writes, their commit, truncation (docs/format.md, "File data";
// ARCHITECTURE.md, "File data are deferred").
//
// Every function requires that the inode's lock is pinned, or is being given up with nobody else
// pinning it: exclusively, except for read_data(), which needs it shared (and exclusively while the
// file is dirty here, which implies it). So room in the log is taken from the reserve for revokes.
#pragma once

#include <cstdint>

#include "fs/core.h"

namespace plumeria::fs {

// The file's size as this mount knows it.
std::uint64_t size_of(ByteView inode_block, const FileState* file);

Task<Result<Bytes>> read_data(Core& core, InodeNumber inode, std::uint64_t offset,
                              std::uint64_t length);

// Takes the bytes into memory; the caller has made sure that they will find room.
Task<Status> write_data(Core& core, BlockRef inode, std::uint64_t offset, SharedBytes data);

// Dirty data of a large file go to the disk before their record, so that memory stays bounded. They
// show only with the next commit; after an error they are still dirty. Requires: the file is dirty,
// and has a segment or wants_early_write().
bool wants_early_write(ByteView inode_block, const FileState& file);
Task<Status> write_early(Core& core, InodeNumber inode);
// Whether write_data() may run while write_early() waits: it would not wait itself, and there is
// room for its bytes.
bool may_write_meanwhile(Core& core, ByteView inode_block, const FileState& file,
                         std::uint64_t offset, std::uint64_t length);

// Sets the size. What is cut off never shows again.
Task<Status> truncate_data(Core& core, InodeNumber inode, std::uint64_t size);

// How the data of a small file become durable.
enum class SmallData : std::uint8_t {
  flushed,  // before the record that shows them: many files share the flush
  logged,   // in that record: for a file that somebody waits for
};
// Writes out what is dirty, then logs size, times and places as one record. Afterwards the file is
// clean, but the record is durable only after a sync of the log, which the caller asks for if it
// needs it.
Task<Status> commit_data(Core& core, InodeNumber inode, SmallData small);
// Whether that will pin an allocation group, as far as the cache tells. Needs no pin itself.
bool commit_needs_alloc_group(Core& core, const FileState& file);

// Writes out what is dirty if that needs no record, because it goes where the file has bytes
// already; false: it was not, and commit_data() is needed. The times stay dirty. `may_flush`: a
// single write may take the flush along that the caller is going to ask for.
Task<Result<bool>> write_placed_data(Core& core, InodeNumber inode, bool may_flush);

}  // namespace plumeria::fs
