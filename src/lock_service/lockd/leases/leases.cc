#include "lock_service/lockd/leases/leases.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

#include "runtime/base/log/log.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::lockd {

using lock::LeaseRecord;
using lock::LeaseState;
using lock::View;
using net::PeerId;

namespace {

constexpr std::size_t endings_max = 1000;  // remembered reasons of leases that are over
constexpr std::size_t deaths_max = 100;
constexpr Duration grace = 10s;  // several times the interval between calls of evict()
// A mount that sends lock::Waiting is spared from eviction for at most this many revoke deadlines.
constexpr int waits_max = 10;
// While this many joins are being recorded, joins of peers that may not write are ignored. Those
// peers ask again.
constexpr std::size_t joining_max = 256;
constexpr Duration probe_interval = 10s;

// Errc::no_space if `who` cannot have another lease, and Errc::version if it is too old for one.
Status check_may_join(const View& view, const Groups& groups, const Identity& who,
                      ReleaseNumber release) {
  if (release < view.release) return fail_because(Errc::version, too_old_text);
  if (view.leases.size() >= lock::leases_max) {
    return fail_because(Errc::no_space,
                        absl::StrCat("the store has ", lock::leases_max,
                                     " leases already; end some mounts or programs"));
  }
  const std::size_t used = view.leases.size();
  if (who.may_take_place(used, used, lock::leases_max)) return {};
  const auto owned = std::ranges::count_if(view.leases, [&](const LeaseRecord& record) {
    const MachineKey machine = groups.machine_of(record.lease);
    return record.owner == who.principal && (machine == who.machine || machine == MachineKey::none);
  });
  if (who.may_take_place(static_cast<std::size_t>(owned), used, lock::leases_max)) return {};
  return fail_because(Errc::no_space, absl::StrCat(who.description, " has too many leases (", owned,
                                                   " of the store's ", used, ")"));
}

}  // namespace

Leases::Leases(World world, const LockServerOptions& options, const net::Transport& transport,
               disk::VirtualDisk& disk, Recoverer& recoverer, Term& term, Groups& groups,
               Members& members, Callback rearm)
    : world_(world),
      options_(options),
      transport_(transport),
      disk_(disk),
      recoverer_(recoverer),
      term_(term),
      groups_(groups),
      members_(members),
      rearm_(std::move(rearm)),
      table_(options.lease_duration),
      beat_(
          world, term, options.lease_duration,
          {.confirmed = [this](LeaseNumber lease, TimePoint sent) { answer_renewal(lease, sent); },
           .gap_ended = [this] { beat_resumed(); }}) {}

// ---- Life ----

void Leases::inherit() {
  const View view = term_.view();  // A copy: on a disk that answers at once, bury() replaces it.
  for (const LeaseRecord& record : view.leases) {
    if (record.is_server) continue;
    if (record.state == LeaseState::live) {
      table_.inherited(world_.clock.now(), record.lease, view.lease_duration);
      groups_.add(record.lease, /*dying=*/false);
      groups_.set_owner(record.lease, record.owner, record.is_read_only);
      unadmitted_.insert(record.lease);
      // The restart of a server has also ended the connections to its disk.
      if (!term_.is_elected()) stalls_count_from_ = world_.clock.now() + grace;
    } else {
      rarely<"lock server: a death is continued after a restart">();
      table_.inherited_dying(record.lease);
      note_death(record, "it had ended before this coordinator began");
      groups_.add(record.lease, /*dying=*/true);
      term_.spawn(bury(record.lease));
    }
  }
  if (view.lease_duration > options_.lease_duration) {
    term_.spawn(shorten_recorded_duration(view.lease_duration));
  }
  if (!term_.is_elected()) return;
  beat_.start();
  term_.spawn(fence_predecessors());
}

// Runs in the background, because a fence may take longer than the clerks can wait for a renewal.
Task<void> Leases::fence_predecessors() {
  for (Duration pause = retry_first; !term_.is_over(); pause = std::min(pause * 2, retry_most)) {
    const Status fenced = co_await term_.fence_predecessors();
    if (fenced || term_.is_over()) co_return;
    log_warning(absl::StrCat("the former coordinator cannot be fenced, so no log is replayed: ",
                             fenced.error().message()));
    co_await term_.pause(pause);
  }
}

// Once all inherited leases have run out, the view needs to record only this server's duration.
Task<void> Leases::shorten_recorded_duration(Duration wait) {
  const TimePoint until = world_.clock.now() + wait;
  while (!term_.is_over() && world_.clock.now() < until) {
    Task<void> waiting = term_.pause(until - world_.clock.now());
    co_await waiting;
  }
  if (term_.is_over()) co_return;
  Term::Change shorten = [duration = options_.lease_duration](View& next) {
    next.lease_duration = duration;
  };
  Task<Status> shortening = term_.change(std::move(shorten));
  // If this fails, the next restart merely waits longer.
  Status status = co_await shortening;
  (void)status;
}

void Leases::join(PeerId from, const lock::Join& join) {
  const Identity& who = transport_.identity(from);
  if (joining_.size() >= (who.may(Right::write) ? lock::leases_max : joining_max)) return;
  // A program that only takes locks need not understand the store.
  const bool may_be_mount = join.has_log || who.role == PeerRole::read_only;
  const ReleaseNumber shown = transport_.release(from).value_or(ReleaseNumber::older);
  term_.spawn(take_in(from, join, who, may_be_mount ? shown : own_release));
}

Task<void> Leases::take_in(PeerId from, lock::Join join, Identity who, ReleaseNumber release) {
  // Ignore a retry while the first join is in progress. The clerk will retry again.
  if (!joining_.insert(join.instance).second) co_return;
  Task<Status> admitting = record_and_admit(join, std::move(who), release);
  Status admitted = co_await admitting;
  joining_.erase(join.instance);
  if (term_.is_over()) co_return;
  if (!admitted && admitted.error().code == Errc::version) {
    co_return groups_.send_to_peer(from, LeaseNumber::none, lock::Denied{admitted.error().what});
  }
  if (!admitted) {
    lock::JoinRefused refused;
    refused.instance = join.instance;
    refused.why = admitted.error().message();
    groups_.send_to_peer(from, LeaseNumber::none, refused);
    co_return;
  }
  const LeaseRecord& record = *term_.view().find_instance(join.instance);
  groups_.reached_at(record.lease, from);
  tell_release(record.lease);
  groups_.flush();  // It must arrive before Joined.
  lock::Joined joined;
  joined.instance = join.instance;
  joined.sent = join.sent;
  joined.lease = record.lease;
  joined.slot = record.slot;
  joined.terms = terms();
  joined.wall = term_.store_clock().now();
  joined.layout = groups_.layout();
  joined.is_read_only = record.is_read_only;
  groups_.send_to_peer(from, record.lease, joined);
}

// Records the lease as live, admits it at the disk, and enters it into the table. It is entered
// even if the disk refuses, so that it expires unless its clerk asks again. Idempotent.
Task<Status> Leases::record_and_admit(lock::Join join, Identity who, ReleaseNumber release) {
  // If no lease is live, the predecessor may be a repair, which writes without any lock.
  if (term_.is_elected() && !table_.has_live()) {
    CO_TRY_STATUS(co_await term_.fence_predecessors());
  }
  const bool in_process =
      options_.in_process || (term_.is_elected() && planted(Fault::neighbour_expired_at_once));
  // An elected term writes the view even if the lease is already there, which confirms the join.
  Term::Change record_live = [this, join, who, release, in_process](View& next) {
    if (!check_may_join(next, groups_, who, release)) return;
    if (next.find_instance(join.instance) != nullptr) return;
    LeaseRecord record;
    record.in_process = in_process;
    record.slot = join.has_log ? next.lowest_free_slot() : lock::no_slot;
    record.instance = join.instance;
    record.label = join.label;
    record.owner = who.principal;
    record.is_read_only = who.role == PeerRole::read_only;
    next.add(std::move(record));
  };
  Task<Status> recording = term_.change(std::move(record_live));
  Status recorded = co_await recording;
  if (!recorded) co_return recorded;
  const LeaseRecord* record = term_.view().find_instance(join.instance);
  const Status may_join =
      record != nullptr ? Status() : check_may_join(term_.view(), groups_, who, release);
  if (!may_join && may_join.error().code == Errc::no_space) {
    refusals_.line(world_.clock.now(), Severity::warning, may_join.error().message());
    const bool is_full = term_.view().leases.size() >= lock::leases_max;
    end_silent("it has not renewed its lease in time, and another client needs its place",
               is_full ? std::nullopt : std::optional(who.principal));
  }
  CO_TRY_STATUS(may_join);
  // The instance is no secret: whoever may read the disk finds it in the view.
  if (record != nullptr && record->state == LeaseState::live &&
      !who.may_act_for(record->owner, record->is_read_only)) {
    co_return fail(Errc::not_permitted, "the lease of this instance belongs to somebody else");
  }
  const LeaseNumber lease = record == nullptr ? LeaseNumber::none : record->lease;
  const Error over{Errc::lost, "join again: the lease of this instance is over"};
  const bool is_minded = table_.renew(world_.clock.now(), lease);
  if (is_minded) wake_renewed();
  if (is_minded && !unadmitted_.contains(lease)) co_return Status{};
  if (record == nullptr || record->state != LeaseState::live ||
      (!is_minded && table_.known(lease))) {
    co_return fail(over);
  }
  const Principal owner = record->owner;
  const bool is_read_only = record->is_read_only;
  Task<Status> admitting = disk_.admit(lease);
  Status admitted = co_await admitting;
  if (!is_minded) {
    table_.joined(world_.clock.now(), lease);
    groups_.joined(lease);
    groups_.set_owner(lease, owner, is_read_only);
    members_.send_membership_lists();
    rearm_();
  } else if (!live(lease)) {
    co_return fail(over);
  }
  if (!admitted) {
    unadmitted_.insert(lease);
    co_return admitted;
  }
  unadmitted_.erase(lease);
  const std::uint32_t slot = term_.view().find(lease)->slot;
  log_info(absl::StrCat(term_.describe(lease), " joined",
                        slot == lock::no_slot ? "" : absl::StrCat(" with slot ", slot),
                        who.certificate == CertificateId::none ? "" : " as " + who.description));
  co_return Status{};
}

void Leases::renew(LeaseNumber lease, const lock::Renew& renew) {
  if (const auto order = orders_.find(lease); order != orders_.end()) {
    return groups_.send(lease, lock::Evicted{order->second});  // The first one may have been lost.
  }
  if (withholds_renewal(lease)) return groups_.send(lease, lock::Withheld{});
  if (!table_.renew(world_.clock.now(), lease)) return;
  if (is_silent(lease)) {
    rarely<"lock server: a silent lease is renewed">();
    log_info(absl::StrCat(term_.describe(lease), " is back, and has lost nothing"));
    wake_renewed();
  }
  if (term_.is_elected() && !planted(Fault::renewal_answered_from_memory)) {
    beat_.confirm(lease, renew.sent);
  } else {
    answer_renewal(lease, renew.sent);
  }
}

void Leases::answer_renewal(LeaseNumber lease, TimePoint sent) {
  if (!live(lease)) return;
  tell_release(lease);
  lock::Renewed renewed;
  renewed.sent = sent;
  renewed.terms = terms();
  renewed.wall = term_.store_clock().now();
  groups_.send(lease, renewed);
}

void Leases::tell_release(LeaseNumber lease) {
  const ReleaseNumber release = term_.view().release;
  if (release != ReleaseNumber::older && transport_.release(groups_.peer_of(lease)) >= release) {
    groups_.send(lease, lock::StoreRelease{release});
  }
}

void Leases::beat_resumed() {
  log_warning("coordinator: it could not write the view; every lease gets a full duration");
  was_stopped();
  groups_.was_stopped();
}

// ---- A store that does not answer (docs/design/leases.md, "A mount without its store") ----

Duration Leases::store_silence() const {
  return std::max(beat_.age(), options_.prober != nullptr ? options_.prober->age() : Duration());
}

Duration Leases::store_silence(LeaseNumber lease) const {
  const auto stall = stalls_.find(lease);
  if (stall == stalls_.end()) return {};
  const bool is_recent = world_.clock.now() - stall->second.told_at < options_.lease_duration / 2;
  return is_recent ? stall->second.told.silence : Duration();
}

void Leases::watch_store() {
  if (options_.prober == nullptr) return;
  const Duration lease = options_.lease_duration;
  options_.prober->start(stalls_.empty() ? probe_interval : std::min(probe_interval, lease / 4));
  const bool hangs = store_silence() > std::clamp<Duration>(lease / 5, 1s, 2s);
  if (hangs) {
    spare_mounts_for(options_.revoke_deadline);
    // After an outage for all, some mounts take longer to connect again than this process.
    stalls_count_from_ = world_.clock.now() + std::max(lease, grace);
  }
  if (hangs && !beat_.says_it_misses_disk()) {
    log_warning(
        "coordinator: a part of Ceph does not answer this machine; see `ceph health detail`, "
        "and check the network. A machine that reaches all of it will take over");
  }
  beat_.publish(hangs || cannot_fence_);
}

void Leases::stalled(LeaseNumber lease, const lock::Stalled& stalled) {
  const auto [entry, is_new] = stalls_.try_emplace(lease);
  Stall& stall = entry->second;
  if (is_new) stall.earlier_conflicts = groups_.file_locks().conflicts_with(lease);
  // A mount that was cut off altogether may take longer to reach the store than this server. It
  // is renewed, but only once, or a connection that keeps breaking would keep it alive.
  const Duration unheard =
      is_new ? options_.lease_duration - left(lease) : world_.clock.now() - stall.told_at;
  if (unheard > options_.lease_duration * 2 / 5 && stall.counts_from == TimePoint::min()) {
    stall.counts_from = world_.clock.now() + options_.lease_duration / 10;
  }
  stall.told = stalled;
  stall.told_at = world_.clock.now();
  stall.precedes_renewal = true;
  watch_store();
}

bool Leases::withholds_renewal(LeaseNumber lease) {
  const auto stall = stalls_.find(lease);
  if (stall == stalls_.end() || planted(Fault::stalled_mount_renewed)) return false;
  if (std::exchange(stall->second.precedes_renewal, false)) {
    return world_.clock.now() >= std::max(stalls_count_from_, stall->second.counts_from);
  }
  stalls_.erase(stall);
  return false;
}

// Whether the mount keeps somebody waiting, and the whole store has answered this server since it
// stopped answering the mount.
bool Leases::is_to_blame(LeaseNumber stalled) const {
  const Stall& stall = stalls_.at(stalled);
  const TimePoint since = stall.told_at - std::min(stall.told.silence, options_.lease_duration / 2);
  if (options_.prober != nullptr && options_.prober->reached_at() < since) return false;
  const FileLockTable& file_locks = groups_.file_locks();
  return stall.told.is_wanted || file_locks.keeps_waiting(stalled) ||
         file_locks.conflicts_with(stalled) != stall.earlier_conflicts;
}

// ---- Eviction ----

// All mounts are spared, because any of them may be waiting for a lock of the one that works.
void Leases::working() { spare_mounts_for(options_.lease_duration / 2 + grace); }

void Leases::waiting(LeaseNumber lease) {
  late_[lease].waits_until = world_.clock.now() + options_.lease_duration / 2 + grace;
}

void Leases::spare_mounts_for(Duration duration) {
  mounts_spared_until_ = std::max(mounts_spared_until_, world_.clock.now() + duration);
}

// Whether a mount that has missed a deadline is spared for now. A mount may be cut off for as long
// as its lease lasts. It may also keep a lock because it waits for a lock of a failing mount, which
// takes as long as that mount's lease and replay. A read-only lease is not trusted, and has no data
// to lose, so it is spared only for a failing mount that writes.
bool Leases::is_in_grace_period(LeaseNumber lease) {
  if (world_.clock.now() < late_[lease].catches_up_until) return true;
  if (is_of_program(lease)) return false;
  const LeaseRecord& record = *term_.view().find(lease);
  const TimePoint now = world_.clock.now();
  Late& late = late_[lease];
  const bool is_first = late.last_told == TimePoint() || now - late.last_told > grace;
  if (is_first) late.first_told = now;
  if (is_first && !record.is_read_only) {
    late.grace_period_end = now + options_.lease_duration - options_.revoke_deadline;
  }
  late.last_told = now;
  // Spare a mount that is late only because it waits for another client. Locks are taken in order,
  // so the late mounts cannot all be waiting for each other, and the one at the end of the chain is
  // not spared. The time limit is there in case a mount is wrong about why it is late.
  if (now < late.waits_until && now - late.first_told < waits_max * options_.revoke_deadline) {
    rarely<"lock server: a mount that waits for another is not evicted">();
    return true;
  }
  const bool another_fails = std::ranges::any_of(term_.view().leases, [&](const auto& other) {
    const bool counts = other.slot != lock::no_slot || (other.is_read_only && !record.is_read_only);
    // A mount that is still live after its time keeps nobody waiting.
    const bool is_dormant = live(other.lease) && left(other.lease) == Duration();
    return other.lease != lease && counts && !is_dormant && table_.is_failing(now, other.lease);
  });
  if (another_fails) late.grace_period_end = std::max(late.grace_period_end, now + grace);
  return now < std::max(late.grace_period_end, mounts_spared_until_);
}

void Leases::evict(LeaseNumber lease, const std::string& why) {
  if (is_silent(lease)) {
    CHECK(left(lease) == Duration());
    if (!term_.is_elected() || beat_.is_recent()) end(lease, why);
    return;
  }
  if (!live(lease) || is_in_grace_period(lease) || !table_.evict(lease, why)) return;
  log_warning(absl::StrCat(term_.describe(lease), " is evicted, and will not be renewed: ", why));
}

void Leases::evict_by_order(LeaseNumber lease, std::string why) {
  if (!live(lease) || !orders_.emplace(lease, why).second) return;
  log_warning(absl::StrCat(term_.describe(lease), " will not be renewed: ", why));
  table_.evict(lease, why);
  groups_.send(lease, lock::Evicted{std::move(why)});
}

// ---- Silence (docs/design/leases.md, "Silent leases") ----

// Such a client has nothing to write back, and gives its locks up when its lease runs out.
bool Leases::is_of_program(LeaseNumber lease) const {
  const LeaseRecord* const record = term_.view().find(lease);
  return record != nullptr && record->slot == lock::no_slot && !record->is_read_only;
}

void Leases::tick() {
  watch_store();
  if (term_.is_elected() && !beat_.is_recent()) return;
  const TimePoint now = world_.clock.now();
  const Duration delay = now < expiries_delayed_until_ ? expiry_delay() : Duration();
  Groups::LeaseSet silent = groups_.silent_leases();
  // Nobody is to wait for a recovery that keeps failing.
  absl::erase_if(silent, [this](LeaseNumber one) { return live(one) || stuck_.contains(one); });
  for (const LeaseTable::Due& due : table_.due(now - delay)) {
    if (is_evicted(due.lease) || is_of_program(due.lease)) {
      end(due.lease, due.why);
    } else if (store_silence(due.lease) != Duration()) {
      if (now < late_[due.lease].catches_up_until || !is_to_blame(due.lease)) continue;
      rarely<"lock server: a mount that has lost the store loses its lease">();
      end(due.lease, "it cannot reach the store, and keeps others waiting");
    } else if (silence(due.lease) >= options_.silence_limit ||
               silent.size() >= lock::silent_leases_max || planted(Fault::silent_lease_ended)) {
      end(due.lease, due.why);
    } else {
      silent.insert(due.lease);
    }
  }
  set_silent(std::move(silent));
}

void Leases::set_silent(Groups::LeaseSet silent) {
  if (silent == groups_.silent_leases()) return;
  for (const LeaseNumber lease : groups_.silent_leases()) {
    if (!silent.contains(lease)) late_[lease].catches_up_until = world_.clock.now() + grace;
  }
  for (const LeaseNumber lease : silent) {
    if (is_silent(lease)) continue;
    log_warning(absl::StrCat(term_.describe(lease),
                             " is silent; it keeps its locks until another client wants one"));
  }
  groups_.set_silent_leases(std::move(silent));
  members_.send_silent_leases();
}

// To be called whenever a silent lease may have been given time.
void Leases::wake_renewed() {
  Groups::LeaseSet silent = groups_.silent_leases();
  absl::erase_if(silent, [this](LeaseNumber lease) { return left(lease) > Duration(); });
  set_silent(std::move(silent));
}

void Leases::heard(LeaseNumber lease) {
  if (table_.heard(world_.clock.now(), lease)) wake_renewed();
}

void Leases::was_stopped() {
  table_.extend_all(world_.clock.now());
  wake_renewed();
}

void Leases::end_silent(const std::string& why, std::optional<Principal> owner) {
  for (const LeaseNumber lease : Groups::LeaseSet(groups_.silent_leases())) {
    if (live(lease) && (!owner || term_.view().find(lease)->owner == *owner)) evict(lease, why);
  }
}

bool Leases::is_awaited_for_reclaim(LeaseNumber former) {
  if (is_silent(former)) evict(former, "its client has joined again");
  return table_.known(former) && !stuck_.contains(former);
}

bool Leases::is_idle() const {
  const auto is_live = [this](LeaseNumber lease) { return live(lease); };
  const std::size_t silent = std::ranges::count_if(groups_.silent_leases(), is_live);
  return joining_.empty() && table_.size() == stuck_.size() + silent;
}

// ---- Death ----

// The order of death: docs/design/leases.md, "The order of death".
void Leases::end(LeaseNumber lease, std::string why) {
  if (!live(lease)) return;
  const LeaseRecord& record = *term_.view().find(lease);
  std::string news = absl::StrCat(term_.describe(lease), " is ended: ", why);
  if (record.slot != lock::no_slot) {
    absl::StrAppend(&news, "; its log (slot ", record.slot,
                    ") is replayed before its locks are given to others");
  }
  log_warning(news);
  ++expired_;
  note_death(record, why);
  note_ending(lease, std::move(why));
  die(lease);
  term_.spawn(bury(lease));
}

// This is the one case in which a lease ends before it has run out, against the will of its clerk.
// The clerk is told before anybody else can get its locks.
std::vector<LeaseNumber> Leases::end_all_of(CertificateId certificate) {
  const std::string why = absl::StrCat("its certificate ", to_string(certificate), " is revoked");
  std::vector<LeaseNumber> ended;
  for (const LeaseNumber lease : groups_.reports().leases()) {
    const PeerId peer = groups_.peer_of(lease);
    if (!live(lease) || transport_.identity(peer).certificate != certificate) continue;
    groups_.send_to_peer(peer, lease, lock::Lost{why});
    end(lease, why);
    ended.push_back(lease);
  }
  return ended;
}

void Leases::leave(LeaseNumber lease) {
  die(lease);
  term_.spawn(retire(lease));
}

void Leases::die(LeaseNumber lease) {
  table_.dying(lease);
  groups_.dying(lease);
  members_.send_membership_lists();
}

Task<void> Leases::bury(LeaseNumber lease) {
  const std::string who = term_.describe(lease);
  enum class Step { record_expired, fence, record_recovering, recover, record_gone, done };
  Step step = Step::record_expired;
  for (Duration pause = retry_first; step != Step::done;) {
    if (term_.is_over()) co_return;
    Task<Status> doing;
    const char* what = "";
    switch (step) {
      case Step::record_expired:
        what = "recording that it is over";
        doing = record_state(lease, LeaseState::expired);
        break;
      case Step::fence:
        what = "fencing it";
        doing = disk_.fence(lease);
        break;
      case Step::record_recovering:
        what = "recording its recovery";
        doing = record_state(lease, LeaseState::recovering);
        break;
      case Step::recover:
        what = "replaying its log";
        doing = recover(lease);
        break;
      case Step::record_gone:
        what = "recording that it is gone";
        doing = record_gone(lease);
        break;
      case Step::done:
        break;
    }
    Status status = co_await doing;
    if (step == Step::fence) cannot_fence_ = !status && status.error().code == Errc::access;
    if (status) {
      step = static_cast<Step>(static_cast<int>(step) + 1);
      pause = retry_first;
      stuck_.erase(lease);
      continue;
    }
    stuck_.insert(lease);
    if (term_.is_over()) co_return;
    log_warning(absl::StrCat(who, ": ", what,
                             " failed, its locks stay frozen: ", status.error().message()));
    Task<void> waiting = term_.pause(pause);
    co_await waiting;
    pause = std::min(pause * 2, retry_most);
  }
  groups_.set_recoveries(++recovered_);
  const auto death = std::ranges::find(deaths_, lease, &stats::Death::lease);
  if (death != deaths_.end()) death->recovered_at = world_.clock.wall();
  log_info(absl::StrCat(who, " is recovered"));
  drop(lease);
}

Task<Status> Leases::record_state(LeaseNumber lease, LeaseState state) {
  Term::Change record_it = [lease, state, by = term_.own_lease()](View& next) {
    LeaseRecord* record = next.find(lease);
    if (record == nullptr || record->state > state) return;
    record->state = state;
    if (state == LeaseState::recovering) record->owner = Principal::none;
    record->recoverer = state == LeaseState::recovering ? by : LeaseNumber::none;
  };
  Task<Status> recording = term_.change(std::move(record_it));
  Status status = co_await recording;
  if (status && state == LeaseState::expired) {
    lock::Lost lost;
    auto ending = endings_.find(lease);
    if (ending != endings_.end()) lost.why = ending->second;
    groups_.send(lease, lost);
  }
  co_return status;
}

Task<Status> Leases::recover(LeaseNumber lease) {
  const LeaseRecord* record = term_.view().find(lease);
  if (record == nullptr || record->slot == lock::no_slot) co_return Status{};
  const std::uint32_t slot = record->slot;
  // A former coordinator may be in the middle of replaying the same log.
  if (term_.is_elected() && !planted(Fault::replay_before_fence)) {
    CO_TRY_STATUS(co_await term_.fence_predecessors());
  }
  Task<Status> recovering = recoverer_.recover(lease, slot);
  Status status = co_await recovering;
  co_return status;
}

Task<Status> Leases::record_gone(LeaseNumber lease) {
  return term_.change([lease](View& next) { next.remove(lease); });
}

// Ends the lease of a clerk that leaves cleanly, so no replay is needed.
Task<void> Leases::retire(LeaseNumber lease) {
  for (Duration pause = retry_first;; pause = std::min(pause * 2, retry_most)) {
    Task<Status> fencing = disk_.fence(lease);
    Status status = co_await fencing;
    if (status) {
      Task<Status> recording = record_gone(lease);
      status = co_await recording;
    }
    if (status) break;
    if (term_.is_over()) co_return;
    stuck_.insert(lease);
    log_warning(absl::StrCat("lease ", raw(lease), " cannot leave: ", status.error().message()));
    Task<void> waiting = term_.pause(pause);
    co_await waiting;
    if (term_.is_over()) co_return;
  }
  note_ending(lease, "");
  const PeerId peer = groups_.peer_of(lease);
  drop(lease);
  if (!term_.is_over()) groups_.send_to_peer(peer, lease, lock::Left{});
}

void Leases::drop(LeaseNumber lease) {
  unadmitted_.erase(lease);
  stuck_.erase(lease);
  late_.erase(lease);
  stalls_.erase(lease);
  orders_.erase(lease);
  table_.gone(lease);
  groups_.gone(lease);
  members_.send_membership_lists();
  rearm_();
}

void Leases::note_ending(LeaseNumber lease, std::string why) {
  endings_[lease] = std::move(why);
  ended_.push_back(lease);
  if (ended_.size() <= endings_max) return;
  endings_.erase(ended_.front());
  ended_.pop_front();
}

void Leases::note_death(const LeaseRecord& record, std::string why) {
  deaths_.push_back({.lease = record.lease,
                     .label = record.label,
                     .why = std::move(why),
                     .is_mount = record.slot != lock::no_slot || record.is_read_only,
                     .ended_at = world_.clock.wall()});
  if (deaths_.size() > deaths_max) deaths_.pop_front();
}

// Tells only what the view records. A dying lease that is still recorded as live gets no answer.
void Leases::tell_ending(PeerId to, LeaseNumber lease) {
  const LeaseRecord* record = term_.view().find(lease);
  if (record != nullptr && record->state == LeaseState::live) return;
  auto ending = endings_.find(lease);
  if (ending != endings_.end() && ending->second.empty()) {
    groups_.send_to_peer(to, lease, lock::Left{});
    return;
  }
  lock::Lost lost;
  lost.why = ending != endings_.end() ? ending->second : "the lock service knows it no more";
  groups_.send_to_peer(to, lease, lost);
}

}  // namespace plumeria::lockd
