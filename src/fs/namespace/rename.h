// rename(2). It peeks at both names to learn which inodes are involved, pins all their locks in
// order, looks again, and makes the whole change in one transaction. If a name has changed since
// the peek, it starts over. Other mounts then follow the directories that it has moved.
//
// Invariant  A directory moves to another parent only under the store-wide rename lock, so
//            concurrent renames cannot form a cycle.
// Threads    The executor's.
// Errors     As Operations::rename().
#pragma once

#include <string>
#include <vector>

#include "fs/alloc/allocator.h"
#include "fs/core.h"
#include "fs/data/commit/change_gate.h"
#include "fs/data/file/lost_data.h"
#include "fs/directory/inode_loader.h"
#include "fs/namespace/creation.h"
#include "fs/namespace/directory_renames.h"
#include "fs/namespace/links.h"
#include "fs/orphans/orphans.h"
#include "fs/space/free_space.h"
#include "fs/upcalls.h"

namespace plumeria::fs {

class Rename {
 public:
  Rename(Core& core, Upcalls& upcalls, Allocator& allocator, Orphans& orphans, LostData& lost_data,
         InodeLoader& inodes, ChangeGate& change_gate, FreeSpace& free_space, Creation& creation,
         Links& links, DirectoryRenames& directory_renames)
      : core_(core),
        upcalls_(upcalls),
        allocator_(allocator),
        orphans_(orphans),
        lost_data_(lost_data),
        inodes_(inodes),
        change_gate_(change_gate),
        free_space_(free_space),
        creation_(creation),
        links_(links),
        directory_renames_(directory_renames) {}

  Task<Status> rename(InodeNumber parent, std::string name, InodeNumber new_parent,
                      std::string new_name, std::uint32_t flags, Caller caller);

 private:
  struct RenameRequest {
    InodeNumber parent, new_parent;
    std::string name, new_name;
    std::uint32_t flags = 0;
    Caller caller;
  };
  struct RenamePeek;
  Task<Result<std::vector<InodeNumber>>> change_names(const RenameRequest& request);
  Task<Result<RenamePeek>> peek_rename(const RenameRequest& request);
  Task<Result<bool>> is_below(InodeNumber directory, InodeNumber ancestor);
  Task<Result<bool>> try_rename(const RenameRequest& request, const RenamePeek& peek,
                                wal::Reservation& reservation);

  Core& core_;
  Upcalls& upcalls_;
  Allocator& allocator_;
  Orphans& orphans_;
  LostData& lost_data_;
  InodeLoader& inodes_;
  ChangeGate& change_gate_;
  FreeSpace& free_space_;
  Creation& creation_;
  Links& links_;
  DirectoryRenames& directory_renames_;
};

}  // namespace plumeria::fs
