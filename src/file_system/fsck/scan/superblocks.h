// Reads the superblock of a disk and its spare (docs/reference/format.md, "Superblock"). A copy
// that cannot be read (Errc::io) counts as damaged.
//
// Threads     Every call comes from the executor's thread.
// Errors      Those of the disk and of format::decode_superblock().
#pragma once

#include <vector>

#include "runtime/base/coro/task.h"
#include "schema/format/superblock.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::fsck {

// If the superblock is damaged, logs a warning and returns it with its flipped bit corrected, or
// else the spare.
Task<Result<format::Superblock>> read_superblock(disk::VirtualDisk& disk);

// Returns the copies that differ from `superblock`, the result of read_superblock().
Task<Result<std::vector<format::BlockId>>> damaged_superblocks(disk::VirtualDisk& disk,
                                                               format::Superblock superblock);

}  // namespace plumeria::fsck
