// The step of a repair that derives the accounts of quotas from the inodes.
//
// If QuotaScan finds any problem, all ledgers are discarded, and each account grants exactly what
// its inodes are charged. A tree loses its limits with its account or with its root.
//
// Crash  The ledgers go first. So an interruption leaves the usage of a sound tree too high, and
//        never a balance that its account has not granted.
#pragma once

#include "file_system/fsck/repair/repair_parts.h"

namespace plumeria::fsck {

// Leaves the BlockWriter synced. Requires: no later step makes, frees or resizes an inode.
Task<Status> repair_quotas(RepairParts& parts);

}  // namespace plumeria::fsck
