#include "daemon/dead_daemon.h"

#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>

#include <cstdlib>
#include <utility>

#include "access/identity.h"
#include "base/checksum.h"
#include "base/coro/async.h"
#include "base/log/log.h"
#include "fuse/timeouts.h"
#include "lock/messages.h"
#include "lock/view.h"
#include "lockd/election/term.h"
#include "os/net/local_sockets.h"

namespace plumeria::cli {
namespace {

// For so long after the death of a daemon, its kernel may still serve dentries and attributes.
constexpr Duration dead_mount_cache_time = fuse::cache_timeout_max + fuse::reply_timeout;
constexpr Duration abandon_again_after = 200ms;
constexpr Duration abandon_timeout = 60s;

void send_abandon(MountSource& source, lock::LeaseNumber lease) {
  lock::Header header{.lease = lease};
  if (const lock::SeenPosition* seen = source.seen_position()) header.position = seen->get();
  lock::Outbox outbox;
  outbox.add(lock::Abandon{"its daemon has died"});
  for (Bytes& bytes : outbox.take(header)) {
    source.transport().send(source.lock_server(), net::Channel::lock, std::move(bytes));
  }
}

// The leases are looked up in the view, because a number would mean another mount's lease if the
// store had been replaced meanwhile.
Task<void> abandon_leases(World world, MountSource& source, DaemonName dead, TimePoint dead_since) {
  co_await sleep_until(world.executor, dead_since + dead_mount_cache_time);
  const std::string label = lock::recorded_label(dead.label);
  while (world.clock.now() < dead_since + abandon_timeout) {
    const Result<lockd::Sighting> seen = co_await lockd::read_view(source.disk());
    if (!seen) co_return;
    bool has_lease = false;
    for (const lock::LeaseRecord& record : seen->view.leases) {
      if (record.instance >> lock::daemon_id_shift != dead.id || record.label != label) continue;
      if (record.state != lock::LeaseState::live) continue;
      send_abandon(source, record.lease);
      has_lease = true;
    }
    if (!has_lease) co_return;
    co_await sleep_for(world, abandon_again_after);
  }
}

}  // namespace

// A coordinator is left to the living mounts. If there are none, nobody waits for the lease.
void abandon_leases_and_exit(const Target& target, const DaemonName& dead) {
  set_log_sink([](Severity, std::string_view) {});
  Runtime runtime;
  const TimePoint dead_since = runtime.executor.now();
  os::AsioTransport transport(runtime.executor, runtime.random,
                              secured({.retry_max = reconnect_pause_max}));
  const auto source = make_source(runtime, transport, target, {.starts_candidates = false});
  const Tell tell_nobody = [](std::string_view) {};
  if (source && runtime.executor.run_until_done((*source)->start(abandon_timeout, tell_nobody))) {
    runtime.executor.run_until_done(abandon_leases(runtime.world(), **source, dead, dead_since));
  }
  std::_Exit(EXIT_SUCCESS);
}

// The label has the host's name, which may change with the container.
std::unique_ptr<os::LifeNote> succeed_dead_daemon(World world, MountSource& source,
                                                  const Target& target, const DaemonName& own,
                                                  TaskScope& tasks) {
  os::make_socket_directory();
  if (!os::is_socket_directory_trusted()) return nullptr;
  const std::string place = target.text + own.label.substr(own.label.find(':'));
  auto note = std::make_unique<os::LifeNote>(
      absl::StrCat(os::socket_directory(), "/", absl::Hex(checksum(as_bytes(place))), ".life"),
      absl::StrCat(own.id, " ", own.label));
  const std::string& left = note->of_predecessor();
  const std::size_t space = left.find(' ');
  DaemonName dead;
  if (space != std::string::npos && absl::SimpleAtoi(left.substr(0, space), &dead.id)) {
    dead.label = left.substr(space + 1);
    tasks.spawn(abandon_leases(world, source, std::move(dead), world.clock.now()));
  }
  return note;
}

}  // namespace plumeria::cli
