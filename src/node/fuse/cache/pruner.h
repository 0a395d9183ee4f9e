// Makes the kernel drop inodes that have lost their last link, so that it forgets them as soon as
// no process holds them (docs/design/kernel.md, "Removed files").
//
// One task works for all of them, so that the removal of a large tree does not start thousands of
// threads. It passes many names to one thread, because waking that costs more than dropping a name.
//
// Threads    The executor's.
// Ownership  Borrows everything that it is made with.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <vector>

#include "node/fuse/cache/kernel_sizes.h"
#include "node/fuse/cache/kernel_state.h"

namespace plumeria::fuse {

class Pruner {
 public:
  Pruner(KernelState& kernel, KernelSizes& sizes) : kernel_(kernel), sizes_(sizes) {}

  // See fs::Upcalls::prune(). It is called again for an inode that the kernel still has.
  void prune(fs::InodeNumber inode);
  void forget(fs::InodeNumber inode) { unwanted_.erase(inode); }
  // For a request that has its directory locked: drops the dentries there of the inodes that are
  // left, as soon as it is answered. Returns whether there are any.
  bool prune_after_reply(const Request& request);
  // Delays the next LOOKUP or GETATTR of that thread until then, or it would lock the directory
  // again first. Requires: must_hold_back().
  Task<void> hold_back(const Request& request);
  bool must_hold_back(const Request& request) const { return awaited_.contains(request.thread); }

 private:
  Task<void> prune_overdue();
  Task<void> prune_queued();
  Task<void> end_watches(fs::InodeNumber inode);

  KernelState& kernel_;
  KernelSizes& sizes_;
  std::set<fs::InodeNumber> queued_;
  std::set<fs::InodeNumber> unwanted_;  // from prune() until forget()
  std::vector<std::uint64_t> overdue_;  // those that prune() was called for again
  std::map<std::uint32_t, std::shared_ptr<BlockingCall>> awaited_;  // by the thread to hold back
  bool is_pruning_ = false, is_pruning_overdue_ = false;
};

}  // namespace plumeria::fuse
