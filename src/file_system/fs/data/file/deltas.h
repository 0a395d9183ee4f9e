// Turns a file's uncommitted changes into a delta and back (docs/design/file-data.md, "Dirty
// transfer"). The clerk has the copies (clerk/locks/deltas.h), and fs/data/sharing/transfers.h
// decides when one is sent.
//
// To *adopt* a delta is to take its changes into the file's state, as if they had been made here. A
// delta is *valid* only for the version of the inode's block on which it is based, and *void* once
// the block has another.
//
// Invariant  While the inode's lock is held and its block is cached, a copy that is valid for this
//            block is adopted. The block's version changes only in a record that makes the delta's
//            changes durable, or removes all data of the file.
// Threads    The executor's.
#pragma once

#include <cstdint>

#include "file_system/fs/data/file/data_cache.h"
#include "file_system/fs/data/file/lost_data.h"
#include "schema/lock/delta.h"

namespace plumeria::fs {

struct AdoptionUses {
  clerk::Clerk& clerk_;
  FileTable& files_;
  Inodes& inodes_;
  LostData& lost_data_;
  DataCache& data_cache_;
};

class Adoption : private AdoptionUses {
 public:
  explicit Adoption(AdoptionUses uses) : AdoptionUses(uses) {}

  // If `block` is an inode of which this mount keeps a delta, adopts that, or drops it if it is
  // void. To be called whenever a block enters the cache, and whenever a delta arrives.
  void adopt(const cache::Block& block);
  // Reads the inode, which may be free, and calls adopt(). Requires: its lock is held.
  Task<Result<BlockRef>> load(InodeNumber inode);
};

// To be called in the transaction before File::committed(), shrunk() or marked(). If the file has a
// delta, this makes sure that there is a record, and that it gives the inode a new version.
void void_delta(MutableByteView inode_block, const File& file);

// Whether a delta can describe all that has happened to the file since its last commit.
bool fits_in_delta(const BlockRef& block, const File& file);
// Whether the file has changes that came with the lock, and a write of `length` bytes may make them
// too large to travel on. They must be committed first: if the disk refused them afterwards, they
// could only be given up, although their author has gone on.
bool would_strand_delta(const File& file, std::uint64_t length);
// Returns the file's uncommitted changes as a delta with this lock::Delta::serial. Requires:
// fits_in_delta(), and the block is clean.
lock::Delta make_delta(const cache::Block& block, const File& file, std::uint64_t serial);

}  // namespace plumeria::fs
