// The requests to make everything durable that this mount has accepted: FUSE_SYNCFS, and the two
// ways of `plumeria sync`.
//
// Errors  The file system reports lost changes to one sync only, and this class repeats that once
//         for each user. FUSE_SYNCFS also comes from sync(2) and from a remount, which discard the
//         error, and the request does not tell. So a user's every FUSE_SYNCFS fails from then on,
//         until that user's `plumeria sync` has reported the loss.
#pragma once

#include <cstdint>
#include <set>

#include "node/fuse/handlers/handler.h"
#include "node/fuse/takeover/saved_session.h"

namespace plumeria::fuse {

class SyncRequests : public Handler {
 public:
  using Handler::Handler;

  // The kernel has written the dirty pages of mappings before it sends this.
  Task<void> syncfs(Request request);
  // Has the kernel write those pages first.
  Task<Status> sync(std::uint32_t uid);
  // ioctl_sync is sync(); there is no other command.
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
