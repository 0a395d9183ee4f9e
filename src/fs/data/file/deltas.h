// Turns a file's deferred changes into a delta and back (docs/protocol.md, "Dirty transfer"). The
// clerk has the copies (clerk/locks/deltas.h), and fs/data/sharing/transfers.h decides when one is sent.
//
// To *adopt* a delta is to take its changes into the file's state, as if they had been made here.
//
// Invariant  While the inode's lock is held and its block is cached, a copy that is valid for this
//            block is adopted. The block's version changes only in a record that makes the delta's
//            changes durable, or removes all data of the file.
// Threads    The executor's.
#pragma once

#include <cstdint>

#include "fs/core.h"
#include "lock/delta.h"

namespace plumeria::fs {

// If `block` is an inode of which this mount keeps a delta, adopts that, or drops it if it is void.
// To be called whenever a block enters the cache, and whenever a delta arrives.
void adopt_delta(Core& core, const cache::Block& block);
// Reads the inode if necessary, for adopt_delta(). Requires: its lock is held.
Task<Status> load_delta(Core& core, InodeNumber inode);
// Pins the inode's lock shared for load_delta(). Afterwards this mount keeps a delta only if that
// has not been committed by anybody.
Task<Status> fetch_delta(Core& core, InodeNumber inode);

// To be called in a transaction that commits the file or cuts it to zero. If the file has a delta,
// this makes sure that there is a record, and that it gives the inode a new version.
void void_delta(MutableByteView inode_block, const FileState& file);
// To be called when that transaction was committed.
void end_delta(Core& core, FileState& file);

// Whether a delta can describe all that has happened to the file since its last commit.
bool fits_in_delta(const format::InodeView& view, const FileState& file);
// Requires: fits_in_delta(), and the block is clean.
lock::Delta make_delta(const cache::Block& block, const FileState& file, std::uint64_t serial);
// The block as it is on the disk, for lock::InodeImage. Requires: it is clean.
Bytes image_of(const cache::Block& block);

}  // namespace plumeria::fs
