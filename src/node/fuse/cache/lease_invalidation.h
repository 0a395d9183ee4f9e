// Invalidates everything that the kernel has cached, when the lease runs out or is lost
// (docs/design/kernel.md, "Leases"). Requests may be waiting for a store that does not answer, so
// it works against a deadline, and around the pages that they have locked.
//
// Threads    The executor's.
// Ownership  Borrows everything that it is made with.
#pragma once

#include <memory>
#include <vector>

#include "node/fuse/cache/page_cache.h"
#include "node/mount/kernel_cache.h"

namespace plumeria::fuse {

class LeaseInvalidation {
 public:
  LeaseInvalidation(KernelState& kernel, RequestGates& gates, KernelSizes& sizes, PageCache& pages)
      : kernel_(kernel), gates_(gates), sizes_(sizes), pages_(pages) {}

  // See mount::KernelCache::invalidate_all() and on_held_up().
  Task<bool> run(TimePoint deadline, mount::KernelCache::HeldUp* held_up);
  // Invalidates only the attributes, and has no deadline.
  Task<void> invalidate_attributes(std::vector<fs::InodeNumber> inodes);

 private:
  // Counts the tasks of one run(), which go on when it returns.
  using Unfinished = std::shared_ptr<std::size_t>;
  struct Unused {
    fs::InodeNumber inode{};
    bool keeps_pages = false;
  };

  bool is_in_use(fs::InodeNumber inode);
  void add(const Unfinished& unfinished, Task<void> task);
  Task<void> invalidate_unused(std::vector<Unused> batch);
  Task<void> invalidate_beside_requests(fs::InodeNumber inode, std::vector<Range> ranges);
  void force(const std::vector<fs::InodeNumber>& in_use, mount::KernelCache::HeldUp& held_up);

  KernelState& kernel_;
  RequestGates& gates_;
  KernelSizes& sizes_;
  PageCache& pages_;
};

}  // namespace plumeria::fuse
