// The change that frees an inode. Orphans decides when to make it.
//
// Locks    The inode's lock is pinned exclusively.
// Threads  The executor's.
#pragma once

#include <cstdint>
#include <vector>

#include "fs/alloc/allocator.h"
#include "fs/core.h"

namespace plumeria::fs {

// The blocks and segments that belonged to a freed inode.
struct FreedInode {
  std::vector<std::uint64_t> small_blocks;
  std::vector<std::uint64_t> segments;  // at most two
};
// The allocation groups that must be pinned for free_inode_in().
std::vector<std::uint64_t> alloc_groups_to_free(ByteView inode_block);
// In a transaction, frees the inode and its small blocks. The caller puts its segments into the
// orphan list. Also frees `xattrs`, the one remaining block of extended attributes, if it is not
// empty; pass that to Allocator::block_freed() afterwards. Requires: the inode has no links, no
// mount holds it, and it has no directory index blocks.
Result<FreedInode> free_inode_in(Core& core, Transaction& transaction, const BlockRef& block,
                                 const BlockRef& xattrs,
                                 const std::vector<PinnedAllocGroup>& alloc_groups);
// To be called after that transaction was committed at `position`.
void after_free(Core& core, InodeNumber inode, const FreedInode& freed, LogPosition position);

}  // namespace plumeria::fs
