// Changes of a file that the disk refuses stay dirty, and the inode counts them as missing until
// they are written (docs/durability.md, "Data that the disk refuses"). So their loss needs no
// further record, however it comes about. fs/data/commit/write_back.h decides when they are given up, and
// fs/data/file/lost_data.h which calls fail then.
//
// Invariant  The inode's count of refusals is the number of sets of changes that were lost, plus
//            the number of mounts whose FileState::is_marked. Under the whole lock only this mount
//            can be one of those. A file that has lost changes sends no delta, so a count that
//            comes with a valid delta stands for that delta.
// Locks      As fs/data/blocks/data_writer.h.
// Threads    The executor's.
#pragma once

#include <cstdint>

#include "fs/core.h"

namespace plumeria::fs {

// Whether a commit has failed because of the disk, and not because the lease is over.
bool is_refusal(const Core& core, const Error& error);
// Sets file.refusal. Requires: the file is dirty.
void note_refusal(Core& core, FileState& file, const Error& why);
// Makes the inode count the file's changes, unless it does. A delta becomes void, and its changes
// are this mount's own from then on. Requires: note_refusal().
Task<Status> mark_refused(Core& core, FileState& file);
// Makes the inode count changes that this mount does not keep. Requires: the file has no delta.
Task<Status> mark_lost(Core& core, BlockRef block, Errc cause);
// Makes the inode forget its losses. Requires: the file is clean.
Task<Status> unmark_lost(Core& core, BlockRef block);

// These three are for a transaction that edits the inode.
void count_refusal(MutableByteView inode_block, Errc cause);
void uncount_refusal(MutableByteView inode_block, const FileState& file);  // if it is marked
void clear_refusals(MutableByteView inode_block, FileState* file);

// How many sets of changes the file has lost. `file` may be null. Requires: the whole lock is held.
std::uint32_t lost_changes(const format::InodeView& view, const FileState* file);
// The error for applications: Errc::no_space or Errc::io.
inline Errc cause_of(const Error& why) { return why.code == Errc::no_space ? why.code : Errc::io; }
inline Errc cause_of(const format::InodeView& view) {
  return view.was_disk_full() ? Errc::no_space : Errc::io;
}

}  // namespace plumeria::fs
