#include "lock_service/lockd/members/groups.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

#include "lock_service/lockd/rights/item_rights.h"
#include "runtime/base/check.h"
#include "runtime/base/log/log.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"
#include "schema/lock/open_locks.h"

namespace plumeria::lockd {

using net::PeerId;

namespace {

// A fence number consists of the epoch, which no earlier server of this lock had, and a count.
constexpr int fence_grant_bits = 40;
// No revoke is repeated to a client with more bytes queued than this. It is well below the backlog
// at which a connection is no longer read.
constexpr std::size_t queued_max_to_repeat = 256u << 10;
constexpr std::size_t quoted_item_max = 100;  // bytes of a refused item that are shown

lock::Grant grant_of(const Decision& decision) {
  lock::Grant grant{decision.name, decision.sequence, decision.mode, decision.fence,
                    decision.range};
  if (decision.cargo.delta) grant.delta = *decision.cargo.delta;
  if (decision.cargo.image) grant.image = *decision.cargo.image;
  return grant;
}

}  // namespace

Groups::Groups(World world, net::Transport& transport, Duration revoke_deadline, Evict evict)
    : world_(world),
      transport_(transport),
      evict_(std::move(evict)),
      revoke_deadline_(revoke_deadline),
      locks_({.revoke_deadline = revoke_deadline}),
      reports_(revoke_deadline) {}

void Groups::reset() {
  links_.clear();
  own_groups_.reset();
  locks_.forget(~own_groups_);
  for (const LeaseNumber lease : reports_.leases()) gone(lease);
  reports_ = ReportTable(revoke_deadline_);
  epoch_ = Epoch::none;
}

void Groups::install(Epoch epoch, const lock::Layout& layout, std::size_t own) {
  flush();  // What was decided so far belongs to the epoch before.
  const lock::GroupSet gained = layout.gained_after(own, epoch_);
  if (gained.any() && epoch_ != Epoch::none) rarely<"lock server: it gets groups of another">();
  if (gained.none() && !reports_.complete()) {
    rarely<"lock server: the servers change again before everybody has reported">();
  }
  locks_.forget(gained | ~layout.of_server(own));
  locks_.number_grants_from(raw(epoch) << fence_grant_bits);
  file_locks_.begin(epoch);
  epoch_ = epoch;
  layout_ = layout;
  own_ = own;
  instance_ = own < layout.servers.size() ? layout.servers[own].instance : 0;
  own_groups_ = layout.of_server(own);
  reports_.begin(world_.clock.now(), epoch);
  if (planted(Fault::gainer_grants_early)) {
    Decisions decisions;
    locks_.start_granting(world_.clock.now(), decisions, own_groups_);
    carry_out(decisions);
  }
  finish_rebuild();
}

// ---- Leases ----

void Groups::joined(LeaseNumber lease) {
  reports_.add_new(lease);
  links_[lease];
}

void Groups::add(LeaseNumber lease, bool dying) {
  reports_.add(world_.clock.now(), lease, dying);
  file_locks_.inherited(lease);
  if (!dying) links_[lease];
}

void Groups::set_owner(LeaseNumber lease, Principal owner, bool is_read_only) {
  links_[lease].owner = owner;
  if (is_read_only) locks_.set_read_only(lease);
}

void Groups::dying(LeaseNumber lease) {
  Decisions decisions;
  reports_.dying(lease);
  locks_.dying(world_.clock.now(), lease, decisions);
  file_locks_.dying(lease);
  carry_out(decisions);
}

void Groups::revive(LeaseNumber lease) {
  reports_.revive(lease);
  locks_.revive(lease);
  links_[lease];
}

void Groups::gone(LeaseNumber lease) {
  Decisions decisions;
  FileLockTable::Output answers;
  const bool has_reported = !own_groups_[0] || reports_.known(lease) >= layout_.groups[0].since;
  const auto link = links_.extract(lease);
  if (!link || !link.mapped().leaves) locks_.reserve_groups_of(world_.clock.now(), lease);
  silent_leases_.erase(lease);
  reports_.gone(lease);
  locks_.gone(world_.clock.now(), lease, decisions);
  file_locks_.gone(world_.clock.now(), lease, has_reported, answers,
                   link ? link.mapped().machine : MachineKey::none);
  carry_out(decisions);
  carry_out(answers);
  finish_rebuild();
  wake_callers();
}

void Groups::wake_callers() {
  for (const LeaseNumber caller : std::exchange(awaiting_recovery_, {}))
    send(caller, lock::Ready{});
}

// ---- Silent leases ----

// Only a request that arrives shows that a living client wants a lock. So those of a silent lease
// are dropped, and the other clerks are made to repeat theirs.
void Groups::set_silent_leases(LeaseSet leases) {
  const LeaseSet before = std::exchange(silent_leases_, std::move(leases));
  for (const LeaseNumber lease : before) {
    if (silent_leases_.contains(lease)) continue;
    send(lease, lock::Ready{});
    wake_callers();
  }
  if (std::ranges::includes(before, silent_leases_)) return;
  Decisions decisions;
  for (const LeaseNumber lease : silent_leases_) {
    if (!before.contains(lease)) locks_.drop_requests(world_.clock.now(), lease, decisions);
  }
  carry_out(decisions);
  const auto waiting = locks_.waiting_by_lease();
  for (const auto& [lease, link] : links_) {
    // A rebuild drops tries and calls for file locks, so any clerk may be waiting then.
    if (!granting() || waiting.contains(lease) || file_locks_.waits(lease)) {
      send(lease, lock::Ready{});
    }
  }
}

std::vector<LeaseNumber> Groups::unreported_leases() const {
  std::vector<LeaseNumber> leases(silent_leases_.begin(), silent_leases_.end());
  std::erase_if(leases, [this](LeaseNumber lease) {
    return !reports_.contains(lease) || reports_.known(lease) == epoch_;
  });
  return leases;
}

// Has the silent leases ended that stand in the way of a request, or refuses it if it is a try that
// its sender can do without. Returns whether the lock table is to get the request.
bool Groups::passes_silent_leases(LeaseNumber from, const lock::Request& request) {
  if (silent_leases_.empty()) return true;
  if (silent_leases_.contains(from)) return false;
  // The try of a location lock is a message to all its holders, and its sender withdraws it.
  const LockName name = request.name;
  if (name.lock_class == lock::LockClass::open && (name.number & lock::location_lock_bit) != 0) {
    if (request.is_try) return true;
  }
  const bool is_known = locks_.may_grant(request.name, request.mode);
  std::vector<LeaseNumber> in_the_way = is_known ? locks_.blockers(request) : unreported_leases();
  std::erase_if(in_the_way, [this](LeaseNumber one) { return !silent_leases_.contains(one); });
  if (in_the_way.empty()) return true;
  // In a rebuild, a mount would be refused one allocation group after the other.
  const bool has_alternative = is_known || request.name.lock_class != lock::LockClass::alloc_group;
  if (!lock::is_dispensable(request.name, request.is_try) || !has_alternative) {
    const std::string why = absl::StrCat("it has not renewed its lease in time, and lease ",
                                         raw(from), " wants ", describe(request.name));
    for (const LeaseNumber lease : in_the_way) evict_(lease, why);
    // A program's try is repeated until the lock is free.
    if (request.is_try) await_recovery(from);
    return !request.is_try;
  }
  rarely<"lock server: work in the background passes a silent lease by">();
  if (request.is_try) send(from, lock::Refused{request.name, request.sequence, request.range});
  return !request.is_try;
}

// Likewise for a call that only silent leases keep from succeeding. One that does not wait is left
// unanswered until they are gone, because their locks are as good as free.
bool Groups::passes_silent_leases(LeaseNumber from, const lock::FileLockCall& call) {
  if (silent_leases_.empty() || call.kind == lock::FileLockKind::cancel) return true;
  const std::vector<LeaseNumber> in_the_way =
      locks_.granting()[0] ? file_locks_.blockers(from, call.lock) : unreported_leases();
  const auto is_silent = [this](LeaseNumber lease) { return silent_leases_.contains(lease); };
  if (in_the_way.empty() || !std::ranges::all_of(in_the_way, is_silent)) return true;
  if (is_silent(from)) return false;
  const std::string why = absl::StrCat("it has not renewed its lease in time, and lease ",
                                       raw(from), " wants a file lock of inode ", call.lock.inode);
  for (const LeaseNumber lease : in_the_way) evict_(lease, why);
  await_recovery(from);
  return call.wait;
}

// A silent lease misses every deadline, also those of work in the background.
void Groups::evict_late(LeaseNumber lease, const std::string& why) {
  if (!silent_leases_.contains(lease)) evict_(lease, why);
}

// ---- Notices, and the users of a file ----

// The live leases that hold the lock, followed by those that have not reported yet.
std::vector<LeaseNumber> Groups::possible_holders(LockName name, LeaseNumber except) const {
  std::vector<LeaseNumber> leases;
  if (locks_.has(name)) {
    for (const LockTable::Party& one : locks_.parties(name).holders) leases.push_back(one.lease);
  }
  if (!locks_.granting(name)) {
    for (const LeaseNumber lease : reports_.leases()) {
      if (reports_.known(lease) < layout_.of(name).since) leases.push_back(lease);
    }
  }
  std::erase_if(leases, [&](LeaseNumber one) { return one == except || !reports_.live(one); });
  return leases;
}

lock::Others Groups::other_holders(LockName name, LeaseNumber except) const {
  const std::vector<LeaseNumber> leases = possible_holders(name, except);
  if (leases.empty()) return lock::Others::none;
  const bool is_held = locks_.mode_of(leases.front(), name) != Mode::none;
  return is_held ? lock::Others::some : lock::Others::unknown;
}

// A lease that has run out is left out, because its mount corrects its open files when it is back.
std::vector<LeaseNumber> Groups::listeners_of(std::uint64_t inode, LeaseNumber writer) const {
  std::vector<LeaseNumber> leases = possible_holders(lock::listener_lock_of(inode), writer);
  std::erase_if(leases, [this](LeaseNumber one) { return silent_leases_.contains(one); });
  if (leases.size() > lock::listeners_max) leases.resize(lock::listeners_max);
  return leases;
}

// For programs of 1.3, which would refuse the item. A member does not know the store's release.
bool Groups::knows_notices(LeaseNumber lease) const {
  return transport_.release(peer_of(lease)).value_or(own_release) >= ReleaseNumber::v1_4;
}

// The writer repeats its notice, so one clerk need not be able to fill another's queue.
void Groups::relay(LeaseNumber to, const lock::Item& item) {
  if (knows_notices(to) && transport_.queued(peer_of(to)) <= queued_max_to_repeat) send(to, item);
}

void Groups::forward(LeaseNumber from, const lock::Notice& notice) {
  const std::uint64_t inode = notice.change.inode;
  const lock::Listeners listeners{inode, notice.serial, listeners_of(inode, from)};
  for (const LeaseNumber lease : listeners.leases) {
    if (locks_.mode_of(lease, lock::listener_lock_of(inode)) == Mode::none) continue;
    relay(lease, lock::NoticeForwarded{notice, from});
  }
  send(from, listeners);
}

// A silent holder could come back and go on with the file. So its lease is ended, but only if no
// other holder is left that could refuse the call anyway.
void Groups::forward(LeaseNumber from, const lock::UseQuestion& question) {
  const std::vector<LeaseNumber> holders = possible_holders(question.name, from);
  if (holders.empty()) return send(from, lock::UseAnswer{question, /*is_claimed=*/false});
  const auto is_silent = [this](LeaseNumber lease) { return silent_leases_.contains(lease); };
  if (is_silent(from)) return;
  const bool are_silent = std::ranges::all_of(holders, is_silent);
  for (const LeaseNumber lease : holders) {
    if (are_silent) {
      evict_(lease,
             absl::StrCat("it has not renewed its lease in time, and lease ", raw(from),
                          " wants to run or write ", describe(lock::inode_lock_of(question.name))));
    } else if (const auto sequence = locks_.sequence_of(lease, question.name)) {
      relay(lease, lock::UseQuestionForwarded{question, from, *sequence});
    }
  }
}

void Groups::send_grant(const Decision& grant) {
  const std::uint64_t inode = grant.name.number;
  bool is_listened = false;
  lock::FileUsers users;
  if (lock::is_whole_inode(grant.name, grant.range)) {
    users.writers = other_holders(lock::writer_lock_of(inode), grant.lease);
    if (grant.mode == Mode::exclusive) {
      users.runners = other_holders(lock::runner_lock_of(inode), grant.lease);
      is_listened = !listeners_of(inode, grant.lease).empty();
    }
  }
  if (users != lock::FileUsers() && knows_notices(grant.lease)) {
    send(grant.lease, lock::UsedGrant{grant_of(grant), is_listened, users});
  } else if (is_listened && knows_notices(grant.lease)) {
    send(grant.lease, lock::ListenedGrant{grant_of(grant)});
  } else {
    send(grant.lease, grant_of(grant));
  }
}

// ---- Peers ----

void Groups::reached_at(LeaseNumber lease, PeerId peer) {
  ClerkLink& link = links_[lease];
  if (std::exchange(link.peer, peer) == peer) return;
  const MachineKey machine = transport_.identity(peer).machine;
  if (machine != MachineKey::none)
    link.machine = machine;  // The peer may have gone since its join.
}

MachineKey Groups::machine_of(LeaseNumber lease) const {
  const auto link = links_.find(lease);
  return link == links_.end() ? MachineKey::none : link->second.machine;
}

PeerId Groups::peer_of(LeaseNumber lease) const {
  const auto link = links_.find(lease);
  return link == links_.end() ? PeerId::none : link->second.peer;
}

// ---- Messages ----

std::optional<lock::Message> Groups::admit(PeerId from, ByteView bytes) {
  Result<lock::Message> message = lock::decode_message(bytes, lock::Direction::from_clerk);
  if (!message) {
    refusals_.line(world_.clock.now(), Severity::warning,
                   "lock server: " + message.error().message());
    transport_.disconnect(from, message.error().message());
    return std::nullopt;
  }
  const Identity& sender = transport_.identity(from);
  const Status allowed = check_rights(sender, *message);
  if (allowed) return *std::move(message);
  refusals_.line(world_.clock.now(), Severity::warning,
                 absl::StrCat("refused to ", sender.description, ": ", allowed.error().what));
  send_to_peer(from, message->header.lease, lock::Denied{allowed.error().what});
  return std::nullopt;
}

// Anybody may name a lease that is not live here, because nothing is done in its name.
Status Groups::check_rights(const Identity& sender, const lock::Message& message) const {
  for (const lock::Item& item : message.items) {
    if (may_send(sender.role, item)) continue;
    if (std::holds_alternative<lock::Join>(item)) return fail(sender.refusal("a lease to write"));
    return fail(sender.refusal(to_string(item).substr(0, quoted_item_max)));
  }
  const LeaseNumber lease = message.header.lease;
  if (sender.may(Right::administer) || !reports_.live(lease)) return {};
  const auto link = links_.find(lease);
  if (link != links_.end() && sender.may_act_for(link->second.owner, locks_.is_read_only(lease))) {
    return {};
  }
  return fail(Errc::not_permitted, absl::StrCat("lease ", raw(lease), " belongs to somebody else"));
}

// A message from a clerk with an older layout is accepted if this server has had the lock since
// that epoch.
bool Groups::is_about_ours(Epoch epoch, LockName name) const {
  const lock::Layout::Group& group = layout_.of(name);
  if (group.server == own_ && epoch >= group.since) return true;
  rarely<"lock server: a message about a lock that was, or is, another server's">();
  return false;
}

bool Groups::is_within_bounds(LeaseNumber from, const lock::Item& item) {
  const Identity& sender = transport_.identity(peer_of(from));
  const auto its_leases = [&] {
    std::vector<LeaseNumber> leases;
    for (const auto& [lease, link] : links_) {
      if (link.machine == sender.machine) leases.push_back(lease);
    }
    return leases;
  };
  using enum PeerBounds::Verdict::Kind;
  const auto [kind, why] = bounds_.admit(sender, from, item, its_leases);
  if (kind == admitted) return true;
  excesses_.line(world_.clock.now(), Severity::warning, "lock server: " + why);
  // For programs of 1.3, which know no refusal. They repeat the item until there is room.
  const bool is_told = kind == refused && transport_.release(peer_of(from)) != ReleaseNumber::v1_3;
  const auto* const request = std::get_if<lock::Request>(&item);
  if (kind == denied) {
    send(from, lock::Denied{why});
    evict_(from, why);
  } else if (request && request->name.lock_class == lock::LockClass::inode &&
             (request->is_try || request->range)) {
    // A mount can do without these.
    send(from, lock::Refused{request->name, request->sequence, request->range});
  } else if (request && is_told) {
    send(from, lock::Exceeded{{request->name, request->sequence, request->range}, why});
  } else if (const auto* call = std::get_if<lock::FileLockCall>(&item); call && is_told) {
    call_file_locks(from, FileLockTable::Refusal{call->call, call->done_below});
  } else if (const auto* ask = std::get_if<lock::DelegationRequest>(&item); ask && is_told) {
    call_file_locks(from, FileLockTable::Refusal{ask->call, ask->done_below});
  }
  return false;
}

bool Groups::receive(LeaseNumber from, Epoch epoch, const lock::Item& item) {
  if (!is_within_bounds(from, item)) return true;
  const TimePoint now = world_.clock.now();
  Decisions decisions;
  if (!locks_.has_room_for_deltas(from, item)) {
    // The whole item is dropped, because the lock must not move on without its delta.
    const std::string why = "it has sent more deltas than a lock server keeps for one lease";
    send(from, lock::Denied{why});
    evict_(from, why);
  } else if (const auto* request = std::get_if<lock::Request>(&item)) {
    if (is_about_ours(epoch, request->name)) {
      if (request->name.lock_class == lock::LockClass::open)
        prove_open_lock(request->name, decisions);
      // Ending a lease makes decisions of its own, which must not overtake these.
      carry_out(std::exchange(decisions, {}));
      lock::Request passed = *request;
      // The try of an account's lock waits for every holder that is not silent.
      if (passed.name.lock_class == lock::LockClass::account) passed.is_try = false;
      if (passes_silent_leases(from, *request)) locks_.request(now, from, passed, decisions);
    }
  } else if (const auto* release = std::get_if<lock::Release>(&item)) {
    if (is_about_ours(epoch, release->name)) locks_.release(now, from, *release, decisions);
  } else if (const auto* images = std::get_if<lock::ReleaseImages>(&item)) {
    if (is_about_ours(epoch, images->name)) locks_.attach(from, *images);
  } else if (std::get_if<lock::ImagesWanted>(&item) != nullptr) {
    links_[from].wants_images = true;
  } else if (const auto* keep = std::get_if<lock::Keep>(&item)) {
    if (is_about_ours(epoch, keep->name)) locks_.keep(now, from, *keep, decisions);
  } else if (const auto* unchanged = std::get_if<lock::Unchanged>(&item)) {
    if (is_about_ours(epoch, unchanged->name)) locks_.unchanged(from, *unchanged);
  } else if (const auto* notice = std::get_if<lock::Notice>(&item)) {
    if (is_about_ours(epoch, lock::listener_lock_of(notice->change.inode))) forward(from, *notice);
  } else if (const auto* taken = std::get_if<lock::NoticeTaken>(&item)) {
    relay(taken->peer, lock::NoticeConfirmed{{taken->inode, taken->serial, from}});
  } else if (const auto* question = std::get_if<lock::UseQuestion>(&item)) {
    if (is_about_ours(epoch, question->name)) forward(from, *question);
  } else if (const auto* claim = std::get_if<lock::UseClaim>(&item)) {
    if (locks_.mode_of(from, claim->question.name) != Mode::none) {
      relay(claim->asker, lock::UseAnswer{claim->question, /*is_claimed=*/true});
    }
  } else if (const auto* page = std::get_if<lock::Report>(&item)) {
    if (epoch == epoch_) report(from, *page);
  } else if (const auto* call = std::get_if<lock::FileLockCall>(&item)) {
    if (passes_silent_leases(from, *call)) call_file_locks(from, *call);
  } else if (const auto* wanted = std::get_if<lock::DelegationRequest>(&item)) {
    call_file_locks(from, *wanted);
  } else if (const auto* returned = std::get_if<lock::DelegationReturn>(&item)) {
    call_file_locks(from, *returned);
  } else if (const auto* copy = std::get_if<lock::FileLockCopy>(&item)) {
    call_file_locks(from, *copy);
  } else if (const auto* reclaim = std::get_if<lock::FileLockReclaim>(&item)) {
    call_file_locks(from, *reclaim);
  } else if (const auto* inquiry = std::get_if<lock::FileLockInquiry>(&item)) {
    call_file_locks(from, *inquiry);
  } else if (const auto* named = std::get_if<lock::Named>(&item)) {
    names_.learn(
        named->name, named->called, [this](LockName name) { return locks_.has(name); },
        locks_.of_programs().size());
  } else if (std::get_if<lock::Ping>(&item) != nullptr) {
    send(from, lock::Pong{});
  } else {
    if (std::holds_alternative<lock::Leave>(item)) links_[from].leaves = true;
    return false;
  }
  carry_out(decisions);
  return true;
}

// During a rebuild the call gets no answer, and the clerk retries it.
template <class Call>
void Groups::call_file_locks(LeaseNumber from, const Call& call) {
  FileLockTable::Output output;
  if (locks_.granting()[0]) file_locks_.call(world_.clock.now(), from, call, output);
  carry_out(output);
}

void Groups::recall_delegation(std::uint64_t inode) {
  FileLockTable::Output output;
  file_locks_.recall(world_.clock.now(), inode, output);
  carry_out(output);
}

// A report may be older than what this server knows, so two kinds of holds are skipped: those in
// groups that the clerk has reported in an earlier epoch, and those in groups that are granting. A
// clerk that joined recently may have got the latter from this server before its first report.
void Groups::report(LeaseNumber from, const lock::Report& report) {
  const Epoch known = reports_.known(from);
  const ReportTable::Page page = reports_.report(from, report.page, report.last);
  if (page.accept) {
    // Only a writer earns time with each page. Any other peer could keep a rebuild from ending.
    const bool is_writer = transport_.identity(peer_of(from)).may(Right::write);
    const TimePoint now = world_.clock.now();
    if (is_writer) reports_.extend(now, from);
    const auto is_news = [&](LockName name) {
      const lock::Layout::Group& group = layout_.of(name);
      if (group.server != own_ || group.since <= known) return false;
      if (!locks_.granting(name) || planted(Fault::gainer_grants_early)) return true;
      rarely<"lock server: a report names what was granted here">();
      return false;
    };
    const bool is_trusted = is_writer && !locks_.is_read_only(from);
    Decisions decisions;
    for (const lock::Hold& hold : report.holds) {
      if (!is_news(hold.name)) continue;
      locks_.reported(from, hold);
      if (is_trusted && !hold.range) locks_.prove(now, hold.name, hold.mode, decisions);
    }
    carry_out(decisions);
    for (const lock::KeptDelta& kept : report.deltas) {
      if (is_news(kept.name)) locks_.reported_delta(from, kept);
    }
    for (const lock::FileLock& file_lock : report.file_locks) {
      const bool is_new = own_groups_[0] && layout_.groups[0].since > known;
      if (is_new && file_lock.mode != lock::Mode::none) file_locks_.reported(from, file_lock);
    }
  }
  if (!page.accept) rarely<"lock server: a page of a report is not taken">();
  if (page.acknowledge) send(from, lock::ReportReceived{report.page});
  finish_rebuild();
}

// A mount needs the open lock before it releases the inode's. A clerk that still has the open lock
// exclusively can do nothing with it: it gets the inode's lock only in an epoch in which both locks
// are here, and downgrades its open locks when it learns of that epoch.
void Groups::prove_open_lock(LockName name, Decisions& out) {
  const LockName inode = lock::inode_lock_of(name);
  if (!locks_.knows_holders(inode) || layout_.of(inode).since < layout_.of(name).since) return;
  locks_.prove(world_.clock.now(), name, Mode::shared, out);
}

void Groups::finish_rebuild() {
  if (granting() || !reports_.complete()) return;
  if (locks_.granting().any()) rarely<"lock server: groups are rebuilt while others are served">();
  Decisions decisions;
  locks_.start_granting(world_.clock.now(), decisions, own_groups_);
  carry_out(decisions);
  send_to_all(lock::Ready{});
  log_info(absl::StrCat("lock server: epoch ", raw(epoch_), " grants, ", locks_.locks(),
                        " locks of ", links_.size(), " clients are known"));
}

lock::ProgramName Groups::called(LockName name) const {
  return names_.find(name).value_or(lock::ProgramName());
}

std::string Groups::describe(LockName name) const {
  constexpr std::size_t shown_max = 200;
  const auto called = names_.find(name);
  if (!called) return to_string(name);
  return absl::StrCat(called->table, "/", called->name.substr(0, shown_max));
}

void Groups::send(LeaseNumber to, const lock::Item& item) {
  const auto link = links_.find(to);
  if (link == links_.end()) return;
  if (link->second.outbox.empty()) to_flush_.push_back(to);
  link->second.outbox.add(item);
  if (flush_posted_) return;
  flush_posted_ = true;
  std::weak_ptr<bool> guard = alive_;
  world_.executor.post([this, guard] {
    if (!guard.expired()) flush();
  });
}

void Groups::send_to_all(const lock::Item& item) {
  for (const auto& [lease, link] : links_) send(lease, item);
}

lock::Header Groups::header_for(LeaseNumber lease) const {
  lock::Header header{lock::Direction::from_server, epoch_, lease, instance_};
  if (history_ != nullptr) {
    header.position = history_->position();
  } else if (recoveries_ > 0) {
    header.set_recoveries(recoveries_);
  }
  return header;
}

void Groups::send_to_peer(PeerId to, LeaseNumber lease, const lock::Item& item) {
  lock::Outbox outbox;
  outbox.add(item);
  for (Bytes& bytes : outbox.take(header_for(lease))) {
    transport_.send(to, net::Channel::lock, std::move(bytes));
  }
}

void Groups::flush() {
  flush_posted_ = false;
  std::sort(to_flush_.begin(), to_flush_.end());
  for (const LeaseNumber lease : std::exchange(to_flush_, {})) {
    const auto found = links_.find(lease);
    if (found == links_.end()) continue;
    ClerkLink& link = found->second;
    for (Bytes& bytes : link.outbox.take(header_for(lease))) {
      if (link.peer != PeerId::none && !silent_) {
        transport_.send(link.peer, net::Channel::lock, std::move(bytes));
      }
    }
  }
}

void Groups::hang_up(std::string_view why) {
  for (auto& [lease, link] : links_) {
    if (link.peer != PeerId::none) transport_.disconnect(std::exchange(link.peer, {}), why);
  }
}

void Groups::send_images(const Decision& grant) {
  const auto link = links_.find(grant.lease);
  if (link == links_.end() || !link->second.wants_images) return;
  send(grant.lease, lock::GrantImages{{grant.name, grant.fence, grant.images}});
}

void Groups::carry_out(const Decisions& decisions) {
  for (const Decision& decision : decisions) {
    switch (decision.kind) {
      case Decision::Kind::grant:
        ++grants_;
        if (!decision.images.empty()) send_images(decision);
        if (decision.is_intact) send(decision.lease, lock::Intact{decision.name, decision.fence});
        send_grant(decision);
        break;
      case Decision::Kind::refused:
        send(decision.lease, lock::Refused{decision.name, decision.sequence, decision.range});
        break;
      case Decision::Kind::expire:
        evict_late(decision.lease, absl::StrCat("it has not released ", describe(decision.name),
                                                " within the revoke deadline"));
        break;
      case Decision::Kind::revoke:
        ++revokes_;
        send(decision.lease,
             lock::Revoke{decision.name, decision.sequence, decision.mode, decision.is_try,
                          decision.round, decision.range, decision.may_transfer});
        break;
      case Decision::Kind::recall:
        send(decision.lease, lock::Recall{decision.name});
        break;
    }
  }
}

void Groups::carry_out(const FileLockTable::Output& output) {
  for (const auto& [lease, answer] : output.answers) send(lease, answer);
  for (const auto& [lease, inode, age] : output.recalls) {
    send(lease, lock::DelegationRecall{inode});
    if (age < revoke_deadline_) continue;
    evict_late(lease, absl::StrCat("it has not returned the file locks of inode ", inode,
                                   " within the revoke deadline"));
  }
}

void Groups::was_stopped() {
  reports_.extend_all(world_.clock.now());
  locks_.was_stopped(world_.clock.now());
  file_locks_.was_stopped(world_.clock.now());
}

void Groups::tick() {
  const TimePoint now = world_.clock.now();
  if (!granting()) {  // Reports are only awaited during a rebuild.
    for (LeaseNumber lease : reports_.due(now)) {
      evict_late(lease, "it has not reported its locks in time");
    }
  }
  FileLockTable::Output recalls;
  file_locks_.tick(now, recalls);
  carry_out(recalls);
  Decisions decisions;
  locks_.tick(now, decisions);
  // Repeated revokes must not sustain a backlog that keeps their own answers from being read.
  const auto is_clogged = [this](const Decision& decision) {
    return transport_.queued(peer_of(decision.lease)) > queued_max_to_repeat;
  };
  Decisions to_carry_out;
  for (Decision& decision : decisions) {
    if (decision.kind == Decision::Kind::expire) {
      to_carry_out.push_back(decision);
      if (decision.name.lock_class == lock::LockClass::program) continue;
      // A mount in its grace period is not evicted, and may have missed the revoke.
      decision.kind = Decision::Kind::revoke;
    }
    if (decision.kind != Decision::Kind::revoke || !is_clogged(decision)) {
      to_carry_out.push_back(decision);
    }
  }
  carry_out(to_carry_out);
}

}  // namespace plumeria::lockd
