// Requests to make everything durable that this mount has accepted: FUSE_SYNCFS, and the two ways
// of `plumeria sync`.
//
// Errors      The file system reports lost changes to one sync only. The kernel discards the result
//             for sync(2) and for a remount, so such an error is kept for the next caller.
// Threads     The executor's. Ownership: borrows everything it is given.
#pragma once

#include <cstdint>

#include "base/task.h"
#include "fs/operations.h"
#include "fuse/kernel_cache.h"
#include "fuse/replies.h"
#include "fuse/request.h"
#include "os/loop/real_world.h"

namespace plumeria::fuse {

class SyncRequests {
 public:
  SyncRequests(os::RealExecutor& executor, fs::Operations& operations, KernelCache& cache,
               Replies& replies)
      : executor_(executor), operations_(operations), cache_(cache), replies_(replies) {}

  // The kernel has written the dirty pages of mappings before it sends this.
  Task<void> syncfs(Request request);
  // Has the kernel write those pages first.
  Task<Status> sync();
  // ioctl_sync is sync(); there is no other command.
  Task<void> ioctl(Request request, std::uint32_t command);

 private:
  Task<Status> sync_and_take_error();

  os::RealExecutor& executor_;
  fs::Operations& operations_;
  KernelCache& cache_;
  Replies& replies_;
  Status unreported_;
};

}  // namespace plumeria::fuse
