#include "programs/daemon/dead_daemon.h"

#include "lock_service/lockd/election/election.h"
#include "lock_service/lockd/election/term.h"
#include "node/fuse/timeouts.h"
#include "runtime/base/coro/async.h"
#include "runtime/net/transport.h"
#include "schema/lock/lease.h"
#include "schema/lock/messages.h"
#include "schema/lock/store_history.h"
#include "schema/lock/view.h"

namespace plumeria::daemon {
namespace {

// For so long after the death of a daemon, its kernel may still serve dentries and attributes.
constexpr Duration dead_mount_cache_time = fuse::cache_timeout_max + fuse::reply_timeout;
constexpr Duration abandon_again_after = 200ms;

void send_abandon(access::Link& link, lock::LeaseNumber lease) {
  lock::Header header{.lease = lease};
  if (const lock::SeenPosition* seen = link.seen_position()) header.position = seen->get();
  lock::Outbox outbox;
  outbox.add(lock::Abandon{"its daemon has died"});
  for (Bytes& bytes : outbox.take(header)) {
    link.transport().send(link.lock_server(), net::Channel::lock, std::move(bytes));
  }
}

}  // namespace

Task<Result<std::vector<lock::LeaseNumber>>> live_leases_of(access::Link& link, DaemonName daemon) {
  CO_TRY(const lockd::Sighting seen, co_await lockd::read_view(link.disk()));
  const std::string label = lock::recorded_label(daemon.label);
  std::vector<lock::LeaseNumber> leases;
  for (const lock::LeaseRecord& record : seen.view.leases) {
    if (record.instance >> lock::daemon_id_shift != daemon.id || record.label != label) continue;
    if (record.state == lock::LeaseState::live) leases.push_back(record.lease);
  }
  co_return leases;
}

Task<void> abandon_leases(World world, access::Link& link, DaemonName dead, TimePoint dead_since,
                          const bool* is_link_stopped) {
  const auto has_link = [=] { return is_link_stopped == nullptr || !*is_link_stopped; };
  co_await sleep_until(world.executor, dead_since + dead_mount_cache_time);
  while (has_link() && world.clock.now() < dead_since + abandon_timeout) {
    const auto leases = co_await live_leases_of(link, dead);
    if (!leases || leases->empty() || !has_link()) co_return;
    for (const lock::LeaseNumber lease : *leases) send_abandon(link, lease);
    co_await sleep_for(world, abandon_again_after);
  }
}

}  // namespace plumeria::daemon
