// What every class of this directory works with. Each turns requests of the kernel into calls of
// fs::Operations, and their results into replies.
//
// A reply that the kernel may cache is sent in the same step of the executor in which its operation
// has ended, before the pins that cover it are dropped.
//
// Threads    The executor's.
// Ownership  Borrows the CacheParts.
#pragma once

#include "base/number.h"
#include "fuse/cache/kernel_cache.h"
#include "fuse/connection/encode.h"

namespace plumeria::fuse {

class Handler {
 public:
  explicit Handler(CacheParts& cache)
      : cache_(cache),
        kernel_(cache.kernel),
        operations_(cache.kernel.operations),
        replies_(cache.kernel.connection.replies()) {}

 protected:
  // A killed request no longer holds its inode in the kernel. Its handler still has to reply, but
  // must record nothing about what the kernel caches.
  bool is_killed(const Request& request) const { return replies_.is_killed(request.unique); }

  CacheParts& cache_;
  KernelState& kernel_;
  fs::Operations& operations_;
  Replies& replies_;
};

}  // namespace plumeria::fuse
