#include "lock_service/lockd/server.h"

#include <absl/container/btree_map.h>
#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

#include "lock_service/lockd/accesses/access_keeper.h"
#include "lock_service/lockd/change_relay.h"
#include "lock_service/lockd/election/term.h"
#include "lock_service/lockd/inode_counter.h"
#include "lock_service/lockd/leases/leases.h"
#include "lock_service/lockd/members/groups.h"
#include "lock_service/lockd/members/members.h"
#include "lock_service/lockd/rights/revocations.h"
#include "lock_service/lockd/versions/upgrader.h"
#include "runtime/base/check.h"
#include "runtime/base/coro/alarm.h"
#include "runtime/base/log/log.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/rare.h"
#include "schema/lock/messages.h"
#include "schema/lock/view.h"

namespace plumeria::lockd {

using lock::LeaseRecord;
using lock::LeaseState;
using lock::View;
using net::PeerId;

// The parts of the coordinator. State passes each message and each tick to the part that it
// concerns.
struct LockServer::State {
  State(World w, net::Transport& t, disk::VirtualDisk& disk, Recoverer& recoverer,
        LockServerOptions o)
      : world(w),
        transport(t),
        options(o),
        term(w, disk, [this] { fall_silent(); }),
        groups(w, t, o.revoke_deadline,
               [this](LeaseNumber lease, const std::string& why) { leases.evict(lease, why); }),
        revocations(t, term),
        members(w, options, t, term, groups, revocations, [this] { rearm(); }),
        leases(w, options, t, disk, recoverer, term, groups, members, [this] { rearm(); }),
        inode_counter(w, options, disk, term, groups),
        access_keeper(w, disk, term, groups) {}

  bool serving() const { return begun && !term.is_over(); }
  void serve();
  void fall_silent();
  void receive(PeerId from, ByteView bytes);
  bool must_wait(LeaseNumber from, const lock::FileLockReclaim& reclaim);
  void receive_item(PeerId from, const lock::Header& header, const lock::Item& item);
  void receive_from_stranger(PeerId from, const lock::Message& message);
  void receive_of_another_time(PeerId from, const lock::Message& message);
  void tick();
  void rearm();

  World world;
  net::Transport& transport;
  LockServerOptions options;
  Term term;
  Groups groups;
  Revocations revocations;
  Members members;
  Leases leases;
  InodeCounter inode_counter;
  AccessKeeper access_keeper;
  ChangeRelay change_relay{world, transport, term, groups};
  Upgrader upgrader{world, transport, term, leases, groups, members};
  struct Reported {
    Bytes encoded;
    TimePoint at{};
  };
  absl::btree_map<LeaseNumber, Reported> figures;  // of the leases in the view
  bool begun = false;                              // serve() was called
  Alarm alarm{world.executor, [this] { tick(); }};
  TimePoint last_tick{};
};

// ---- Messages ----

void LockServer::State::serve() {
  CHECK(term.own_lease() != LeaseNumber::none && !begun);
  begun = true;
  groups.set_program_deadline(options.program_deadline);
  groups.set_history(options.history);
  leases.inherit();
  transport.on_message(net::Channel::lock,
                       [this](PeerId from, ByteView message) { receive(from, message); });
  transport.on_connection(net::Channel::lock, [this](PeerId peer, bool connected) {
    if (!connected) members.disconnected(peer);
  });
  groups.install(term.view().epoch, lock::layout_of_one(term.view().epoch), 0);
  last_tick = world.clock.now();
  rearm();
}

void LockServer::State::fall_silent() {
  groups.silence();
  if (term.is_elected()) groups.hang_up("this process is no longer the coordinator");
}

void LockServer::State::receive(PeerId from, ByteView bytes) {
  if (!serving()) return;
  const std::optional<lock::Message> message = groups.admit(from, bytes);
  if (!message) return;
  const lock::Header& header = message->header;
  if (header.server != 0) return;  // meant for an earlier server at this address
  // Checked first, because the lease and epoch of such a client mean something different here.
  if (options.history != nullptr && !options.history->contains(header.position)) {
    rarely<"lock server: a client has seen what the store lacks">();
    return groups.send_to_peer(from, header.lease, lock::RolledBack{header.position.id});
  }
  if (header.epoch > groups.epoch()) {
    if (transport.identity(from).may(Right::write)) term.check();
    return;
  }
  if (header.lease == LeaseNumber::none) {
    receive_from_stranger(from, *message);
    return;
  }
  if (!leases.live(header.lease)) {
    leases.tell_ending(from, header.lease);
    return;
  }
  groups.reached_at(header.lease, from);
  // Epoch 0 is that of lock::Abandon, which another program than the holder may send.
  if (header.epoch != lock::Epoch::none) leases.heard(header.lease);
  // The message is from a former coordinator's term, or merely precedes the last change of the
  // layout. In the second case the clerk is told of the change.
  if (header.epoch < groups.layout().groups[0].since) {
    receive_of_another_time(from, *message);
    return;
  }
  if (header.epoch < groups.epoch()) {
    rarely<"lock server: a clerk has not heard of the last change of the servers">();
    groups.send(header.lease, lock::Rejoin{groups.layout()});
  }
  change_relay.heard(header.lease);
  for (const lock::Item& item : message->items) {
    if (!leases.live(header.lease)) break;  // It has just left.
    receive_item(from, header, item);
  }
  rearm();
}

// Handles a message from a member, or from a clerk that has not joined.
void LockServer::State::receive_from_stranger(PeerId from, const lock::Message& message) {
  for (const lock::Item& item : message.items) {
    if (const auto* request = std::get_if<lock::Join>(&item)) {
      leases.join(from, *request);
    } else if (const auto* serve = std::get_if<lock::Serve>(&item)) {
      if (transport.release(from) < term.view().release) {
        return groups.send_to_peer(from, {}, lock::Removed{serve->instance, too_old_text});
      }
      members.heard(from, *serve);
    } else if (const auto* unanswered = std::get_if<lock::Evict>(&item)) {
      // A member that was stopped and has missed a change of the epoch is not believed.
      if (unanswered->epoch == groups.epoch()) leases.evict(unanswered->lease, unanswered->why);
    }
  }
  rearm();
}

// Handles a message from a former coordinator's term, or one that is about a lease in any epoch.
void LockServer::State::receive_of_another_time(PeerId from, const lock::Message& message) {
  const LeaseNumber lease = message.header.lease;
  for (const lock::Item& item : message.items) {
    const auto* abandon = std::get_if<lock::Abandon>(&item);
    if (abandon == nullptr) continue;
    rarely<"lock server: a lease is abandoned">();
    return leases.end(lease, abandon->why);
  }
  groups.send_to_peer(from, lease, lock::Rejoin{groups.layout()});
}

// A dying lease in the way may be the sender's own, which has reclaimed the locks before it.
bool LockServer::State::must_wait(LeaseNumber from, const lock::FileLockReclaim& reclaim) {
  if (reclaim.holder != from && leases.is_awaited_for_reclaim(reclaim.holder)) return true;
  for (const lock::FileLock& lock : reclaim.locks) {
    for (const LeaseNumber other : groups.file_locks().blockers(from, lock)) {
      if (!leases.live(other) && leases.is_awaited_for_reclaim(other)) return true;
    }
  }
  return false;
}

void LockServer::State::receive_item(PeerId from, const lock::Header& header,
                                     const lock::Item& item) {
  const LeaseNumber lease = header.lease;
  const auto* reclaim = std::get_if<lock::FileLockReclaim>(&item);
  if (reclaim != nullptr && must_wait(lease, *reclaim)) return groups.await_recovery(lease);
  const auto* inquiry = std::get_if<lock::FileLockInquiry>(&item);
  if (inquiry != nullptr && inquiry->holder != lease &&
      leases.is_awaited_for_reclaim(inquiry->holder)) {
    return groups.await_recovery(lease);
  }
  if ((reclaim != nullptr || inquiry != nullptr) && !groups.locks().granting()[0]) {
    leases.end_silent("it has not renewed its lease in time, and a rebuild waits for it");
  }
  if (groups.receive(lease, header.epoch, item)) return;
  if (const auto* renew = std::get_if<lock::Renew>(&item)) {
    leases.renew(lease, *renew);
  } else if (const auto* time = std::get_if<lock::StoreTime>(&item)) {
    term.store_clock().inherit(time->wall);
  } else if (std::get_if<lock::Working>(&item) != nullptr) {
    leases.working();
  } else if (std::get_if<lock::Waiting>(&item) != nullptr) {
    leases.waiting(lease);
  } else if (const auto* stalled = std::get_if<lock::Stalled>(&item)) {
    leases.stalled(lease, *stalled);
  } else if (const auto* report = std::get_if<lock::Figures>(&item)) {
    figures[lease] = {report->encoded, world.clock.now()};
  } else if (const auto* question = std::get_if<lock::CountInodes>(&item)) {
    inode_counter.ask(lease, *question);
  } else if (const auto* reads = std::get_if<lock::AccessesMade>(&item)) {
    access_keeper.take(lease, *reads, transport.identity(from).may(Right::write));
  } else if (const auto* wanted = std::get_if<lock::AccessPageWanted>(&item)) {
    access_keeper.follow(lease, *wanted);
  } else if (const auto* changes = std::get_if<lock::ChangesMade>(&item)) {
    change_relay.forward(lease, *changes);
  } else if (std::get_if<lock::Subscribe>(&item) != nullptr) {
    change_relay.subscribe(lease);
  } else if (std::get_if<lock::EndSilentLeases>(&item) != nullptr) {
    leases.end_silent("it has not renewed its lease in time, and a snapshot or quota waits for it");
  } else if (std::get_if<lock::Leave>(&item) != nullptr) {
    leases.leave(lease);
  } else if (const auto* request = std::get_if<lock::Join>(&item)) {
    leases.join(from, *request);
  } else if (const auto* silent = std::get_if<lock::Unreachable>(&item)) {
    const bool is_believed =
        header.epoch == groups.epoch() && transport.identity(from).may(Right::write);
    if (is_believed) members.unreachable(lease, silent->instance);
  }
}

// ---- Time ----

void LockServer::State::tick() {
  if (!serving()) return;
  const Duration passed = world.clock.now() - last_tick;
  if (passed > options.lease_duration / 2) {
    log_warning("lock server: it was stopped itself; every lease gets a full duration");
    rarely<"lock server: it was stopped itself">();
    leases.was_stopped();
    groups.was_stopped();
  }
  // This process was stopped, so messages may be lying unread.
  if (passed > options.lease_duration / 10 + 1s) members.was_stopped();
  last_tick = world.clock.now();
  leases.tick();
  groups.tick();
  members.tick();
  change_relay.tick();
  access_keeper.tick();
  absl::erase_if(figures,
                 [this](const auto& one) { return term.view().find(one.first) == nullptr; });
  rearm();
  // A fence on a pool takes most of a second, so an elected coordinator adds no delay of its own.
  if (term.is_elected()) alarm.set(leases.next_expiry());
}

// Ticks at least every tenth of a lease, to notice when this process was stopped. Ticks are also
// frequent enough for Leases::evict to recognise repeated calls as one missed deadline.
void LockServer::State::rearm() {
  if (!serving()) return;
  const Duration pause = std::min<Duration>(options.lease_duration / 10, 2s);
  alarm.set(std::min({groups.next_tick(), members.next_tick(), last_tick + pause}));
}

// ---- The interface ----

LockServer::LockServer(World world, net::Transport& transport, disk::VirtualDisk& disk,
                       Recoverer& recoverer, LockServerOptions options)
    : state_(std::make_unique<State>(world, transport, disk, recoverer, options)) {
  CHECK(options.lease_duration >= lock::lease_duration_min &&
        options.lease_duration <= lock::lease_duration_max);
  CHECK(options.clock_ratio_milli >= 1000 && options.clock_ratio_milli <= 4000);
}

LockServer::~LockServer() {
  if (!state_->begun) return;  // The handlers may be those of a member.
  state_->transport.on_message(net::Channel::lock, {});
  state_->transport.on_connection(net::Channel::lock, {});
}

Task<Status> LockServer::prepare() {
  State& s = *state_;
  CO_TRY_STATUS(co_await s.term.begin(s.options.lease_duration, s.options.of_snapshot));
  s.revocations.inherit();
  co_return Status();
}

Task<Status> LockServer::claim(std::uint64_t version, Candidacy candidacy) {
  State& s = *state_;
  CO_TRY_STATUS(co_await s.term.win(version, std::move(candidacy), s.options.lease_duration,
                                    /*all_are_gone=*/false));
  s.revocations.inherit();
  co_return Status();
}

Task<Result<std::vector<LeaseNumber>>> LockServer::revoke_certificate(CertificateId certificate) {
  State& s = *state_;
  if (s.term.is_over()) co_return fail(Errc::shut_down, "the server");
  CO_TRY_STATUS(s.revocations.check_space_for(certificate));
  // The leases come first, because they are found and told through their connections.
  std::vector<LeaseNumber> ended = s.leases.end_all_of(certificate);
  s.revocations.add(certificate);
  s.members.send_membership_lists();
  CO_TRY_STATUS(co_await s.revocations.make_durable());
  co_return ended;
}

Task<Result<UpgradeReport>> LockServer::upgrade(ReleaseNumber wanted) {
  return state_->upgrader.upgrade(wanted, state_->serving() ? upgrade_wait_max : Duration());
}

LeaseNumber LockServer::own_lease() const { return state_->term.own_lease(); }
const View& LockServer::view() const { return state_->term.view(); }
bool LockServer::is_over() const { return state_->term.is_over(); }
bool LockServer::is_idle() const { return state_->leases.is_idle(); }
bool LockServer::cannot_fence() const { return state_->leases.cannot_fence(); }
void LockServer::delay_expiries() { state_->leases.delay_expiries(); }

std::vector<std::uint32_t> LockServer::slots_in_use() const {
  std::vector<std::uint32_t> slots;
  for (const LeaseRecord& record : state_->term.view().leases) {
    if (record.slot != lock::no_slot) slots.push_back(record.slot);
  }
  std::sort(slots.begin(), slots.end());
  return slots;
}

std::vector<std::uint32_t> LockServer::slots_of_the_dead() const {
  std::vector<std::uint32_t> slots;
  for (const LeaseRecord& record : state_->term.view().leases) {
    if (record.slot == lock::no_slot || record.state == LeaseState::live) continue;
    slots.push_back(record.slot);
  }
  std::sort(slots.begin(), slots.end());
  return slots;
}

Task<Status> LockServer::mark_recovered(std::vector<std::uint32_t> slots) {
  CHECK(!state_->begun);
  // An embedded mount is its server's only client. Any other server since would have removed its
  // lease from the view before it granted a lock.
  for (const LeaseRecord& record : state_->term.view().leases) {
    const bool is_recovered = std::ranges::contains(slots, record.slot);
    if (is_recovered && record.in_process && state_->options.in_process) {
      state_->groups.was_alone(record.lease);
    }
  }
  Term::Change forget = [slots](View& next) {
    std::erase_if(next.leases, [&slots](const LeaseRecord& record) {
      return record.state != LeaseState::live && std::ranges::contains(slots, record.slot);
    });
  };
  return state_->term.change(std::move(forget));
}

void LockServer::serve() { state_->serve(); }

Task<Status> LockServer::stop() { return state_->term.end(); }

ListPage LockServer::program_locks(const ListQuestion& question) const {
  return list_locks(state_->groups, state_->world.clock.now(), question);
}

lock::Parties LockServer::parties(lock::LockName name) const {
  return list_parties(state_->groups, state_->world.clock.now(), name);
}

void LockServer::recall_delegation(std::uint64_t inode) {
  if (state_->serving()) state_->groups.recall_delegation(inode);
}

std::optional<ReportedFigures> LockServer::figures_of(LeaseNumber lease) const {
  const auto found = state_->figures.find(lease);
  if (found == state_->figures.end()) return std::nullopt;
  return ReportedFigures{found->second.encoded, state_->world.clock.now() - found->second.at};
}

void LockServer::ask_for_figures(LeaseNumber lease, std::uint64_t inode) {
  if (state_->serving()) state_->groups.send(lease, lock::FiguresWanted{inode});
}

void LockServer::evict(LeaseNumber lease, std::string why, bool at_once) {
  if (!state_->serving()) return;
  if (at_once) return state_->leases.end(lease, std::move(why));
  state_->leases.evict_by_order(lease, std::move(why));
}

const lock::Layout& LockServer::layout() const { return state_->groups.layout(); }

LockServerStatus LockServer::status() const {
  const State& s = *state_;
  const auto version_of = [](const Identity& peer) {
    return peer.role == PeerRole::none ? "" : to_string(peer.version);
  };
  LockServerStatus status;
  status.epoch = raw(s.term.view().epoch);
  status.rebuilding = s.serving() && !s.groups.granting();
  status.own_lease = s.term.own_lease();
  for (const LeaseRecord& record : s.term.view().leases) {
    if (record.is_server) continue;
    LeaseStatus lease;
    lease.lease = record.lease;
    lease.state = lock::state_name(record.state);
    lease.label = record.label;
    lease.daemon_id = static_cast<std::uint32_t>(record.instance >> lock::daemon_id_shift);
    lease.slot = record.slot;
    lease.left = s.leases.left(record.lease);
    lease.locks = s.groups.locks().held_by(record.lease);
    lease.is_read_only = record.is_read_only;
    const Identity& holder = s.transport.identity(s.groups.peer_of(record.lease));
    lease.certificate = holder.certificate;
    if (holder.certificate != CertificateId::none) lease.machine = holder.name;
    lease.version = version_of(holder);
    lease.is_evicted = s.leases.is_evicted(record.lease);
    lease.is_overdue = s.leases.live(record.lease) && lease.left < s.options.lease_duration / 2;
    if (lease.is_overdue) lease.silence = s.leases.silence(record.lease);
    lease.store_silence = s.leases.store_silence(record.lease);
    status.leases.push_back(std::move(lease));
  }
  status.locks = s.groups.locks().locks();
  status.waiting = s.groups.locks().waiting() + s.groups.file_locks().waiting();
  status.grants = s.groups.grants();
  status.revokes = s.groups.revokes();
  const lock::Layout& layout = s.groups.layout();
  const auto& members = s.members.table().members();
  for (std::size_t i = 0; i < layout.servers.size(); ++i) {
    ServerStatus& server = status.servers.emplace_back();
    server.address = layout.servers[i].address;
    server.groups = layout.of_server(i).count();
    server.locks = status.locks;
    if (i == 0) server.version = to_string(program_version());
    const auto member = members.find(layout.servers[i].instance);
    if (member == members.end()) continue;
    server.locks = member->second.said.locks;
    server.version = version_of(s.transport.identity(member->second.peer));
  }
  status.store_silence = s.leases.store_silence();
  status.revoked = s.revocations.all();
  status.expired = s.leases.expired();
  status.recovered = s.leases.recovered();
  status.deaths.assign(s.leases.deaths().begin(), s.leases.deaths().end());
  return status;
}

}  // namespace plumeria::lockd
