#include "lock_service/clerk/clerk.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

#include "lock_service/clerk/changes/access_pages.h"
#include "lock_service/clerk/changes/change_feed.h"
#include "lock_service/clerk/changes/notices.h"
#include "lock_service/clerk/changes/use_questions.h"
#include "lock_service/clerk/file_locks/file_lock_calls.h"
#include "lock_service/clerk/lease/lease_client.h"
#include "lock_service/clerk/locks/locks.h"
#include "lock_service/clerk/ranges/ranges.h"
#include "lock_service/clerk/servers/lock_servers.h"
#include "runtime/base/coro/alarm.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/log/limited_log.h"
#include "runtime/base/log/log.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"
#include "schema/lock/messages.h"

namespace plumeria::clerk {

// The parts of a clerk. State passes each message and each tick to the part that it concerns.
struct Clerk::State {
  State(World w, net::Transport& t, net::PeerId coordinator, ClerkOptions o)
      : world(w),
        transport(t),
        options(std::move(o)),
        seen(options.seen_position != nullptr ? *options.seen_position : own_seen),
        servers(w, t, coordinator, seen),
        locks(w, options, servers, [this] { rearm(); }),
        ranges(
            w, options, servers, [this] { return usable(); }, [this] { rearm(); }),
        file_locks(
            w, servers, [this] { return usable() && !lease_client.join_result().is_read_only; },
            [this] { rearm(); }),
        lease_client(w, options, servers, locks, ranges, file_locks, [this] { rearm(); }) {}

  TimePoint now() const { return world.clock.now(); }
  bool usable() const { return !lease_client.is_over() && lease_client.lease().usable(now()); }

  bool pin_now(LockName name, Mode mode);
  Task<Result<Pin>> pin(Clerk& clerk, LockName name, Mode mode, WaitPolicy policy,
                        std::source_location by, std::uint64_t request = 0);
  Task<Result<Pin>> wait_for_pin(Clerk& clerk, LockName name, Mode mode, WaitPolicy policy,
                                 std::source_location by, std::uint64_t request);

  void receive(net::PeerId from, ByteView bytes);
  bool is_refused(const lock::Message& from_coordinator);
  void note_recoveries(const lock::Header& header);
  void receive_of_lease(std::size_t server, const lock::Header& header, const lock::Item& item);
  void receive_of_epoch(std::size_t server, const lock::Item& item);
  void exceeded(const lock::Exceeded& item);
  void connected(net::PeerId peer);
  void ask_again();

  void tick();
  void rearm() { alarm.set(next_tick()); }
  TimePoint next_tick() const;

  World world;
  net::Transport& transport;
  ClerkOptions options;
  lock::SeenPosition own_seen;
  lock::SeenPosition& seen;
  Alarm alarm{world.executor, [this] { tick(); }};
  LockServers servers;
  Locks locks;
  Ranges ranges;
  FileLockCalls file_locks;
  LeaseClient lease_client;
  AccessPages access_pages{world, servers, lease_client};
  ChangeFeed changes{world, servers, lease_client};
  Notices notices{world, servers, locks, lease_client};
  UseQuestions use_questions{world, servers, locks, lease_client};
  std::uint64_t messages_received = 0;
  TimePoint shed_at = TimePoint::min();  // when unused locks were last released because of a bound
  LimitedLog excesses;
  // The newest epoch that a server has sent, and the highest count of recovered leases in that
  // epoch.
  std::pair<lock::Epoch, std::uint64_t> recoveries{};
  // The number of the last lock::CountInodes, the last answer, and the wait for the next one.
  std::uint64_t count_serial = 0;
  lock::InodesCounted counted;
  Event count_ends{world.executor};
};

// ---- Messages ----

void Clerk::State::receive(net::PeerId from, ByteView bytes) {
  const std::size_t server = servers.find(from);
  if (server == servers.count() || lease_client.has_left()) return;
  auto message = lock::decode_message(bytes, lock::Direction::from_server);
  if (!message) {
    log_warning(absl::StrCat("clerk: ", message.error().message()));
    transport.disconnect(from, message.error().message());
    return;
  }
  ++messages_received;
  if (server == LockServers::coordinator && is_refused(*message)) return rearm();
  const lock::Header& header = message->header;
  note_recoveries(header);
  for (const lock::Item& item : message->items) {
    if (server == LockServers::coordinator && lease_client.receive(header, item)) continue;
    if (!servers.is_at(server, header.server)) break;
    if (!lease_client.has(header.lease)) {
      rarely<"clerk: a message of another lease">();
      continue;
    }
    receive_of_lease(server, header, item);
  }
  access_pages.look_at_lease();
  rearm();
}

// Notes the position of the coordinator's store, or loses the lease if that store has gone back in
// time.
bool Clerk::State::is_refused(const lock::Message& from_coordinator) {
  for (const lock::Item& item : from_coordinator.items) {
    if (std::holds_alternative<lock::RolledBack>(item)) seen.set_rolled_back();
  }
  if (seen.is_rolled_back()) {
    lease_client.rolled_back();
    return true;
  }
  seen.update(from_coordinator.header.position);
  return false;
}

// Calls on_fence if the header shows that a lease may have been fenced. That is so if the count of
// recovered leases has grown, and also if the epoch has. Each coordinator counts from zero, so a
// new epoch may hide a recovery by the previous coordinator.
void Clerk::State::note_recoveries(const lock::Header& header) {
  const std::pair announced(header.epoch, header.recoveries());
  if (announced <= recoveries) return;
  recoveries = announced;
  if (options.on_fence && !planted(Fault::recovery_not_announced)) options.on_fence();
}

// An item about a lock is accepted from any epoch in which the sender has had that lock. All other
// items must be of the newest epoch.
void Clerk::State::receive_of_lease(std::size_t server, const lock::Header& header,
                                    const lock::Item& item) {
  if (const auto* grant = std::get_if<lock::Grant>(&item)) {
    if (!servers.has(server, grant->name, header.epoch)) return;
    grant->range ? ranges.granted(*grant) : locks.granted(*grant, /*is_listened=*/false);
  } else if (const auto* listened = std::get_if<lock::ListenedGrant>(&item)) {
    if (servers.has(server, listened->name, header.epoch)) {
      locks.granted(*listened, /*is_listened=*/true);
    }
  } else if (const auto* used = std::get_if<lock::UsedGrant>(&item)) {
    if (servers.has(server, used->grant.name, header.epoch)) {
      locks.granted(used->grant, used->is_listened, used->users);
    }
  } else if (const auto* asked = std::get_if<lock::UseQuestionForwarded>(&item)) {
    if (servers.has(server, asked->question.name, header.epoch)) use_questions.receive(*asked);
  } else if (const auto* answer = std::get_if<lock::UseAnswer>(&item)) {
    if (servers.has(server, answer->question.name, header.epoch)) use_questions.receive(*answer);
  } else if (const auto* listeners = std::get_if<lock::Listeners>(&item)) {
    const LockName name = lock::listener_lock_of(listeners->inode);
    if (servers.has(server, name, header.epoch)) notices.receive(*listeners);
  } else if (const auto* forwarded = std::get_if<lock::NoticeForwarded>(&item)) {
    const LockName name = lock::listener_lock_of(forwarded->notice.change.inode);
    if (servers.has(server, name, header.epoch)) notices.receive(*forwarded);
  } else if (const auto* confirmed = std::get_if<lock::NoticeConfirmed>(&item)) {
    notices.receive(*confirmed);
  } else if (const auto* images = std::get_if<lock::GrantImages>(&item)) {
    if (servers.has(server, images->name, header.epoch)) locks.keep_for_grant(*images);
  } else if (const auto* intact = std::get_if<lock::Intact>(&item)) {
    if (servers.has(server, intact->name, header.epoch)) locks.intact(*intact);
  } else if (const auto* refused = std::get_if<lock::Refused>(&item)) {
    if (!servers.has(server, refused->name, header.epoch)) return;
    refused->range ? ranges.refused(*refused) : locks.refused(*refused);
  } else if (const auto* excess = std::get_if<lock::Exceeded>(&item)) {
    if (servers.has(server, excess->request.name, header.epoch)) exceeded(*excess);
  } else if (const auto* revoke = std::get_if<lock::Revoke>(&item)) {
    if (!servers.has(server, revoke->name, header.epoch)) return;
    if (!lock::is_dispensable(revoke->name, revoke->is_try)) {
      lease_client.note_wanted(revoke->name, revoke->sequence);
    }
    revoke->range ? ranges.revoked(*revoke) : locks.revoked(*revoke);
  } else if (const auto* recall = std::get_if<lock::Recall>(&item)) {
    lease_client.note_wanted(recall->name, lock::Sequence::none);
    if (servers.has(server, recall->name, header.epoch)) locks.deltas().recalled(recall->name);
  } else if (header.epoch == servers.epoch()) {
    receive_of_epoch(server, item);
    rearm();
  } else {
    rarely<"clerk: a message of another epoch">();
  }
}

void Clerk::State::receive_of_epoch(std::size_t server, const lock::Item& item) {
  if (const auto* received = std::get_if<lock::ReportReceived>(&item)) {
    if (servers.report_received(server, received->page)) ask_again();
  } else if (std::get_if<lock::Ready>(&item) != nullptr) {
    ask_again();
  } else if (std::get_if<lock::Pong>(&item) != nullptr) {
    servers.answered(server);
  } else if (server != LockServers::coordinator) {
    return;  // Only the coordinator may send the other items.
  } else if (const auto* answer = std::get_if<lock::Renewed>(&item)) {
    lease_client.renewed(answer->sent, answer->terms, answer->wall);
  } else if (const auto* file_lock = std::get_if<lock::FileLockAnswer>(&item)) {
    if (file_lock->result == lock::FileLockResult::exceeded) {
      excesses.line(now(), Severity::warning, "clerk: this machine has too many file locks");
    }
    file_locks.answered(*file_lock);
  } else if (const auto* recall = std::get_if<lock::DelegationRecall>(&item)) {
    file_locks.recalled(recall->inode);
  } else if (const auto* wanted = std::get_if<lock::FiguresWanted>(&item)) {
    if (options.monitor != nullptr) options.monitor->figures_wanted(wanted->inode);
  } else if (const auto* inodes = std::get_if<lock::InodesCounted>(&item)) {
    if (inodes->serial != count_serial) return;
    counted = *inodes;
    count_ends.notify_all();
  } else if (const auto* page = std::get_if<lock::AccessPage>(&item)) {
    access_pages.receive(*page);
  } else if (const auto* reads = std::get_if<lock::AccessesForwarded>(&item)) {
    access_pages.receive(*reads);
  } else if (const auto* stored = std::get_if<lock::AccessesStored>(&item)) {
    access_pages.receive(*stored);
  } else if (const auto* demand = std::get_if<lock::ChangesWanted>(&item)) {
    changes.receive(*demand);
  } else if (const auto* forwarded = std::get_if<lock::ChangesForwarded>(&item)) {
    changes.receive(*forwarded);
  } else if (const auto* evicted = std::get_if<lock::Evicted>(&item)) {
    if (options.on_evicted && !lease_client.is_over()) options.on_evicted(evicted->why);
  }
}

// Cached locks must not make a call fail. So the request is left to be repeated if there were any
// to release, or if it was sent before their release.
void Clerk::State::exceeded(const lock::Exceeded& item) {
  const lock::Refused& request = item.request;
  const std::optional<TimePoint> sent =
      request.range ? ranges.programs().sent_at(request) : locks.core().sent_at(request);
  if (!sent || *sent <= shed_at || lease_client.is_over()) return;
  const bool has_shed_ranges = ranges.shed(request.name);
  if (locks.shed() || has_shed_ranges) {
    shed_at = now();
    return;
  }
  excesses.line(now(), Severity::warning, "clerk: " + item.why);
  request.range ? ranges.exceeded(item) : locks.exceeded(item);
}

void Clerk::State::connected(net::PeerId peer) {
  const std::size_t server = servers.find(peer);
  if (server == servers.count() || lease_client.is_over()) return;
  if (server == LockServers::coordinator) lease_client.connected();
  if (!lease_client.is_joined()) return;
  servers.connected(server);
  if (server == LockServers::coordinator) access_pages.begin_round();
  ask_again();
}

void Clerk::State::ask_again() {
  file_locks.ask_again();
  ranges.ask_again();
  locks.ask_again();
  notices.ask_again();
}

// ---- Time ----

void Clerk::State::tick() {
  if (seen.is_rolled_back()) lease_client.rolled_back();  // The disk may have been told first.
  if (servers.is_certificate_revoked())
    lease_client.denied("this machine's certificate has been revoked");
  if (lease_client.is_over()) return;
  lease_client.look_at_lease();
  servers.tick();
  file_locks.tick();
  lease_client.repeat();
  ranges.tick();
  locks.tick();
}

TimePoint Clerk::State::next_tick() const {
  if (lease_client.is_over()) return TimePoint::max();
  return std::min({locks.core().next_tick(), ranges.next_tick(), lease_client.next_tick(),
                   file_locks.next_tick(), servers.next_tick()});
}

// ---- Pins ----

bool Clerk::State::pin_now(LockName name, Mode mode) {
  const TimePoint time = now();
  return lease_client.lease().usable(time) && locks.try_pin(time, name, mode);
}

Task<Result<Pin>> Clerk::State::pin(Clerk& clerk, LockName name, Mode mode, WaitPolicy policy,
                                    std::source_location by, std::uint64_t request) {
  if (options.observer != nullptr && policy != WaitPolicy::try_only) {
    options.observer->asked(name, by);
  }
  if (pin_now(name, mode)) return Task<Result<Pin>>::ready(clerk.give(name, mode, by));
  return wait_for_pin(clerk, name, mode, policy, by, request);
}

Task<Result<Pin>> Clerk::State::wait_for_pin(Clerk& clerk, LockName name, Mode mode,
                                             WaitPolicy policy, std::source_location by,
                                             std::uint64_t request) {
  lease_client.look_at_lease();
  if (lease_client.is_over()) co_return fail(lease_client.why_over());
  CO_TRY_STATUS(clerk.check_mode(mode));
  const TimePoint began = now();
  CO_TRY_STATUS(co_await locks.wait_for_pin(name, mode, policy, request));
  if (options.monitor != nullptr && policy != WaitPolicy::try_only) {
    options.monitor->waited(name, now() - began);
  }
  co_return clerk.give(name, mode, by);
}

Pin Clerk::give(LockName name, Mode mode, std::source_location by) {
  LockObserver* const observer = state_->options.observer;
  return Pin(observer == nullptr ? this : &observer->pinned(*this, name, mode, by), name, mode);
}

Task<Result<Pin>> Clerk::acquire(LockName name, Mode mode, std::source_location by) {
  return state_->pin(*this, name, mode, WaitPolicy::always, by);
}

Task<Result<Pin>> Clerk::acquire_unless_revoked(LockName name, Mode mode, std::source_location by) {
  return state_->pin(*this, name, mode, WaitPolicy::unless_revoked, by);
}

Task<Result<Pin>> Clerk::try_acquire(LockName name, Mode mode, std::source_location by) {
  return state_->pin(*this, name, mode, WaitPolicy::try_only, by);
}

Task<Result<Pin>> Clerk::acquire_until_cancelled(LockName name, Mode mode, bool is_try,
                                                 std::uint64_t request) {
  CHECK(request != 0);
  return state_->pin(*this, name, mode, is_try ? WaitPolicy::try_only : WaitPolicy::always,
                     std::source_location::current(), request);
}

void Clerk::cancel(std::uint64_t request) {
  state_->locks.cancel(request);
  state_->ranges.cancel(request);
}

Ranges& Clerk::ranges() { return state_->ranges; }
Deltas& Clerk::deltas() { return state_->locks.deltas(); }
AccessPages& Clerk::access_pages() { return state_->access_pages; }
ChangeFeed& Clerk::changes() { return state_->changes; }
Notices& Clerk::notices() { return state_->notices; }
UseQuestions& Clerk::use_questions() { return state_->use_questions; }

std::optional<Pin> Clerk::try_local(LockName name, Mode mode, std::source_location by) {
  if (!state_->pin_now(name, mode)) return std::nullopt;
  return give(name, mode, by);
}

std::optional<Pin> Clerk::try_local_to_invalidate(LockName name, Mode mode,
                                                  std::source_location by) {
  if (!lasts() || !state_->locks.try_pin_first(state_->now(), name, mode)) return std::nullopt;
  return give(name, mode, by);
}

std::optional<Pin> Clerk::try_local_beside(LockName name, std::source_location by) {
  if (!usable() || !state_->locks.try_pin_beside(state_->now(), name)) return std::nullopt;
  return give(name, Mode::shared, by);
}

bool Clerk::awaits_greater_lock(LockName name, Duration age) const {
  return name < state_->locks.greatest_awaited(age);
}

void Clerk::weaken(Pin& pin) {
  CHECK(pin.mode_ == Mode::exclusive);
  pin.mode_ = Mode::shared;
  state_->locks.weaken(pin.name_);
}

void Clerk::unpin(LockName name, Mode mode) { state_->locks.unpin(name, mode); }

Task<std::size_t> Clerk::prefetch(std::vector<LockName> names, Mode mode, Take take,
                                  std::source_location by) {
  State& s = *state_;
  if (s.lease_client.is_over() || !check_mode(mode)) co_return 0;
  if (s.options.observer != nullptr && take == Take::always) {
    for (const LockName name : names) s.options.observer->asked(name, by);
  }
  co_return co_await s.locks.prefetch(std::move(names), mode, take);
}

void Clerk::end_prefetches() { state_->locks.end_prefetches(); }
void Clerk::give_back(LockName name) { state_->locks.give_back(name); }
void Clerk::downgrade(LockName name) { state_->locks.downgrade(name); }
void Clerk::used_unseen(LockName name) { state_->locks.used_unseen(name); }
void Clerk::left_unused(LockName name) { state_->locks.left_unused(name); }
void Clerk::postpone_revoke(LockName name, Duration time) {
  state_->locks.postpone_revoke(name, time);
}
void Clerk::declare_unchanged(LockName name, bool retains) {
  state_->locks.declare_unchanged(name, retains);
}

void Clerk::will_be_missed(LockName name) { state_->locks.will_be_missed(name); }

// ---- Images ----

void Clerk::on_images(OnImages callback) { state_->locks.on_images(std::move(callback)); }
bool Clerk::is_awaited(LockName name) const { return state_->locks.core().is_awaited(name); }

void Clerk::send_images(LockName name, std::vector<lock::BlockImage> blocks) {
  state_->locks.send_images(name, std::move(blocks));
}

// ---- Construction, joining and leaving ----

Clerk::Clerk(World world, net::Transport& transport, net::PeerId server, ClerkOptions options)
    : state_(std::make_unique<State>(world, transport, server, std::move(options))) {}

Clerk::~Clerk() {
  state_->transport.on_message(net::Channel::lock, {});
  state_->transport.on_connection(net::Channel::lock, {});
  abandon_calls();  // They may hold pins, and dropping those calls this clerk.
}

void Clerk::set_handler(RevokeHandler* handler) { state_->locks.set_handler(handler); }

Task<Result<JoinResult>> Clerk::join(Duration timeout) {
  State* const s = state_.get();
  CHECK(s->locks.has_handler());
  s->transport.on_message(net::Channel::lock,
                          [s](net::PeerId from, ByteView message) { s->receive(from, message); });
  s->transport.on_connection(net::Channel::lock, [s](net::PeerId peer, bool connected) {
    if (connected) s->connected(peer);
  });
  return s->lease_client.join(timeout);
}

Task<Status> Clerk::leave() {
  state_->changes.finish();
  return state_->lease_client.leave();
}

void Clerk::declare_lost(std::string reason) { state_->lease_client.lose(reason); }
Task<void> Clerk::wait_for_handler() { return state_->locks.wait_for_handler(); }

void Clerk::abandon_calls() {
  state_->ranges.abandon_calls();
  state_->locks.abandon_calls();
}

// ---- File locks ----

Task<Status> Clerk::set_file_lock(FileLock lock, bool wait, std::uint64_t request) {
  if (lock.start > lock.end) co_return fail(Errc::invalid, "file lock ends before it starts");
  if (state_->lease_client.is_over()) co_return fail(state_->lease_client.why_over());
  CO_TRY_STATUS(check_mode(lock.mode));
  co_return co_await state_->file_locks.set(lock, wait, request);
}

void Clerk::cancel_file_lock(std::uint64_t request) { state_->file_locks.cancel(request); }

Task<Result<FileLock>> Clerk::test_file_lock(FileLock lock) {
  if (state_->lease_client.is_over()) co_return fail(state_->lease_client.why_over());
  co_return co_await state_->file_locks.test(lock);
}

Task<Status> Clerk::drop_file_locks(std::uint64_t inode, bool is_flock, std::uint64_t owner) {
  if (state_->lease_client.is_over()) co_return fail(state_->lease_client.why_over());
  co_return co_await state_->file_locks.drop(inode, is_flock, owner);
}

std::vector<FileLock> Clerk::file_locks(std::uint64_t inode) const {
  return state_->file_locks.held(inode);
}

Mode Clerk::own_file_lock(const FileLock& lock) const { return state_->file_locks.own_mode(lock); }

bool Clerk::keep_delegation(std::uint64_t inode) {
  return state_->file_locks.keep_delegation(inode);
}

void Clerk::on_delegation_wanted(std::function<void(std::uint64_t)> callback) {
  state_->file_locks.on_delegation_wanted(std::move(callback));
}

void Clerk::return_delegation(std::uint64_t inode) { state_->file_locks.return_delegation(inode); }

std::vector<FileLock> Clerk::file_locks() const { return state_->file_locks.held(); }

bool Clerk::settle_file_locks() {
  state_->file_locks.return_delegations();
  state_->rearm();
  return state_->file_locks.is_settled();
}

Task<Status> Clerk::copy_file_locks(LeaseNumber holder, std::vector<FileLock> locks) {
  if (state_->lease_client.is_over()) co_return fail(state_->lease_client.why_over());
  co_return co_await state_->file_locks.copy(holder, std::move(locks));
}

Task<Status> Clerk::reclaim_file_locks(LeaseNumber former, std::vector<FileLock> locks) {
  if (state_->lease_client.is_over()) co_return fail(state_->lease_client.why_over());
  co_return co_await state_->file_locks.reclaim(former, std::move(locks));
}

std::uint64_t Clerk::file_lock_mark() const { return state_->file_locks.mark(); }

Task<Result<std::uint64_t>> Clerk::file_locks_taken_from(LeaseNumber former) {
  if (state_->lease_client.is_over()) co_return fail(state_->lease_client.why_over());
  if (state_->lease_client.store_release() < ReleaseNumber::v1_4 || join_result().is_read_only) {
    co_return lock::every_file_lock_mark;
  }
  co_return co_await state_->file_locks.taken_from(former);
}

void Clerk::end_silent_leases() {
  if (usable()) state_->servers.send_now(lock::EndSilentLeases{});
}

Task<Status> Clerk::drop_all_file_locks() {
  if (state_->lease_client.is_over()) co_return fail(state_->lease_client.why_over());
  co_return co_await state_->file_locks.drop_all();
}

// ---- Queries ----

LockName Clerk::program_lock(const lock::ProgramName& name) {
  State& s = *state_;
  const LockName lock = lock::lock_of(name);
  s.servers.names().learn(
      lock, name,
      [&s](LockName other) {
        return s.locks.core().knows(other) || s.ranges.programs().knows(other);
      },
      s.locks.core().entries());
  return lock;
}

std::uint64_t Clerk::fence(LockName name) const { return state_->locks.core().fence(name); }
bool Clerk::is_full() const { return state_->locks.core().is_full(); }
Mode Clerk::held(LockName name) const { return state_->locks.core().held(name); }
bool Clerk::is_revoked(LockName name) const { return state_->locks.core().is_revoked(name); }
bool Clerk::is_wanted_exclusively(LockName name) const {
  return state_->locks.core().is_wanted_exclusively(name);
}
bool Clerk::revoking(LockName name) const { return state_->locks.core().revoking(name); }
bool Clerk::releasing(LockName name) const { return state_->locks.core().releasing(name); }

bool Clerk::may_transfer(LockName name) const {
  return state_->locks.deltas().travel_with(name) && state_->locks.core().may_transfer(name);
}

std::optional<TimePoint> Clerk::time_of_revoked_grant(LockName name) const {
  return state_->locks.core().time_of_revoked_grant(name);
}

bool Clerk::is_undisputed(LockName name) const {
  return usable() && !state_->locks.core().is_wanted(name);
}

bool Clerk::has_file_locks(std::uint64_t inode) const { return state_->file_locks.concerns(inode); }

// A lock can be releasing before its handler is called, if another lock's handler runs first.
void Clerk::note_change(LockName name) const {
  LockObserver* const observer = state_->options.observer;
  if (observer != nullptr && !releasing(name)) observer->changed(name);
}

const JoinResult& Clerk::join_result() const { return state_->lease_client.join_result(); }
ReleaseNumber Clerk::store_release() const { return state_->lease_client.store_release(); }

Status Clerk::check_mode(Mode mode) const {
  if (mode != Mode::exclusive || !join_result().is_read_only) return {};
  return fail_because(Errc::read_only, "a read-only certificate gets no exclusive lock");
}

bool Clerk::holds() const { return usable(); }

bool Clerk::usable() const { return state_->usable(); }

Task<Status> Clerk::wait_until_lease_lasts() { return state_->lease_client.wait_until_it_lasts(); }

bool Clerk::lasts() const {
  const LeaseClient& lease_client = state_->lease_client;
  return !lease_client.is_over() && lease_client.lease().lasts(state_->now());
}

std::vector<stats::PendingLock> Clerk::pending_locks() const {
  std::vector<stats::PendingLock> pending = state_->locks.core().pending_locks();
  state_->ranges.files().list(pending);
  return pending;
}

void Clerk::send_figures(Bytes encoded) {
  CHECK(encoded.size() <= lock::figures_size_max);
  if (!state_->lease_client.is_joined() || state_->lease_client.is_over()) return;
  state_->servers.send(lock::Figures{std::move(encoded)});
}

Task<Result<std::uint64_t>> Clerk::count_inodes(std::vector<std::uint64_t> left_out) {
  constexpr int tries_max = 6;
  constexpr Duration try_timeout = 250ms;
  CHECK(left_out.size() <= lock::left_out_max);
  State* const s = state_.get();
  lock::CountInodes question;
  question.serial = ++s->count_serial;
  question.left_out = std::move(left_out);
  Alarm timeout(s->world.executor, [s] { s->count_ends.notify_all(); });
  for (int tries = 0; tries < tries_max && usable(); ++tries) {
    if (!s->servers.send_now(question)) break;
    timeout.set(s->now() + try_timeout);
    if (s->counted.serial != question.serial) co_await s->count_ends.next();
    if (s->counted.serial == question.serial) co_return s->counted.used;
  }
  co_return fail(Errc::unavailable, "the coordinator's count of inodes");
}

ClerkStatus Clerk::status() const {
  const State& s = *state_;
  const LockCounts& counts = s.locks.counts();
  const Ranges::FileCounts& of_ranges = s.ranges.file_counts();
  ClerkStatus status;
  status.join_result = s.lease_client.join_result();
  status.suspended = s.lease_client.lease().suspended();
  status.lost = s.locks.core().is_lost() && !s.lease_client.has_left();
  status.locks_shared = s.locks.core().held_shared();
  status.locks_exclusive = s.locks.core().held_exclusive();
  status.revokes = counts.revokes + of_ranges.releases;
  status.downgrades = counts.downgrades;
  status.requests = counts.requests + of_ranges.requests;
  status.local_hits = counts.local_hits + of_ranges.local_hits;
  status.range_grants = of_ranges.grants;
  status.deltas_sent = s.locks.deltas().sent();
  status.deltas_received = s.locks.deltas().received();
  status.deltas_kept = s.locks.deltas().copies().size();
  status.messages_sent = s.servers.messages_sent();
  status.messages_received = s.messages_received;
  status.epoch = raw(s.servers.epoch());
  if (s.lease_client.is_joined() && !s.lease_client.is_over()) {
    status.lease_left = std::max(Duration::zero(), s.lease_client.lease().deadline() - s.now());
  }
  return status;
}

}  // namespace plumeria::clerk
