// Makes the kernel drop inodes that have lost their last link, so that it forgets them as soon as
// no process holds them (docs/design/kernel.md, "Removed files").
//
// One task works for all of them, so that the removal of a large tree does not start thousands of
// threads. It passes many names to one thread, because waking that costs more than dropping a name.
//
// Threads    The executor's.
// Ownership  Borrows everything that it is made with.
#pragma once

#include <set>
#include <vector>

#include "fuse/cache/kernel_sizes.h"
#include "fuse/cache/kernel_state.h"

namespace plumeria::fuse {

class Pruner {
 public:
  Pruner(KernelState& kernel, KernelSizes& sizes) : kernel_(kernel), sizes_(sizes) {}

  // See fs::Upcalls::prune(). It is called again for an inode that the kernel still has.
  void prune(fs::InodeNumber inode);

 private:
  Task<void> prune_queued();
  Task<void> end_watches(fs::InodeNumber inode);

  KernelState& kernel_;
  KernelSizes& sizes_;
  std::set<fs::InodeNumber> queued_;
  bool is_pruning_ = false;
};

}  // namespace plumeria::fuse
