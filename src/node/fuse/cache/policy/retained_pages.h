// The files whose pages the kernel has kept without their lock, because they were not open
// (docs/design/kernel.md, "Pages of closed files"). Does no I/O.
//
// Invariant  No handle is given to the kernel with pages that may_be_stale().
#pragma once

#include "file_system/fs/operations.h"
#include "runtime/base/containers/number_set.h"

namespace plumeria::fuse {

class RetainedPages {
 public:
  // The lock is released, and its next grant will tell whether the pages are valid.
  void retain(fs::InodeNumber inode) {
    if (!is_stale(inode)) undecided_.insert(inode);
  }
  // Returns whether this shows retained pages to be stale.
  bool granted(fs::InodeNumber inode, bool is_intact) {
    if (!undecided_.contains(inode)) return false;
    undecided_.erase(inode);
    if (!is_intact) distrust(inode);
    return !is_intact;
  }
  // No grant will vouch for the pages.
  void distrust(fs::InodeNumber inode) { stale_.insert(inode); }
  // The kernel no longer has them.
  void dropped(fs::InodeNumber inode) {
    undecided_.erase(inode);
    stale_.erase(inode);
  }

  bool is_stale(fs::InodeNumber inode) const { return stale_.contains(inode); }
  bool may_be_stale(fs::InodeNumber inode) const {
    return is_stale(inode) || undecided_.contains(inode);
  }

 private:
  NumberSet<fs::InodeNumber> undecided_, stale_;
};

}  // namespace plumeria::fuse
