// Invalidates the attributes and pages that the kernel has cached, when the mount's lease runs out
// or is lost (docs/design/kernel.md, "Leases"). That must be finished before other mounts can get
// the locks, so it works against a deadline.
//
// The store may be unreachable at that time. Requests that are waiting for it keep pages locked,
// and an invalidation of those pages would block. So the pages around them are invalidated
// separately.
//
// Threads    The executor's.
// Ownership  Borrows the arguments of its constructor.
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

  // Invalidates the attributes of all inodes and the pages of open files. Pages of closed files
  // stay until their next OPEN. Returns true if it has finished by `deadline`; otherwise the rest
  // goes on in the background. `held_up` is called for each file whose pages are still being
  // dropped when half of the time has passed, and again at the deadline.
  Task<bool> run(TimePoint deadline, mount::KernelCache::HeldUp* held_up);
  // Invalidates only the attributes of these inodes, without a deadline. A take-over needs that.
  Task<void> invalidate_attributes(std::vector<fs::InodeNumber> inodes);

 private:
  // The number of unfinished tasks of one run(). It is shared, because they may outlast that call.
  using Unfinished = std::shared_ptr<std::size_t>;
  // An inode that is not open, and for which no request is under way.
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
