#include "fuse/sync_requests.h"

#include <cerrno>
#include <optional>
#include <utility>

#include "base/async.h"
#include "fuse/thread_state.h"
#include "fuse/wire.h"

namespace plumeria::fuse {

Task<Status> SyncRequests::sync_and_take_error() {
  const Status synced = co_await operations_.sync_everything();
  const Status earlier = std::exchange(unreported_, Status());
  co_return earlier ? synced : earlier;
}

Task<void> SyncRequests::syncfs(Request request) {
  const Status synced = co_await sync_and_take_error();
  // The caller's system call can be seen once it sleeps, which it does until it is answered.
  constexpr int looks_max = 1000;
  for (int look = 0; !synced && look < looks_max; ++look) {
    if (const std::optional<bool> discards = discards_sync_errors(request.thread)) {
      if (*discards) unreported_ = synced;
      break;
    }
    Promise<bool> later(executor_);
    executor_.at(executor_.now() + 1ms, [later]() mutable { later.set(true); });
    co_await later.future();
  }
  replies_.status(request, synced);
}

Task<Status> SyncRequests::sync() {
  co_await cache_.flush_mappings();
  co_return co_await sync_and_take_error();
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
