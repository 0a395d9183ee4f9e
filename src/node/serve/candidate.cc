#include "node/serve/candidate.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "file_system/recovery/stored_alloc_groups.h"
#include "lock_service/lockd/election/election.h"
#include "lock_service/lockd/election/term.h"
#include "node/serve/ballot/challenger.h"
#include "node/serve/ballot/incumbent.h"
#include "node/serve/replayer.h"
#include "runtime/base/check.h"
#include "runtime/base/coro/alarm.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/log/log.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/fault.h"

namespace plumeria::serve {
namespace {

using lockd::Election;

// How long a provisional coordinator stays without clerks, so that one command after another does
// not start a new one each time.
constexpr Duration provisional_idle_max = 1s;
constexpr Duration stuck_after_min = 10s;

bool is_beyond_retry(const Error& error) {
  return error.code == Errc::corrupt || error.code == Errc::version || error.code == Errc::access ||
         error.code == Errc::not_a_store || error.code == Errc::shut_down;
}

// A member under one coordinator. It lasts for one term only, so it never carries what a former
// coordinator told it into the next.
class Membership {
 public:
  Membership(World world, net::Transport& transport, const lock::Coordinator& coordinator,
             const std::string& own_address)
      : transport_(transport),
        term_(coordinator.lease),
        peer_(transport.connect(coordinator.address)),
        member_(world, transport, peer_, {.address = own_address}) {
    member_.start();
  }
  ~Membership() { transport_.forget(peer_); }

  bool is_under(const lock::Coordinator& coordinator) const { return term_ == coordinator.lease; }
  // A member gets lock groups only when every clerk has reported to it.
  bool has_groups() const { return member_.status().groups > 0; }
  bool is_cut_off() const { return !transport_.last_error(peer_).empty(); }
  bool is_connected() const { return transport_.is_connected(peer_); }
  lockd::Member& member() { return member_; }

 private:
  net::Transport& transport_;
  const lock::LeaseNumber term_;
  const net::PeerId peer_;
  lockd::Member member_;
};

}  // namespace

struct Candidate::State : lockd::Recoverer {
  State(World w, disk::VirtualDisk& d, net::Transport& t, CandidateOptions o)
      : world(w),
        disk(d),
        transport(t),
        options(std::move(o)),
        replayer(w, d, options.log_size, options.geometry) {}

  TimePoint now() const { return world.clock.now(); }
  Task<Status> run();
  Task<Result<bool>> stand();
  Task<Election::Verdict> judge(Election& election, const lockd::Sighting& seen);
  bool has_clerks() const;
  void watch_purpose();
  Status tolerate(const Error& error);
  void follow(const lock::Coordinator& coordinator);
  Task<Status> claim(std::uint64_t version);
  Task<Status> coordinate();
  Task<void> serve_while_needed();
  Task<void> replay_living_logs();
  Task<void> pause(Duration duration);
  Task<Status> recover(lock::LeaseNumber dead, std::uint32_t slot) override;

  World world;
  disk::VirtualDisk& disk;
  net::Transport& transport;
  const CandidateOptions options;
  Replayer replayer;
  disk::Prober prober{world.clock, [this] { return disk.probe_fence(); }};
  Electorate electorate{world, transport, [this](const lock::Vote& vote) {
                          return is_serving && !lock_server->is_over() ? incumbent->poll_for(vote)
                                                                       : lock::Poll();
                        }};
  std::optional<Challenger> challenger;
  std::optional<Membership> membership;
  std::unique_ptr<lockd::LockServer> lock_server;  // from a won claim to the end of that term
  std::optional<Incumbent> incumbent;              // for as long as `lock_server`
  bool is_serving = false, is_stopping = false, is_eligible = true;
  // It was asked to hand over, or could not fence. So it replaces no coordinator that it reaches.
  bool has_stepped_aside = false;
  TimePoint useful_at = now();
  Alarm purpose{world.executor, [this] { watch_purpose(); }};
  std::string last_complaint;
  Event woken{world.executor};
  Alarm alarm{world.executor, [this] { woken.notify_all(); }};
};

Task<Status> Candidate::State::run() {
  if (options.is_provisional && options.on_stuck) watch_purpose();
  for (;;) {
    const Result<bool> has_won = co_await stand();
    // If the coordinator does not answer, it notices by itself that the member is gone.
    if (membership && is_stopping && !has_won.value_or(false)) {
      (void)co_await membership->member().leave();
    }
    membership.reset();
    CO_TRY_STATUS(has_won);
    if (!*has_won) co_return Status{};
    const Status ended = co_await coordinate();
    if (options.is_provisional || is_stopping) co_return ended;
  }
}

// A clerk that waits for the store does not vote, but it still needs its coordinator afterwards.
bool Candidate::State::has_clerks() const {
  const auto is_connected = [](const lockd::LeaseStatus& one) { return !one.version.empty(); };
  return !electorate.electors().empty() ||
         std::ranges::any_of(lock_server->status().leases, is_connected);
}

void Candidate::State::watch_purpose() {
  const Duration lease = options.lease_duration;
  if (is_serving && (prober.age() < lease || has_clerks())) useful_at = now();
  if (now() - useful_at > std::max(2 * lease, stuck_after_min)) options.on_stuck();
  purpose.set(now() + lease / 2);
}

// ---- The election ----

// Returns true when this process has won, and false if it withdraws or is stopped.
Task<Result<bool>> Candidate::State::stand() {
  Election election({options.is_provisional, options.stalled_version, options.challenged_term});
  Duration lease_duration = options.lease_duration;
  while (!is_stopping) {
    const Result<lockd::Sighting> seen = co_await lockd::read_view(disk);
    if (is_stopping) break;
    if (seen) {
      lease_duration = seen->lease_duration_or(options.lease_duration);
      follow(seen->view.coordinator);
      const auto verdict = co_await judge(election, *seen);
      if (verdict == Election::Verdict::withdraw) break;
      if (verdict == Election::Verdict::claim) {
        const Status claimed = co_await claim(seen->version);
        if (claimed) co_return true;
        CO_TRY_STATUS(tolerate(claimed.error()));
      }
    } else {
      CO_TRY_STATUS(tolerate(seen.error()));
    }
    co_await pause(lockd::look_interval(lease_duration));
  }
  co_return false;
}

Task<Election::Verdict> Candidate::State::judge(Election& election, const lockd::Sighting& seen) {
  const lock::Coordinator& coordinator = seen.view.coordinator;
  useful_at = now();
  const Election::Verdict verdict = election.saw(now(), seen);
  if (!is_eligible) co_return Election::Verdict::wait;
  if (verdict != Election::Verdict::wait || !(membership || options.challenged_term)) {
    co_return verdict;
  }
  if (!challenger || challenger->term() != coordinator.lease) {
    challenger.emplace(world, disk, prober, electorate, options, coordinator.lease);
  }
  const bool has_cause =
      !membership || membership->is_cut_off() || (coordinator.misses_disk && !has_stepped_aside);
  // A member that some clerk cannot reach gets no groups, and has no precedence.
  const bool has_precedence =
      coordinator.is_provisional && membership && membership->has_groups() && !has_stepped_aside;
  const bool has_won = co_await challenger->step(seen.view, has_cause, has_precedence);
  co_return has_won ? Election::Verdict::claim : verdict;
}

Status Candidate::State::tolerate(const Error& error) {
  if (is_beyond_retry(error)) return fail(error);
  if (error.code == Errc::mismatch) return {};  // Another process was faster.
  const std::string complaint = error.message();
  if (std::exchange(last_complaint, complaint) != complaint) {
    log_warning(absl::StrCat("candidate: ", complaint, "; trying again"));
  }
  return {};
}

// Makes a permanent candidate a member under `coordinator`.
void Candidate::State::follow(const lock::Coordinator& coordinator) {
  if (options.is_provisional || (membership && membership->is_under(coordinator))) return;
  membership.reset();
  // The view has this process's own address if a former process listened there.
  if (coordinator.address.empty() || coordinator.address == options.address) return;
  log_info(absl::StrCat("candidate: the coordinator is at ", coordinator.address));
  membership.emplace(world, transport, coordinator, options.address);
}

Task<Status> Candidate::State::claim(std::uint64_t version) {
  const lockd::LockServerOptions lock_options{.lease_duration = options.lease_duration,
                                              .silence_limit = options.silence_limit,
                                              .program_deadline = options.program_deadline,
                                              .prober = &prober,
                                              .read_inode_counts = &recovery::read_inode_counts};
  auto server = std::make_unique<lockd::LockServer>(world, transport, disk, *this, lock_options);
  lockd::Candidacy candidacy{options.address, options.label, options.is_provisional};
  CO_TRY_STATUS(co_await server->claim(version, std::move(candidacy)));
  lock_server = std::move(server);
  co_return Status{};
}

// ---- The term ----

Task<Status> Candidate::State::coordinate() {
  log_info(absl::StrCat("this process is the ", options.is_provisional ? "provisional " : "",
                        "coordinator of epoch ", raw(lock_server->view().epoch), ", at ",
                        options.address));
  if (planted(Fault::live_logs_replayed)) co_await replay_living_logs();
  lock_server->serve();
  incumbent.emplace(world, disk, *lock_server, electorate, options);
  is_serving = true;
  electorate.poll();
  co_await serve_while_needed();
  is_serving = false;
  has_stepped_aside = incumbent->is_handing_over() || lock_server->cannot_fence();
  electorate.poll();
  const Status ended = co_await lock_server->stop();
  co_await incumbent->stop();
  incumbent.reset();
  disk.forget(lock_server->own_lease());
  lock_server.reset();
  co_return ended;
}

Task<void> Candidate::State::serve_while_needed() {
  // The starter of a provisional coordinator must first find it, connect and join.
  TimePoint needed_until = now() + std::max(provisional_idle_max, options.lease_duration / 2);
  lock::LeaseNumber next_lease = lock_server->view().next_lease;
  bool is_leaving = false;
  while (!lock_server->is_over()) {
    incumbent->tick();
    if (is_stopping && !std::exchange(is_leaving, true)) incumbent->leave_machine();
    if (is_stopping && !incumbent->is_handing_over()) break;
    const bool has_had_join = lock_server->view().next_lease != next_lease;
    next_lease = lock_server->view().next_lease;
    if (has_had_join || !lock_server->is_idle()) needed_until = now() + provisional_idle_max;
    if (options.is_provisional && now() >= needed_until) break;
    co_await pause(lockd::look_interval(options.lease_duration));
  }
}

// The planted fault: what a server of a directory does after an unclean end.
Task<void> Candidate::State::replay_living_logs() {
  recovery::ReplayOptions replay{.log_size = options.log_size,
                                 .geometry = options.geometry,
                                 .lease = lock_server->own_lease(),
                                 .all_logs = true};
  (void)co_await recovery::replay(world, disk, lock_server->slots_in_use(), std::move(replay));
}

// Only a repair has a lease that is `in_process` here, and it was the store's only writer.
Task<Status> Candidate::State::recover(lock::LeaseNumber dead, std::uint32_t slot) {
  const bool was_alone = lock_server->view().find(dead)->in_process;
  return replayer.recover(dead, slot, lock_server->own_lease(), was_alone);
}

// Returns early at a call of stop().
Task<void> Candidate::State::pause(Duration duration) {
  alarm.set(now() + duration);
  co_await woken.next();
}

// ---- The interface ----

Candidate::Candidate(World world, disk::VirtualDisk& disk, net::Transport& transport,
                     CandidateOptions options)
    : state_(std::make_unique<State>(world, disk, transport, std::move(options))) {}
Candidate::~Candidate() = default;

Task<Status> Candidate::run() { return state_->run(); }

void Candidate::stop() {
  state_->is_stopping = true;
  state_->woken.notify_all();
}

void Candidate::set_eligible(bool is_eligible) { state_->is_eligible = is_eligible; }

Status Candidate::hand_over(const std::string& to) {
  CHECK(state_->is_serving);
  return state_->incumbent->hand_over(to);
}

Candidate::Role Candidate::role() const {
  if (state_->is_serving && !state_->lock_server->is_over()) return Role::coordinator;
  return state_->membership ? Role::member : Role::waiting;
}

bool Candidate::has_settled() const {
  const std::optional<Membership>& under = state_->membership;
  return under ? under->is_connected() || under->is_cut_off() : state_->is_serving;
}

ServerStatus Candidate::status() const {
  CHECK(state_->is_serving);
  ServerStatus status = state_->replayer.counters();
  status.was_clean = true;  // The end of a coordinator loses no write.
  status.locks = state_->lock_server->status();
  return status;
}

lockd::LockServer& Candidate::locks() {
  CHECK(state_->is_serving);
  return *state_->lock_server;
}

const lockd::Member& Candidate::member() const {
  CHECK(state_->membership.has_value());
  return state_->membership->member();
}

}  // namespace plumeria::serve
