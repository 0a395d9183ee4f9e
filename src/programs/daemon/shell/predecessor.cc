#include "programs/daemon/shell/predecessor.h"

#include <absl/strings/str_cat.h>

#include "node/fuse/connection/thread_state.h"
#include "programs/access/local/sockets.h"
#include "programs/daemon/dead_daemon.h"
#include "runtime/base/log/log.h"
#include "runtime/os/net/peer_user.h"

namespace plumeria::daemon::take_over {
namespace {

// A pause is given up after this time, and so much more for each name that the kernel has.
constexpr Duration pause_timeout = 5s, pause_timeout_per_name = 20us;
constexpr Duration supervision_interval = 1ms;

}  // namespace

struct Predecessor::Attempt {
  os::PacketSocket socket;
  int pid = 0;
  DaemonName name;
  fuse::Pause pause;
  TimePoint deadline{}, paused_at{};
  const char* awaited = "the store";
  lock::LeaseNumber lease{};  // the successor's, once this store is known to have it
  std::optional<mount::Inheritance> offered;
  Status status;  // An error ends the attempt.
};

Predecessor::Predecessor(PredecessorUses uses)
    : PredecessorUses(std::move(uses)),
      listener_(runtime_.executor, access::take_over_socket(session_.connection())) {
  const Status listening = listener_.listen(
      [this](os::PacketSocket socket) { tasks_.spawn(converse(std::move(socket))); });
  if (!listening) log_warning("--take-over will not work: " + listening.error().message());
}

Status Predecessor::check_is_free() const {
  if (attempt_ != nullptr) return fail_because(Errc::busy, "another take-over is under way");
  if (link_.traits().is_shared || !make_offer_().snapshot.empty()) return {};
  return fail_because(Errc::not_supported,
                      "an embedded mount holds its store alone; unmount it, and mount it again");
}

Task<void> Predecessor::converse(os::PacketSocket socket) {
  const Result<os::LocalPeer> peer = os::local_peer_of(socket.fd());
  if (!peer) co_return;
  Status admitted = fuse::check_successor(static_cast<std::uint32_t>(peer->process), peer->user);
  if (admitted) admitted = check_is_free();
  if (admitted) admitted = send(socket, make_offer_());
  if (!admitted) co_return refuse(socket, admitted.error());
  const auto hello = expect<Hello>(co_await socket.receive(runtime_.executor, answer_timeout));
  admitted = hello ? check_is_free() : fail(hello.error());
  if (admitted) admitted = session_.sync_loop().send(socket, Loop::letter);
  if (!admitted) co_return refuse(socket, admitted.error());

  log_info(absl::StrCat("process ", peer->process, " begins to take over"));
  const auto attempt = attempt_ =
      std::make_shared<Attempt>(Attempt{std::move(socket),
                                        peer->process,
                                        {hello->label, hello->daemon_id},
                                        session_.pause(daemon_.mount()),
                                        now() + preparation_timeout});
  tasks_.spawn(run_offer(attempt));
  const Status sent = co_await supervise(attempt);
  if (sent) co_return co_await leave(attempt);

  attempt->status = sent;
  attempt_ = nullptr;
  refuse(attempt->socket, sent.error());
  daemon_.mount().resume(attempt->lease);
  attempt->pause.resume();
  log_warning(absl::StrCat("the take-over by process ", attempt->pid, " has failed (",
                           sent.error().message(), "); this daemon goes on"));
}

// It may wait for the store beyond the end of the attempt, and then does nothing more.
Task<Status> Predecessor::offer_state(std::shared_ptr<Attempt> attempt) {
  if (link_.traits().is_shared) {
    // No name or number would tell this store from a copy of it.
    CO_TRY(const auto leases, co_await live_leases_of(link_, attempt->name));
    if (leases.empty()) co_return fail_because(Errc::mismatch, "it is a mount of another store");
    attempt->lease = leases.back();
    CO_TRY_STATUS(attempt->status);
  }
  CO_TRY_STATUS(co_await attempt->pause.prepare());

  attempt->paused_at = now();
  attempt->deadline = now() + pause_timeout;
  attempt->awaited = "running calls to end; see `plumeria top`";
  CO_TRY_STATUS(co_await attempt->pause.freeze());
  CO_TRY(attempt->offered, co_await daemon_.mount().bequeath(attempt->lease));
  State state{session_.save()};
  state.mount = *attempt->offered;
  session_.check_register(state);
  attempt->deadline += std::ssize(state.names) * pause_timeout_per_name;
  attempt->awaited = "the new daemon";
  co_return send(attempt->socket, state, session_.spill().fd());
}

Task<void> Predecessor::run_offer(std::shared_ptr<Attempt> attempt) {
  const Status offered = co_await offer_state(attempt);
  if (!offered) attempt->status = offered;
}

// Returns when Go has been sent, in the same step of the executor as the last check, or cannot be.
Task<Status> Predecessor::supervise(std::shared_ptr<Attempt> attempt) {
  for (;;) {
    CO_TRY_STATUS(attempt->status);
    if (daemon_.is_ending()) co_return fail_because(Errc::shut_down, "it is being unmounted");
    if (attempt->offered && !attempt->pause.is_intact()) {
      co_return fail_because(Errc::busy, "a waiting call went on at the wrong moment; try again");
    }
    if (attempt->socket.is_readable()) break;
    if (now() > attempt->deadline) {
      co_return fail_because(Errc::busy, absl::StrCat("gave up waiting for ", attempt->awaited));
    }
    co_await sleep_for(runtime_.world(), supervision_interval);
  }
  CO_TRY_STATUS(expect<Ready>(attempt->socket.receive(Duration())));
  if (!attempt->offered || !daemon_.mount().may_hand_over(*attempt->offered)) {
    co_return fail_because(Errc::busy, "the mount has changed during the pause; try again");
  }
  // Release the watchdog before sending Go. If this daemon died just after Go, its watchdog would
  // otherwise abort the connection that the successor is serving. Being without a watchdog for this
  // moment is safe, because the pause has left nothing in the kernel that could become stale.
  watchdog_.release_to(attempt->socket, Go::letter);
  const Status sent = send(attempt->socket, Go(), session_.device().fd());
  if (sent) {
    watchdog_.release();
  } else {
    watchdog_.watch(session_.device());
  }
  co_return sent;
}

// If the successor dies now, the mount is dead as after any crash, and this daemon leaves too.
Task<void> Predecessor::leave(std::shared_ptr<Attempt> attempt) {
  session_.handed_over();
  free_resources_();
  co_await daemon_.mount().hand_over();
  (void)send(attempt->socket, Freed());
  log_info(absl::StrCat("handed over to process ", attempt->pid, "; calls were paused for ",
                        (now() - attempt->paused_at) / 1ms, " ms"));
  const auto done = expect<Protected>(co_await attempt->socket.receive(runtime_.executor, 24h));
  if (!done) log_error("the new daemon has not finished the take-over: " + done.error().message());
  (void)send(attempt->socket, Bye{session_.missed_renames()});
  daemon_.handed_over();
}

}  // namespace plumeria::daemon::take_over
