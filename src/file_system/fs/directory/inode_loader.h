// Loads the inode that a request names by its number, and checks that it is still the file that the
// kernel means. Another mount may have freed the inode and reused the number in the meantime.
//
// Locks      Every method requires that the inode's lock is held.
// Threads    The executor's.
#pragma once

#include "file_system/fs/directory/look_ahead.h"

namespace plumeria::fs {

struct InodeLoaderUses {
  clerk::Clerk& clerk_;
  Upcalls& upcalls_;
  const FileTable& files_;
  Inodes& inodes_;
  LookAhead& look_ahead_;
};

class InodeLoader : private InodeLoaderUses {
 public:
  explicit InodeLoader(InodeLoaderUses uses) : InodeLoaderUses(uses) {}

  // The inode's block. Fails with `if_gone` if the inode is free, or is another file by now.
  Task<Result<BlockRef>> load_named(InodeNumber inode, Errc if_gone = Errc::stale);
  // The block of a directory in which a name is looked up or made. Errc::no_entry if it is gone.
  Task<Result<BlockRef>> load_parent(InodeNumber inode) {
    return load_named(inode, Errc::no_entry);
  }
  // Whether `block` has the generation that the kernel has cached, or else that of open handles.
  bool has_expected_generation(InodeNumber inode, const BlockRef& block) const;

 private:
  Task<Result<BlockRef>> fetch_named(InodeNumber inode, Errc if_gone);
  Task<void> report_stale(InodeNumber inode, std::uint64_t meant);
};

}  // namespace plumeria::fs
