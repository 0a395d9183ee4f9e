// The handles of the files and directories that are open on this mount.
//
// Invariant  FileState::handles, ::writers and ::synchronous_writers count the handles in this
//            table. Handles outlive a lease: the next FileSystem adopts them under the same ids.
// Threads    The executor's.
#pragma once

#include <map>
#include <vector>

#include "fs/core.h"
#include "fs/data/file/lost_data.h"
#include "fs/directory/inode_loader.h"
#include "fs/orphans/orphans.h"

namespace plumeria::fs {

// An open file or directory, in the form in which it survives the loss of a lease.
struct Handle {
  HandleId id{};
  InodeNumber inode{};
  std::uint64_t generation = 0;
  bool writable = false;
  bool mappable = false;              // O_RDWR
  bool writes_synchronously = false;  // O_DSYNC or O_SYNC
  // These two are those of its FileState, when handles() returns it.
  bool may_be_linked = false;
  std::uint16_t loss_epoch = 0;
};

class OpenFiles {
 public:
  OpenFiles(Core& core, Orphans& orphans, LostData& lost_data, InodeLoader& inodes)
      : core_(core), orphans_(orphans), lost_data_(lost_data), inodes_(inodes) {}

  // See fs/operations.h.
  Task<Result<HandleId>> open(InodeNumber inode, std::uint32_t flags);
  Task<Status> release(HandleId handle);
  // Opens an inode that the caller has pinned and checked. `flags` are those of open(2).
  HandleId add_handle(InodeNumber inode, std::uint64_t generation, std::uint32_t flags);

  bool has_writer(InodeNumber inode) const;     // whether the file is open for writing here
  bool may_be_mapped(InodeNumber inode) const;  // whether it is open for reading and writing

  std::size_t size() const { return handles_.size(); }
  std::vector<Handle> handles() const;
  // Takes over the handles and losses of a lost lease.
  void adopt(const std::vector<Handle>& handles, const std::vector<Loss>& losses);

 private:
  Core& core_;
  Orphans& orphans_;
  LostData& lost_data_;
  InodeLoader& inodes_;
  std::map<HandleId, Handle> handles_;
  std::uint64_t next_handle_ = 1;
};

}  // namespace plumeria::fs
