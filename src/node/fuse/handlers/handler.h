// What every class of this directory works with. Each turns requests of the kernel into calls of
// fs::Operations, and their results into replies.
//
// A reply that the kernel may cache is sent in the same step of the executor in which its operation
// has ended, before the pins that cover it are dropped.
//
// What is in .snapshots never changes and is never invalidated. So the kernel may cache it without
// pins, and fuse/cache keeps no record of its names, attributes or pages.
//
// Threads    The executor's.
// Ownership  Borrows the CacheParts.
#pragma once

#include "node/fuse/cache/kernel_cache.h"
#include "node/fuse/protocol/encode.h"
#include "node/fuse/timeouts.h"
#include "node/snapdir/snapshot_tree.h"
#include "runtime/base/number.h"

namespace plumeria::fuse {

using snapdir::is_in_snapshots;

// For an inode of .snapshots: how long the kernel may cache the names in it, and its attributes. A
// cached name would serve callers that handlers/live_permissions.h has not checked.
inline Timeouts timeouts_in_snapshots(fs::InodeNumber inode) {
  const bool changes = inode == snapdir::snapshot_directory;
  return {.name = {}, .attributes = changes ? cache_timeout_max : for_ever};
}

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
  // Answers a GETATTR or a STATX.
  void reply_attributes(const Request& request, const fs::Attributes& attributes,
                        Duration timeout) {
    if (request.opcode == opcode_statx) {
      replies_.with(request, encode_statx(attributes, timeout));
    } else {
      replies_.with(request, encode_attributes(attributes, timeout));
    }
  }

  CacheParts& cache_;
  KernelState& kernel_;
  fs::Operations& operations_;
  Replies& replies_;
};

}  // namespace plumeria::fuse
