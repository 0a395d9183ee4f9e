// Operations that make a new inode: mknod, mkdir, symlink and create.
//
// Invariant  The inode, its allocation and its directory entry are one transaction. An inode
//            without a name (O_TMPFILE) goes into the orphan list instead of a directory.
// Threads    The executor's.
// Errors     As the methods of the same names in fs/operations.h.
#pragma once

#include <string>

#include "fs/alloc/allocator.h"
#include "fs/calls/attributes.h"
#include "fs/calls/open_files.h"
#include "fs/core.h"
#include "fs/data/commit/change_gate.h"
#include "fs/data/file/lost_data.h"
#include "fs/directory/inode_loader.h"
#include "fs/namespace/lookup.h"
#include "fs/orphans/orphans.h"
#include "fs/space/free_space.h"
#include "fs/upcalls.h"

namespace plumeria::fs {

class Creation {
 public:
  Creation(Core& core, Upcalls& upcalls, Allocator& allocator, Orphans& orphans,
           LostData& lost_data, InodeLoader& inodes, OpenFiles& open_files, ChangeGate& change_gate,
           FreeSpace& free_space, InodeAttributes& attributes, NameLookup& lookup)
      : core_(core),
        upcalls_(upcalls),
        allocator_(allocator),
        orphans_(orphans),
        lost_data_(lost_data),
        inodes_(inodes),
        open_files_(open_files),
        change_gate_(change_gate),
        free_space_(free_space),
        attributes_(attributes),
        lookup_(lookup) {}

  Task<Result<Covered<Attributes>>> mknod(InodeNumber parent, std::string name, std::uint32_t mode,
                                          std::uint32_t rdev, Caller caller);
  Task<Result<Covered<Attributes>>> mkdir(InodeNumber parent, std::string name, std::uint32_t mode,
                                          Caller caller);
  Task<Result<Covered<Attributes>>> symlink(InodeNumber parent, std::string name,
                                            std::string target, Caller caller);
  Task<Result<Operations::CreateReply>> create(InodeNumber parent, std::string name,
                                               std::uint32_t mode, std::uint32_t flags,
                                               Caller caller);

  // Makes the inode of a whiteout in the transaction of a rename: a character device of number 0,
  // which hides a name in a union of file systems. `number` comes from Allocator::pick_inode().
  void make_whiteout(Transaction& transaction, const PinnedAllocGroup& alloc_group,
                     InodeNumber number, ByteView parent);

 private:
  struct NewInode {
    std::uint32_t mode = 0;
    std::uint32_t rdev = 0;
    std::string target;  // of a symlink
    Caller caller;
    bool has_name = true;
  };
  Task<Result<Covered<Attributes>>> make(InodeNumber parent, std::string name, NewInode kind);
  Attributes format_new(Transaction& transaction, const BlockRef& block, std::uint64_t version,
                        InodeNumber number, const format::InodeView& parent, const NewInode& kind);

  Core& core_;
  Upcalls& upcalls_;
  Allocator& allocator_;
  Orphans& orphans_;
  LostData& lost_data_;
  InodeLoader& inodes_;
  OpenFiles& open_files_;
  ChangeGate& change_gate_;
  FreeSpace& free_space_;
  InodeAttributes& attributes_;
  NameLookup& lookup_;
};

}  // namespace plumeria::fs
