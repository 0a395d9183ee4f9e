// Operations on extended attributes, including access control lists.
//
// Invariant  An access list and the permission bits change in the same transaction.
// Threads    The executor's.
// Errors     As the methods of the same names in fs/operations.h.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "fs/alloc/allocator.h"
#include "fs/core.h"
#include "fs/data/commit/change_gate.h"
#include "fs/data/file/data_holds.h"
#include "fs/data/file/lost_data.h"
#include "fs/directory/inode_loader.h"
#include "fs/space/free_space.h"
#include "fs/upcalls.h"
#include "fs/xattr/xattr_blocks.h"

namespace plumeria::fs {

class ExtendedAttributes {
 public:
  ExtendedAttributes(Core& core, Upcalls& upcalls, Allocator& allocator, LostData& lost_data,
                     InodeLoader& inodes, DataHolds& holds, ChangeGate& change_gate,
                     FreeSpace& free_space)
      : core_(core),
        upcalls_(upcalls),
        allocator_(allocator),
        lost_data_(lost_data),
        inodes_(inodes),
        holds_(holds),
        change_gate_(change_gate),
        free_space_(free_space) {}

  Task<Result<Covered<std::optional<Bytes>>>> getxattr(InodeNumber inode, std::string name);
  Task<Result<std::optional<Bytes>>> getxattr_unless_revoked(InodeNumber inode, std::string name,
                                                             Access access);
  Task<Result<std::vector<std::string>>> listxattr(InodeNumber inode);
  Task<Status> setxattr(InodeNumber inode, std::string name, Bytes value, std::uint32_t flags,
                        bool kill_sgid, Caller caller);
  Task<Status> removexattr(InodeNumber inode, std::string name, Caller caller);

 private:
  Task<Result<std::optional<Bytes>>> find_xattr(InodeNumber inode, std::string name);
  // An edit may change the attributes and the mode. If it fails, nothing is changed.
  using XattrEdit =
      std::function<Status(format::Xattrs&, std::uint32_t& mode, std::uint32_t owner)>;
  Task<Status> change_xattrs(InodeNumber inode, XattrEdit edit, std::uint64_t request);
  // Returns 0 if the change is made, or else the number of new blocks that it needs, which is more
  // than `blocks_promised`.
  Task<Result<std::uint32_t>> try_change_xattrs(InodeNumber inode, const XattrEdit* edit,
                                                std::uint32_t blocks_promised,
                                                std::uint64_t request);

  Core& core_;
  Upcalls& upcalls_;
  Allocator& allocator_;
  LostData& lost_data_;
  InodeLoader& inodes_;
  DataHolds& holds_;
  ChangeGate& change_gate_;
  FreeSpace& free_space_;
};

}  // namespace plumeria::fs
