// Finds the files that seem to lack data only because a restore has turned their zeros into holes
// (docs/reference/format.md, "Exemptions"). Once they are exempted, a doubt means as much as in any
// other store.
//
// Threads  The executor's.
// Errors   Those of the disk.
#pragma once

#include <vector>

#include "backup/change.h"
#include "backup/image.h"

namespace plumeria::backup {

// Returns the entries to write to the live disk, which has just been restored. What is doubted in
// `origin`, the snapshot that it was made from, is not exempted; that may be null. `is_first`: the
// store has had no restore before. Reads the inodes that have changed since the newest snapshot, or
// all if an earlier restore has exempted nothing.
Task<Result<std::vector<Change>>> find_exemptions(World world, disk::VirtualDisk& disk,
                                                  Image* origin, bool is_first);

}  // namespace plumeria::backup
