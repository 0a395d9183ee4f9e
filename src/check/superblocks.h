// The superblock of a disk, and its spare (docs/format.md, "Superblock").
//
// Errors: the disk's, and those of format::decode_superblock(). Threads: the executor's.
#pragma once

#include "base/task.h"
#include "disk/disk.h"
#include "format/superblock.h"

namespace plumeria::check {

// What is at format::superblock_id or spare_superblock_id.
Task<Result<format::Superblock>> read_superblock_at(disk::VirtualDisk& disk, format::BlockId id);
// The one that is in use. If it is damaged or gone, and the spare is whole, Errc::corrupt says so.
Task<Result<format::Superblock>> read_superblock(disk::VirtualDisk& disk);
// Else the spare, or what the one in use was before one bit went wrong.
Task<Result<format::Superblock>> salvage_superblock(disk::VirtualDisk& disk);

// Whether an error of these says that the block is not what was written.
inline bool is_damage(const Error& error) {
  return error.code == Errc::corrupt || error.code == Errc::not_a_store;
}

}  // namespace plumeria::check
