#include "node/fuse/handlers/sync_requests.h"

#include <unistd.h>

#include <cerrno>
#include <utility>

#include "runtime/base/log/log.h"

namespace plumeria::fuse {

// With -o idmap the kernel names no user. Such callers fail until the daemon's user has been told.
Task<Status> SyncRequests::sync_for(std::uint32_t uid) {
  const std::uint64_t losses = operations_.losses_synced();
  const Status synced = co_await operations_.sync_everything();
  if (!synced && operations_.losses_synced() != losses) {
    log_warning("a user's syncfs(2) fails until that user's `plumeria sync` has reported this: " +
                synced.error().what);
    loss_ = synced;
    told_.clear();
  }
  if (uid == ~std::uint32_t{0}) uid = ::geteuid();
  co_return loss_ || told_.contains(uid) ? synced : loss_;
}

Task<void> SyncRequests::syncfs(Request request) {
  const Status synced = co_await sync_for(request.caller.uid);
  replies_.status(request, synced);
}

Task<Status> SyncRequests::sync(std::uint32_t uid) {
  co_await cache_.flush_mappings(uid);
  const Status synced = co_await sync_for(uid);
  if (!loss_) told_.insert(uid);
  co_return synced;
}

Task<void> SyncRequests::ioctl(Request request, std::uint32_t command) {
  if (command != ioctl_sync) {
    replies_.failed(request, ENOSYS);  // The kernel makes ENOTTY of it.
    co_return;
  }
  const Status synced = co_await sync(request.caller.uid);
  if (synced) {
    replies_.with(request, fuse_ioctl_out{});
  } else {
    replies_.failed(request, synced.error());
  }
}

void SyncRequests::save(SavedSession& saved) const {
  if (!loss_) saved.sync_loss = loss_.error().code;
  saved.users_told.assign(told_.begin(), told_.end());
}

void SyncRequests::restore(const SavedSession& saved) {
  if (saved.sync_loss) loss_ = fail(*saved.sync_loss, "an earlier daemon has lost changes");
  told_.insert(saved.users_told.begin(), saved.users_told.end());
}

}  // namespace plumeria::fuse
