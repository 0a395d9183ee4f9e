// Answers the requests to make all changes of this mount durable. They are FUSE_SYNCFS, and
// `plumeria sync`, which comes either through the daemon's socket or as an ioctl.
//
// Errors     The file system reports a loss of changes to only one sync. This class remembers the
//            loss, and reports it to each user. FUSE_SYNCFS also comes from sync(2) and from a
//            remount, which discard the error, and the daemon cannot tell those from syncfs(2). So
//            every FUSE_SYNCFS of a user fails until `plumeria sync` has reported the loss to that
//            user.
#pragma once

#include <cstdint>
#include <set>

#include "node/fuse/handlers/handler.h"
#include "node/fuse/takeover/saved_session.h"

namespace plumeria::fuse {

class SyncRequests : public Handler {
 public:
  using Handler::Handler;

  // Answers FUSE_SYNCFS. The kernel has written back the dirty pages of mappings before it sends
  // that request.
  Task<void> syncfs(Request request);
  // Does the work of `plumeria sync` for the user `uid`. It first makes the kernel write back the
  // dirty pages of mappings.
  Task<Status> sync(std::uint32_t uid);
  // Answers the command ioctl_sync by sync(). The caller of any other command gets ENOTTY.
  Task<void> ioctl(Request request, std::uint32_t command);

  // For a take-over.
  void save(SavedSession& saved) const;
  void restore(const SavedSession& saved);

 private:
  Task<Status> sync_for(std::uint32_t uid);

  Status loss_;                   // the last one, if there was any
  std::set<std::uint32_t> told_;  // the users to whom it has been reported
};

}  // namespace plumeria::fuse
