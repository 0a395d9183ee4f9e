#include "lock_service/lockd/members/member.h"

#include <absl/container/btree_set.h>
#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "lock_service/lockd/members/groups.h"
#include "lock_service/lockd/members/member_table.h"
#include "runtime/base/coro/alarm.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/log/log.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/rare.h"
#include "schema/lock/messages.h"

namespace plumeria::lockd {

using net::PeerId;

namespace {

constexpr int unanswered_max = 4;         // beats, before a new connection is made
constexpr Duration ask_again_min = 10ms;  // between questions for a newer membership list
constexpr Duration return_first = 5s;     // after it was removed; then twice that, …
constexpr Duration return_most = 5min;
constexpr Duration good_time = 10min;  // after serving so long, the backoff starts over
constexpr Duration leave_timeout = 5s;

}  // namespace

struct Member::State {
  State(World w, net::Transport& t, PeerId l, MemberOptions o)
      : world(w),
        transport(t),
        coordinator(l),
        options(std::move(o)),
        groups(w, t, options.revoke_deadline,
               [this](LeaseNumber lease, const std::string& why) {
                 send_to_coordinator(lock::Evict{groups.epoch(), lease, why});
               }),
        changed(w.executor) {}

  TimePoint now() const { return world.clock.now(); }
  // Whether it is in the layout, with or without groups.
  bool takes_part() const {
    return groups.epoch() != Epoch::none &&
           groups.layout().find(instance) < groups.layout().servers.size();
  }
  std::size_t share() const {
    return takes_part() ? groups.layout().of_server(groups.layout().find(instance)).count() : 0;
  }
  // Whether all clerks have reported to it, except the silent ones.
  bool is_known() const {
    return takes_part() && groups.reports().missing() <= groups.unreported_leases().size();
  }

  void receive(PeerId from, ByteView bytes);
  void receive_from_coordinator(const lock::Message& message);
  void receive_from_clerk(PeerId from, const lock::Message& message);
  void turn_page(const lock::Header& header, const lock::MembershipList& page);
  void adopt(Epoch epoch, std::uint64_t recoveries);
  void install(Epoch epoch);
  void removed(const std::string& why);
  void start_over();
  void send_to_coordinator(const lock::Item& item);
  void offer();
  void ask_for_news();
  void tick();
  void rearm();
  Task<bool> wait_until(bool (*done)(const State&), Duration timeout);

  World world;
  net::Transport& transport;
  const PeerId coordinator;
  MemberOptions options;
  Groups groups;
  std::uint64_t instance = 0;  // a new one after each removal
  lock::SeenPosition seen;

  std::uint64_t membership_version = 0;
  bool knows_revocations = false;
  lock::MembershipList membership_list;  // the pages that have come of a newer one
  Epoch membership_epoch{};

  bool leaves = false, left = false;
  bool said_known = false;  // in the last offer
  Event changed;
  int unanswered = 0;  // offers
  TimePoint offer_at{}, offered_at{}, last_tick{}, taken_in_at{};
  Duration pause = return_first;
  std::string why_not;
  Alarm alarm{world.executor, [this] { tick(); }};
};

// ---- Messages ----

void Member::State::receive(PeerId from, ByteView bytes) {
  if (from != coordinator) {
    if (const auto message = groups.admit(from, bytes)) receive_from_clerk(from, *message);
  } else if (const auto message = lock::decode_message(bytes, lock::Direction::from_server)) {
    receive_from_coordinator(*message);
  } else {
    log_warning(absl::StrCat("lock server: ", message.error().message()));
    transport.disconnect(from, message.error().message());
  }
  if (is_known() && !said_known) offer();
  rearm();
}

void Member::State::receive_from_coordinator(const lock::Message& message) {
  unanswered = 0;
  for (const lock::Item& item : message.items) {
    if (const auto* refusal = std::get_if<lock::RolledBack>(&item)) {
      if (refusal->id == seen.get().id) start_over();
      return;
    }
    seen.update(message.header.position);
    if (const auto* page = std::get_if<lock::MembershipList>(&item)) {
      turn_page(message.header, *page);
    } else if (const auto* silent = std::get_if<lock::SilentLeases>(&item)) {
      if (message.header.epoch != groups.epoch()) continue;
      groups.set_silent_leases({silent->leases.begin(), silent->leases.end()});
    } else if (const auto* removal = std::get_if<lock::Removed>(&item)) {
      if (removal->instance == instance) removed(removal->why);
    } else if (const auto* denial = std::get_if<lock::Denied>(&item)) {
      removed(denial->why);
    }
  }
}

void Member::State::receive_from_clerk(PeerId from, const lock::Message& message) {
  const lock::Header& header = message.header;
  if (header.server != instance || !takes_part()) return;
  if (header.epoch > groups.epoch() || !groups.reports().contains(header.lease)) {
    rarely<"lock server: a clerk knows more than this member">();
    ask_for_news();
    return;  // The sender retries.
  }
  if (!groups.reports().live(header.lease)) return;
  groups.reached_at(header.lease, from);
  for (const lock::Item& item : message.items) {
    // This server cannot tell their receiver the store's position, so it might miss a rollback.
    if (std::holds_alternative<lock::ReleaseImages>(item) && seen.get().id != 0) continue;
    groups.receive(header.lease, header.epoch, item);
  }
}

// ---- Messages from the coordinator ----

// Collects the pages of a membership list in order. A different list must start at its first page.
void Member::State::turn_page(const lock::Header& header, const lock::MembershipList& page) {
  const Epoch epoch = header.epoch;
  const std::pair known(groups.epoch(), membership_version);
  if (std::pair(epoch, page.version) <= known) return;
  if (page.page == 0) {
    membership_list = page;
    membership_epoch = epoch;
  } else {
    if (epoch != membership_epoch || page.version != membership_list.version ||
        page.page != membership_list.page + 1)
      return;
    membership_list.page = page.page;
    membership_list.last = page.last;
    membership_list.leases.insert(membership_list.leases.end(), page.leases.begin(),
                                  page.leases.end());
  }
  if (membership_list.last) adopt(epoch, header.recoveries());
}

void Member::State::adopt(Epoch epoch, std::uint64_t recoveries) {
  membership_version = membership_list.version;
  groups.set_program_deadline(membership_list.program_deadline);
  transport.set_revoked(membership_list.revoked);
  knows_revocations = true;
  absl::btree_set<LeaseNumber> alive;
  for (const lock::MembershipList::Lease& one : membership_list.leases) {
    alive.insert(one.lease);
    if (!groups.reports().contains(one.lease)) {
      // A lease that has joined within this epoch has nothing to report, and its empty report only
      // shows that it reaches this server. No rebuild waits for that, or a client could prolong it
      // for ever by joining again and again.
      if (epoch == groups.epoch() && (one.is_read_only || !groups.granting())) {
        groups.joined(one.lease);
        if (one.dying) groups.dying(one.lease);
      } else {
        groups.add(one.lease, one.dying);
      }
      groups.set_owner(one.lease, one.owner, one.is_read_only);
    } else if (one.dying && groups.reports().live(one.lease)) {
      groups.dying(one.lease);
    } else if (!one.dying && !groups.reports().live(one.lease)) {
      // The previous coordinator announced the end of this lease, but died before the view recorded
      // it.
      groups.revive(one.lease);
    }
  }
  // The layout comes first. A lock of a lease that is gone may have moved on at its new server.
  if (epoch != groups.epoch()) install(epoch);
  groups.set_recoveries(recoveries);
  for (LeaseNumber lease : groups.reports().leases()) {
    if (!alive.contains(lease)) groups.gone(lease);
  }
}

void Member::State::install(Epoch epoch) {
  const std::size_t share_before = share();
  groups.install(epoch, membership_list.layout, membership_list.layout.find(instance));
  if (share() > 0 && share_before == 0) {
    why_not.clear();
    taken_in_at = now();
  }
  log_info(absl::StrCat("epoch ", raw(epoch), ": ", share(), " of ", lock::group_count,
                        " groups are here"));
  if (leaves && !takes_part()) left = true;
  changed.notify_all();
}

// The coordinator has removed this member. It returns after a while as a new instance.
void Member::State::removed(const std::string& why) {
  if (leaves) {
    left = true;
    changed.notify_all();
    return;
  }
  rarely<"lock server: this member was removed">();
  const TimePoint served_since = std::exchange(taken_in_at, TimePoint{});
  if (served_since != TimePoint{} && now() - served_since > good_time) pause = return_first;
  why_not = why;
  log_warning(absl::StrCat("the coordinator does without this lock server: ", why,
                           "; it asks again in ",
                           std::chrono::duration_cast<std::chrono::seconds>(pause).count(), " s"));
  instance = world.random.next() | 1;
  offer_at = now() + pause;
  pause = std::min(pause * 2, return_most);
  changed.notify_all();
}

// The store has gone back in time, so the epochs and leases known here are of a lost future. This
// server forgets them and offers itself as a new one.
void Member::State::start_over() {
  rarely<"lock server: this member starts over after a rollback">();
  log_warning(absl::StrCat(lock::rolled_back_text, "; this lock server drops all its locks and ",
                           "joins anew"));
  groups.reset();
  seen = {};
  membership_version = 0;
  membership_epoch = Epoch::none;
  instance = world.random.next() | 1;
  left = leaves;
  changed.notify_all();
  offer();
}

void Member::State::send_to_coordinator(const lock::Item& item) {
  lock::Outbox outbox;
  outbox.add(item);
  for (Bytes& bytes : outbox.take({.position = seen.get()})) {
    transport.send(coordinator, net::Channel::lock, std::move(bytes));
  }
}

void Member::State::offer() {
  lock::Serve serve;
  serve.instance = instance;
  serve.address = options.address;
  serve.leaves = leaves;
  serve.known = said_known = is_known();
  serve.epoch = groups.epoch();
  serve.version = membership_version;
  serve.locks = groups.locks().locks();
  send_to_coordinator(serve);
  offered_at = now();
  offer_at = now() + member_beat;
}

void Member::State::ask_for_news() {
  if (now() >= offered_at + ask_again_min) offer();
}

// ---- Time ----

void Member::State::tick() {
  if (now() - last_tick > member_silence_max) {
    rarely<"lock server: this member was stopped">();
    groups.was_stopped();
  }
  last_tick = now();
  groups.tick();
  if (now() >= offer_at) {
    if (++unanswered > unanswered_max) {
      unanswered = 0;
      transport.disconnect(coordinator, "the coordinator does not answer");
    }
    offer();
  }
  rearm();
}

void Member::State::rearm() {
  alarm.set(std::min({groups.next_tick(), offer_at, last_tick + member_beat}));
}

// ---- The interface ----

Member::Member(World world, net::Transport& transport, PeerId coordinator, MemberOptions options)
    : state_(std::make_unique<State>(world, transport, coordinator, std::move(options))) {}

Member::~Member() {
  state_->transport.on_message(net::Channel::lock, {});
  state_->transport.on_connection(net::Channel::lock, {});
}

void Member::start() {
  State* state = state_.get();
  state->instance = state->world.random.next() | 1;
  state->last_tick = state->now();
  state->transport.on_message(net::Channel::lock, [state](PeerId from, ByteView message) {
    state->receive(from, message);
  });
  state->transport.on_connection(net::Channel::lock, [state](PeerId peer, bool connected) {
    const bool may_ask = state->why_not.empty() || state->now() >= state->offer_at;
    if (peer == state->coordinator && connected && may_ask) state->offer();
  });
  state->offer();
  state->rearm();
}

// Returns whether `done` becomes true within `timeout`. It is checked after every change.
Task<bool> Member::State::wait_until(bool (*done)(const State&), Duration timeout) {
  bool over = false;
  bool* is_over = &over;
  const TimerId until = world.executor.at(now() + timeout, [this, is_over] {
    *is_over = true;
    changed.notify_all();
  });
  while (!done(*this) && !over) co_await changed.next();
  world.executor.cancel(until);
  co_return done(*this);
}

Task<Status> Member::taken_in(Duration timeout) {
  State& s = *state_;
  Task<bool> waiting = s.wait_until(
      [](const State& state) { return state.share() > 0 || !state.why_not.empty(); }, timeout);
  co_await waiting;
  if (s.share() > 0) co_return Status{};
  std::string why = s.why_not;
  if (why.empty()) why = s.transport.last_error(s.coordinator);
  if (why.empty() && s.takes_part()) why = "not all mounts have connected to this server yet";
  if (why.empty()) why = "it does not answer";
  co_return fail(Errc::unavailable, absl::StrCat("lock service: ", why));
}

bool Member::knows_revocations() const { return state_->knows_revocations; }

Task<Status> Member::leave() {
  State& s = *state_;
  s.leaves = true;
  s.left = !s.takes_part();
  s.offer();
  Task<bool> waiting = s.wait_until([](const State& state) { return state.left; }, leave_timeout);
  const bool left = co_await waiting;
  if (left) co_return Status{};
  co_return fail(
      Errc::unavailable,
      "the coordinator does not answer; others take the locks over when it misses this one");
}

ListPage Member::program_locks(const ListQuestion& question) const {
  return list_locks(state_->groups, state_->now(), question);
}

lock::Parties Member::parties(lock::LockName name) const {
  return list_parties(state_->groups, state_->now(), name);
}

MemberStatus Member::status() const {
  const State& s = *state_;
  MemberStatus status;
  status.epoch = raw(s.groups.epoch());
  status.groups = s.share();
  status.rebuilding = !s.groups.granting();
  status.why_not = s.why_not;
  status.clients = s.groups.reports().leases().size();
  status.locks = s.groups.locks().locks();
  status.waiting = s.groups.locks().waiting();
  status.grants = s.groups.grants();
  status.revokes = s.groups.revokes();
  return status;
}

}  // namespace plumeria::lockd
