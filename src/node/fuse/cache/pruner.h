// *Prunes* the inodes of removed files: it makes the kernel drop their dentries, so that the kernel
// forgets each inode as soon as no process uses it (docs/design/kernel.md, "Removed files"). A
// removed file's space cannot be freed before that.
//
// One background task works for all inodes, so that the removal of a large tree does not start
// thousands of threads. It passes many names to a thread at once, because waking the thread costs
// more than dropping a name.
//
// Threads    The executor's.
// Ownership  Borrows the arguments of its constructor.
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

  // Queues an inode that has no link left. If it is called again while the kernel still has the
  // inode, it also sends FUSE_NOTIFY_PRUNE, which needs no lock of a directory.
  void prune(fs::InodeNumber inode);
  // Sends only FUSE_NOTIFY_PRUNE, which does no harm to an inode that has links.
  void prune_unused(fs::InodeNumber inode);
  void forget(fs::InodeNumber inode) { unwanted_.erase(inode); }
  // For a creation that lacks room in its quota. Its caller has the directory locked, which keeps
  // the kernel from dropping the dentries of removed files there. This starts a thread that drops
  // them as soon as the request has been answered. Returns whether there are any such dentries.
  bool prune_after_reply(const Request& request);
  // Delays the next LOOKUP or GETATTR from the thread of that creation until those dentries are
  // dropped, for cache_timeout_max at most. Its second try could otherwise lock the directory again
  // first. Requires: must_hold_back().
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
  std::vector<std::uint64_t> overdue_;  // the inodes for which prune() was called again
  // For each thread that must be held back, the invalidation that it waits for.
  std::map<std::uint32_t, std::shared_ptr<BlockingCall>> awaited_;
  bool is_pruning_ = false, is_pruning_overdue_ = false;
};

}  // namespace plumeria::fuse
