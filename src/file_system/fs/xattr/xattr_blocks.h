// Loads and saves the extended attributes of one inode, which lie in a chain of blocks.
//
// Invariant  An inode gets its first block with its first attribute and keeps it, even if empty,
//            until the inode is freed. So attributes that come and go need no allocation group.
//            Further blocks are freed when they are no longer needed.
// Locks      Every function requires that the inode's lock is pinned, exclusively for a change.
// Threads    The executor's.
// Errors     Errc::corrupt names a block that cannot belong to the inode.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "file_system/fs/alloc/allocator.h"
#include "schema/format/xattrs.h"

namespace plumeria::fs {

// The attribute that gives a program more privileges than its user has (capabilities(7)).
inline const std::string capability_name = "security.capability";

// The attributes of one inode in memory. To change them, load them, edit `xattrs`, and save them.
struct XattrBlocks {
  std::vector<BlockRef> blocks;  // the whole chain
  format::Xattrs xattrs;

  // How many more blocks the attributes need.
  std::uint32_t blocks_missing() const;
};

// What an XattrStore borrows.
struct XattrStoreUses {
  wal::Log& log_;
  cache::BlockCache& cache_;
  Allocator& allocator_;
};

class XattrStore : private XattrStoreUses {
 public:
  explicit XattrStore(XattrStoreUses uses) : XattrStoreUses(uses) {}

  Task<Result<XattrBlocks>> load_xattrs(BlockRef inode_block);
  // Returns the value, or nothing if the inode has no such attribute. It reads the chain only as
  // far as the place of `name`. The system's attributes sort first, so they are the cheapest to
  // read.
  Task<Result<std::optional<Bytes>>> load_xattr(BlockRef inode_block, std::string name);

  // Whether these attributes fit into the longest chain that an inode may have.
  static bool may_have(const format::Xattrs& xattrs);

  // Replaces `reservation` by a larger one if the record that saves the attributes may be longer
  // than that of an ordinary operation. After an error `reservation` is empty. Requires: no
  // allocation group is pinned.
  Task<Status> reserve_log_to_save(const XattrBlocks* all, wal::Reservation* reservation);

  // Saves `all.xattrs` in a transaction. Requires: may_have(); if blocks are missing, `alloc_group`
  // is pinned and can supply blocks_missing(). Errc::no_space if it has no block left.
  Status save_xattrs(Transaction& transaction, const BlockRef& inode_block, const XattrBlocks& all,
                     const PinnedAllocGroup* alloc_group);

  // Frees the blocks that the attributes do not need, except the first. Each takes a transaction of
  // its own, because each may lie in a different allocation group. Requires: the attributes are
  // saved or need one block, no allocation group is pinned, and the caller has no log reservation.
  Task<Status> free_spare_xattr_blocks(BlockRef inode_block, XattrBlocks* all);

 private:
  Task<Result<XattrBlocks>> load_chain(BlockRef inode_block, const std::string* last);
};

}  // namespace plumeria::fs
