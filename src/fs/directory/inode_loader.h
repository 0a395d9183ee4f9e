// Loads the inode that a request names by its number, and checks that it is still the file that the
// kernel means. Another mount may have freed the inode and reused the number in the meantime.
//
// Locks      Every method requires that the inode's lock is held.
// Threads    The executor's.
#pragma once

#include "fs/core.h"
#include "fs/directory/look_ahead.h"
#include "fs/upcalls.h"

namespace plumeria::fs {

class InodeLoader {
 public:
  InodeLoader(Core& core, Upcalls& upcalls, LookAhead& look_ahead)
      : core_(core), upcalls_(upcalls), look_ahead_(look_ahead) {}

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

  Core& core_;
  Upcalls& upcalls_;
  LookAhead& look_ahead_;
};

}  // namespace plumeria::fs
