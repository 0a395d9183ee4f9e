// The extended attributes of one inode on their way between its blocks and an operation.
//
// An inode gets its first block with its first attribute and keeps it, even empty, until it is
// freed: so attributes that come and go need no allocation group. Further blocks are given back.
//
// Threads: the executor's. Every function requires that the inode's lock is pinned, exclusively if
// it changes anything. Errc::corrupt names a block that cannot be one of the inode's.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "format/xattrs.h"
#include "fs/alloc/allocator.h"
#include "fs/core.h"

namespace plumeria::fs {

// What lets a program do more than who runs it (capabilities(7)).
inline const std::string capability_name = "security.capability";

struct XattrBlocks {
  std::vector<BlockRef> blocks;  // the whole chain
  format::Xattrs xattrs;

  // How many more the attributes need.
  std::uint32_t blocks_missing() const;
};
Task<Result<XattrBlocks>> load_xattrs(Core& core, BlockRef inode_block);
// Reads no further than it must: those of the system come first.
Task<Result<std::optional<Bytes>>> load_xattr(Core& core, BlockRef inode_block, std::string name);

// Whether an inode of this store can have them.
bool may_have(const Core& core, const format::Xattrs& xattrs);

// If the record that saves them may be longer than that of an operation, `reservation` becomes a larger
// reservation. Requires: no allocation group is pinned.
Task<Status> reserve_log_to_save(Core& core, const XattrBlocks* all, wal::Reservation* reservation);

// What XattrBlocks::xattrs have become, in a transaction. Requires: may_have(); `alloc_group`, pinned
// with room for blocks_missing(), if there are any. Errc::no_space if that has no block left.
Status save_xattrs(Core& core, Transaction& transaction, const BlockRef& inode_block,
                   const XattrBlocks& all, const PinnedAllocGroup* alloc_group);

// Frees the blocks that the attributes do not need, but the first, one in each transaction: they
// may lie in as many allocation groups. Requires: the attributes are saved, or need one block; no allocation group is
// pinned, and no room in the log reserved.
Task<Status> free_spare_xattr_blocks(Core& core, BlockRef inode_block, XattrBlocks* all);

}  // namespace plumeria::fs
