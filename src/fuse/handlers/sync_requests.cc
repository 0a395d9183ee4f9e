#include "fuse/handlers/sync_requests.h"

#include <cerrno>
#include <utility>

#include "base/log.h"

namespace plumeria::fuse {

Task<void> SyncRequests::syncfs(Request request) {
  const Status synced = co_await operations_.sync_everything();
  if (!synced && synced.error().code == Errc::io && unreported_) {
    log_warning("syncfs(2) fails until `plumeria sync` has reported this: " + synced.error().what);
    unreported_ = synced;
  }
  replies_.status(request, synced ? unreported_ : synced);
}

Task<Status> SyncRequests::sync() {
  co_await cache_.flush_mappings();
  const Status synced = co_await operations_.sync_everything();
  const Status earlier = std::exchange(unreported_, Status());
  co_return earlier ? synced : earlier;
}

Task<void> SyncRequests::ioctl(Request request, std::uint32_t command) {
  if (command != ioctl_sync) {
    replies_.failed(request, ENOSYS);  // The kernel makes ENOTTY of it.
    co_return;
  }
  const Status synced = co_await sync();
  if (synced) {
    replies_.with(request, fuse_ioctl_out{});
  } else {
    replies_.failed(request, synced.error());
  }
}

}  // namespace plumeria::fuse
