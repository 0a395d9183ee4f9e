// The superblock of a disk, and its spare (docs/format.md, "Superblock"). A copy that cannot be
// read (Errc::io) counts as damaged.
//
// Errors: the disk's, and those of format::decode_superblock(). Threads: the executor's.
#pragma once

#include <vector>

#include "base/task.h"
#include "disk/disk.h"
#include "format/superblock.h"

namespace plumeria::fsck {

// If it is damaged: what it was before one bit went wrong, or else the spare; with a warning.
Task<Result<format::Superblock>> read_superblock(disk::VirtualDisk& disk);

// The copies that do not say what read_superblock() has returned.
Task<Result<std::vector<format::BlockId>>> damaged_superblocks(disk::VirtualDisk& disk,
                                                               format::Superblock superblock);

}  // namespace plumeria::fsck
