// File data: deferred writes, their commit, and truncation (docs/format.md, "File data"). Reads are
// in fs/data/file/data_cache.h.
//
// Locks    Every function requires that the inode's lock is pinned, or is being revoked while
//          nobody else pins it. The lock must be exclusive. fs/data/ranges/ranged_file.h calls those that
//          change no block under exclusive byte ranges instead.
// Log      A revoke may be waiting for the caller, so log space comes from the reserve for revokes.
// Threads  The executor's.
#pragma once

#include <cstdint>

#include "fs/core.h"

namespace plumeria::fs {

// The file's size as this mount knows it.
std::uint64_t size_of(ByteView inode_block, const FileState* file);

// Takes the bytes into memory. The caller has made sure that the disk has space for them.
Task<Status> write_data(Core& core, BlockRef inode, std::uint64_t offset, SharedBytes data);

// Dirty data of a large file go to the disk before their record, so that memory stays bounded. They
// show only with the next commit; after an error they are still dirty. Requires: the file is dirty,
// and has a segment or wants_early_write().
bool wants_early_write(ByteView inode_block, const FileState& file);
Task<Status> write_early(Core& core, InodeNumber inode);
// Sends `sent`, which are dirty data of the file and have their places, without a flush. They are
// clean afterwards, except where they were written again meanwhile.
Task<Status> write_runs(Core& core, FileState& file, BlockRef block, cache::DirtyData sent);
// The most dirty bytes of one file: those that write_early() has sent, and as many again that
// gather meanwhile. A file has more only if the disk has refused writes.
std::uint64_t write_behind_max(const Core& core);
// Whether write_data() may run while write_early() waits: it would not have to wait itself, and its
// bytes fit in memory.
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
// needs it. Changes that the disk refuses stay dirty (fs/data/blocks/refusals.h).
Task<Status> commit_data(Core& core, InodeNumber inode, SmallData small);
// Commits the file so that no later record of this mount survives a crash without all that has been
// written to it. Unlike commit_data(), that includes overwrites, which costs a flush if there are
// any. Does nothing for an inode that is not a regular file.
Task<Status> commit_before_next_record(Core& core, InodeNumber inode);
// Commits the file if it has adopted a delta. To be called before any other change of a regular
// file's inode block, which would make the delta void, and before an allocation group is pinned.
// If the disk refuses the delta's changes, they become this mount's own, which is no error. After
// an error the inode must not be changed. Requires: the inode has been loaded.
Task<Status> commit_delta(Core& core, InodeNumber inode);
// The space to log for the file's segment with `size`, once its data have been sent.
Task<std::uint64_t> space_of_segment(Core& core, const FileState& file, BlockRef block,
                                     std::uint64_t size);
// Whether commit_data() will pin an allocation group, as far as the cache tells. Needs no pin.
bool commit_needs_alloc_group(Core& core, const FileState& file);

// Writes the dirty data if they only overwrite existing bytes and so need no record. Returns false
// if that is not so; then commit_data() is needed. The times stay dirty. With `may_flush`, a single
// write may include the flush that the caller is about to ask for.
Task<Result<bool>> write_placed_data(Core& core, InodeNumber inode, bool may_flush);

}  // namespace plumeria::fs
