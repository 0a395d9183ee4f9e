// Operations that add or remove a link of an existing inode: link, unlink and rmdir.
//
// Invariant  The transaction that removes an inode's last link puts it into the orphan list, from
//            where it is reclaimed when no mount holds it any more.
// Threads    The executor's.
// Errors     As the methods of the same names in fs/operations.h.
#pragma once

#include <string>

#include "fs/alloc/allocator.h"
#include "fs/core.h"
#include "fs/data/commit/change_gate.h"
#include "fs/data/file/lost_data.h"
#include "fs/directory/inode_loader.h"
#include "fs/directory/look_ahead.h"
#include "fs/namespace/lookup.h"
#include "fs/orphans/orphans.h"
#include "fs/space/free_space.h"
#include "fs/upcalls.h"

namespace plumeria::fs {

class Links {
 public:
  Links(Core& core, Upcalls& upcalls, Allocator& allocator, Orphans& orphans, LookAhead& look_ahead,
        LostData& lost_data, InodeLoader& inodes, ChangeGate& change_gate, FreeSpace& free_space,
        NameLookup& lookup)
      : core_(core),
        upcalls_(upcalls),
        allocator_(allocator),
        orphans_(orphans),
        look_ahead_(look_ahead),
        lost_data_(lost_data),
        inodes_(inodes),
        change_gate_(change_gate),
        free_space_(free_space),
        lookup_(lookup) {}

  Task<Result<Covered<Attributes>>> link(InodeNumber inode, InodeNumber parent, std::string name,
                                         std::uint64_t request);
  Task<Status> unlink(InodeNumber parent, std::string name, Caller caller);
  Task<Status> rmdir(InodeNumber parent, std::string name, Caller caller);

  // Errc::not_permitted if the directory's sticky bit forbids the caller to remove the child.
  Status check_sticky(const BlockRef& directory, const BlockRef& child, const Caller& caller) const;

  // Removing a link takes two steps, which rename uses too: drop_link() in the transaction, and
  // after_link_drop() after its commit. Requires: the orphan list has a free entry.
  void drop_link(Transaction& transaction, const BlockRef& child, std::int64_t now);
  void after_link_drop(Dentry name, const BlockRef& child);

 private:
  Task<Status> remove(InodeNumber parent, std::string name, bool directory, Caller caller);

  Core& core_;
  Upcalls& upcalls_;
  Allocator& allocator_;
  Orphans& orphans_;
  LookAhead& look_ahead_;
  LostData& lost_data_;
  InodeLoader& inodes_;
  ChangeGate& change_gate_;
  FreeSpace& free_space_;
  NameLookup& lookup_;
};

}  // namespace plumeria::fs
