#include "node/fuse/handlers/sync_requests.h"

#include <unistd.h>

#include <cerrno>
#include <string>

namespace plumeria::fuse {
namespace {

static_assert(mount::UnacknowledgedLosses::report_max <= loss_report_size);

// The daemon's user can read the log, which has the paths of all users.
std::uint32_t acts_as(const fs::Author& caller) {
  return caller.uid == ::geteuid() ? 0 : caller.uid;
}

}  // namespace

Status SyncRequests::report_to(const fs::Author& caller) {
  (void)losses_.is_stopped(caller);  // That forgets an earlier session with the same id.
  return losses_.unacknowledged().report(
      {.process = caller.process, .uid = acts_as(caller), .group = caller.group});
}

// The file system reports each loss to one sync, whoever the caller is. That matters only for a
// loss without an author or a path, which then becomes this caller's.
Task<Status> SyncRequests::sync_for(fs::Author caller) {
  const std::uint64_t losses = operations_.losses_synced();
  const Status synced = co_await operations_.sync_everything();
  const bool reports_loss = !synced && operations_.losses_synced() != losses;
  if (reports_loss && losses_.unacknowledged().empty()) {
    losses_.unacknowledged().name("(see the mount's log)", caller.uid);
    losses_.changes_lost({});
  }
  const Status acknowledged = report_to(caller);
  co_return synced || (reports_loss && acknowledged) ? acknowledged : synced;
}

Task<void> SyncRequests::syncfs(Request request) {
  const Status synced = co_await sync_for(losses_.author_of(request.thread, request.caller.uid));
  replies_.status(request, synced);
}

Task<Status> SyncRequests::sync(fs::Author caller) {
  co_await cache_.flush_mappings(caller.uid);
  co_return co_await sync_for(caller);
}

// The kernel holds the second WRITE of a page back until the first is answered.
Task<Status> SyncRequests::sync_for_page() {
  for (int round = 0; round < 2; ++round) co_await cache_.pages.wait_for_sent_pages(std::nullopt);
  if (kernel_.connection.has_ended()) co_return fail(Errc::shut_down);
  co_return co_await sync_for(fs::Author());
}

void SyncRequests::acknowledge(const Request& request, const fs::Author& caller) {
  const Status losses = report_to(caller);
  std::string reply(sizeof(fuse_ioctl_out), '\0');
  if (!losses) reply += losses.error().message();
  if (replies_.send(request, reply.data(), reply.size()) != 0) return;
  losses_.unacknowledged().acknowledge(acts_as(caller));
}

Task<void> SyncRequests::ioctl(Request request, std::uint32_t command) {
  const fs::Author caller = losses_.author_of(request.thread, request.caller.uid);
  if (command == ioctl_acknowledge) co_return acknowledge(request, caller);
  // The kernel makes ENOTTY of it.
  if (command != ioctl_sync) co_return replies_.failed(request, ENOSYS);
  const Status synced = co_await sync(caller);
  if (synced) {
    replies_.with(request, fuse_ioctl_out{});
  } else {
    replies_.failed(request, synced.error());
  }
}

}  // namespace plumeria::fuse
