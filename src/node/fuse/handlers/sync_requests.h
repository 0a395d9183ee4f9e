// Answers the requests to make all changes of this mount durable. They are FUSE_SYNCFS, and
// `plumeria sync`, which comes either through the daemon's socket or as an ioctl.
//
// Errors     They fail while their caller has an unacknowledged loss. Only `plumeria sync` can
//            acknowledge one, because FUSE_SYNCFS also comes from sync(2) and from a remount, which
//            discard the error. The daemon's user counts as root.
#pragma once

#include <cstdint>

#include "node/fuse/handlers/handler.h"
#include "node/fuse/losses/loss_reporter.h"

namespace plumeria::fuse {

class SyncRequests : public Handler {
 public:
  SyncRequests(CacheParts& cache, LossReporter& losses) : Handler(cache), losses_(losses) {}

  // Answers FUSE_SYNCFS. The kernel has written back the dirty pages of mappings before it sends
  // that request.
  Task<void> syncfs(Request request);
  // Does the work of `plumeria sync`. It first makes the kernel write back the dirty pages of the
  // caller's mappings.
  Task<Status> sync(fs::Author caller);
  // Does the work of a WRITE of the sync page, whose caller is unknown and counts as root. The
  // kernel has sent the dirty pages of mappings before, but may not have waited for them.
  Task<Status> sync_for_page();
  // Answers ioctl_sync and ioctl_acknowledge. The caller of any other command gets ENOTTY.
  Task<void> ioctl(Request request, std::uint32_t command);

 private:
  Task<Status> sync_for(fs::Author caller);
  Status report_to(const fs::Author& caller);
  void acknowledge(const Request& request, const fs::Author& caller);

  LossReporter& losses_;
};

}  // namespace plumeria::fuse
