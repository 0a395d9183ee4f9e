#include "lock_service/lockd/table/lock_table.h"

#include <algorithm>

#include "runtime/base/check.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"
#include "schema/lock/open_locks.h"

namespace plumeria::lockd {
namespace {

// The mode that holders may keep when another client requests `wanted`.
Mode keep_for(Mode wanted) { return wanted == Mode::shared ? Mode::shared : Mode::none; }

}  // namespace

std::optional<LockTable::PackedEntry> LockTable::PackedEntry::of(LockName name,
                                                                 const Entry& entry) {
  if (entry.contention || entry.holders.size() != 1 || !entry.ranges.empty()) return {};
  const Holder& holder = entry.holders.front();
  const auto lease = static_cast<std::uint32_t>(holder.lease);
  if (LeaseNumber{lease} != holder.lease) return {};
  return PackedEntry{name.number, holder.sequence, holder.fence, holder.since,
                     lease,       name.lock_class, holder.mode};
}

LockTable::Entry LockTable::PackedEntry::value() const {
  Entry entry;
  entry.holders.reserve(1);
  entry.holders.push_back({LeaseNumber{lease}, sequence, mode, Mode::exclusive, fence, since});
  return entry;
}

LockTable::Entry& LockTable::entry_of(LockName name) {
  entries_.pack();
  if (name.lock_class == lock::LockClass::program) of_programs_.insert(name.number);
  return entries_[name];
}

void LockTable::erase(LockName name) {
  if (name.lock_class == lock::LockClass::program) of_programs_.erase(name.number);
  entries_.erase(name);
}

LockTable::Holder* LockTable::find_holder(Entry& entry, LeaseNumber lease) {
  auto at = std::lower_bound(entry.holders.begin(), entry.holders.end(), lease,
                             [](const Holder& h, LeaseNumber l) { return h.lease < l; });
  return at != entry.holders.end() && at->lease == lease ? &*at : nullptr;
}

LockTable::Waiter* LockTable::find_waiter(Entry& entry, LeaseNumber lease) {
  if (!entry.contention) return nullptr;
  for (Waiter& waiter : entry.contention->queue) {
    if (waiter.lease == lease && !waiter.range) return &waiter;
  }
  return nullptr;
}

LockTable::Waiter* LockTable::find_range_waiter(Entry& entry, LeaseNumber lease,
                                                Sequence sequence) {
  if (!entry.contention) return nullptr;
  for (Waiter& waiter : entry.contention->queue) {
    if (waiter.lease == lease && waiter.range && waiter.sequence == sequence) return &waiter;
  }
  return nullptr;
}

LockTable::Contention& LockTable::contention_of(LockName name, Entry& entry) {
  contended_.insert(name);
  if (!entry.contention) entry.contention = std::make_unique<Contention>();
  return *entry.contention;
}

void LockTable::add_holder(LockName name, Entry& entry, const Holder& holder) {
  if (entry.holders.empty()) entry.holders.reserve(1);  // most locks never have a second
  auto at = std::lower_bound(entry.holders.begin(), entry.holders.end(), holder.lease,
                             [](const Holder& h, LeaseNumber l) { return h.lease < l; });
  entry.holders.insert(at, holder);
  note_hold(name, holder.lease);
}

void LockTable::remove_holder(LockName name, Entry& entry, LeaseNumber lease) {
  const Holder* holder = find_holder(entry, lease);
  if (holder == nullptr) return;
  entry.holders.erase(entry.holders.begin() + (holder - entry.holders.data()));
  forget_hold(name, lease, is_held_by(entry, lease));
}

void LockTable::note_hold(LockName name, LeaseNumber lease) {
  Holds& holds = held_[lease];
  ++holds.count;
  holds.names.insert(name);
}

// `has_another` says that the lease keeps another hold of the same lock.
void LockTable::forget_hold(LockName name, LeaseNumber lease, bool has_another) {
  Holds& holds = held_[lease];
  if (!has_another) holds.names.erase(name);
  if (--holds.count == 0) held_.erase(lease);
}

// Some of the lease's ranges or waiting requests, `before` in number, have become `after`.
void LockTable::recount(LeaseNumber lease, std::size_t before, std::size_t after) {
  if ((ranges_and_waiters_[lease] += after - before) == 0) ranges_and_waiters_.erase(lease);
}

bool LockTable::is_held_by(const Entry& entry, LeaseNumber lease) {
  const auto is_its = [lease](const RangeHolder& holder) { return holder.lease == lease; };
  return std::ranges::binary_search(entry.holders, lease, {}, &Holder::lease) ||
         std::any_of(entry.ranges.begin(), entry.ranges.end(), is_its);
}

void LockTable::remove_waiter(Entry& entry, const Waiter& waiter) {
  auto& queue = entry.contention->queue;
  const Range bytes = waiter.bytes();
  recount(waiter.lease, 1, 0);
  auto later = queue.erase(queue.begin() + (&waiter - queue.data()));
  for (; later != queue.end(); ++later) later->ahead -= later->bytes().overlaps(bytes);
  --waiting_;
}

void LockTable::remove_waiters(Entry& entry, LeaseNumber lease) {
  if (!entry.contention) return;
  const auto& queue = entry.contention->queue;
  for (std::size_t i = queue.size(); i-- > 0;) {
    if (queue[i].lease == lease) remove_waiter(entry, queue[i]);
  }
}

void LockTable::request(TimePoint now, LeaseNumber from, const lock::Request& request,
                        Decisions& out) {
  if (dying_.contains(from)) return;
  if (request.delta) take_copy(request.name, from, *request.delta);
  const bool is_known = may_grant(request.name, request.mode);
  if (request.is_try && !is_known) return;  // The clerk retries it.
  // A lock that has an entry may have been granted for this very try.
  if (request.name.lock_class == lock::LockClass::alloc_group &&
      reserved_.refuses(now, from, request) && !has(request.name)) {
    return out.push_back(refusal(request.name, {from, request.sequence}));
  }
  Entry& entry = entry_of(request.name);
  const std::size_t holders_before = entry.holders.size();
  const bool is_first =
      request.range ? is_new_range(entry, from, request, out) : is_new(entry, from, request, out);
  const bool is_attached = deltas_.has(request.name);
  if (!is_first && is_attached) serve_queue(now, request.name, nothing_freed, out);
  if (!is_first) return;
  Waiter waiter{from, request.sequence, request.mode, request.is_try, now, request.range};
  waiter.takes_delta = request.takes_delta && !read_only_.contains(from);
  waiter.is_prefetch = request.is_prefetch && !request.range;
  if (!request.is_try) refuse_prefetches(request.name, entry, waiter, out);
  // The common case makes no queue.
  if (!entry.contention && !is_attached && is_known && !conflicts(entry, waiter)) {
    grant(now, entry, request.name, waiter, out);
    return;
  }
  waiter.ahead = count_ahead(entry, waiter);
  if (request.is_try && !may_queue_try(request.name, entry, waiter)) {
    out.push_back(refusal(request.name, waiter));
  } else {
    contention_of(request.name, entry).queue.push_back(waiter);
    ++waiting_;
    recount(from, 0, 1);
  }
  const bool has_freed = entry.holders.size() < holders_before;
  serve_queue(now, request.name, has_freed ? lock::all_bytes : nothing_freed, out);
}

// Whoever holds a range of a file is using it. Mounts that read one tree can prefetch together.
bool LockTable::may_queue_try(LockName name, const Entry& entry, const Waiter& waiter) const {
  if (waiter.is_prefetch) {
    const auto reads = [](const Waiter& one) {
      return one.is_prefetch && one.mode == Mode::shared;
    };
    if (!entry.ranges.empty() || (deltas_.has(name) && !waiter.takes_delta)) return false;
    return waiter.ahead == 0 ||
           (reads(waiter) && std::ranges::all_of(entry.contention->queue, reads));
  }
  const bool may_ask =
      name.lock_class == lock::LockClass::open || name.lock_class == lock::LockClass::program;
  return waiter.ahead == 0 && !deltas_.has(name) && (may_ask || !conflicts(entry, waiter));
}

// A shared prefetch may stay ahead of a reader, because both wait for the same holder. A try of an
// open lock gives way too: the newcomer would refuse it, and may be a dead holder's successor.
void LockTable::refuse_prefetches(LockName name, Entry& entry, const Waiter& newcomer,
                                  Decisions& out) {
  if (!entry.contention) return;
  const bool is_open_lock =
      name.lock_class == lock::LockClass::open && (name.number & lock::location_lock_bit) == 0;
  const auto& queue = entry.contention->queue;
  for (std::size_t i = queue.size(); i-- > 0;) {
    const bool gives_way = queue[i].is_prefetch || (queue[i].is_try && is_open_lock);
    if (!gives_way || lock::compatible(queue[i].mode, newcomer.mode)) continue;
    out.push_back(refusal(name, queue[i]));
    remove_waiter(entry, queue[i]);
  }
}

// Answers a retry again and returns false. A new request cancels what was recorded under a lower
// sequence number.
bool LockTable::is_new(Entry& entry, LeaseNumber from, const lock::Request& request,
                       Decisions& out) {
  if (const Holder* holder = find_holder(entry, from)) {
    if (request.sequence == holder->sequence) repeat_answer(entry, *holder, request, out);
    if (request.sequence <= holder->sequence) return false;
    rarely<"lock server: a request overtakes its release">();
    remove_holder(request.name, entry, from);  // A request says that its sender holds nothing.
  }
  if (const Waiter* waiter = find_waiter(entry, from)) {
    if (request.sequence <= waiter->sequence) return false;
    remove_waiter(entry, *waiter);
  }
  return true;
}

bool LockTable::is_new_range(Entry& entry, LeaseNumber from, const lock::Request& request,
                             Decisions& out) {
  const RangeHolder* holder = entry.ranges.find(from, request.sequence);
  if (holder == nullptr) return find_range_waiter(entry, from, request.sequence) == nullptr;
  // A clerk that still waits for the grant has released none of it, so there is only one span.
  const auto& [range, mode] = holder->held.spans().front();
  out.push_back({Decision::Kind::grant, from, request.name, request.sequence, mode});
  out.back().fence = holder->fence;
  out.back().range = range;
  return false;
}

// The clerk has repeated a granted request, so the grant or the revoke after it was lost.
void LockTable::repeat_answer(const Entry& entry, const Holder& holder,
                              const lock::Request& request, Decisions& out) {
  const LockName name = request.name;
  out.push_back({Decision::Kind::grant, holder.lease, name, holder.sequence, holder.mode});
  out.back().fence = holder.fence;
  if (request.takes_delta && holder.mode == Mode::exclusive) {
    out.back().cargo = deltas_.grant(name, holder.lease);
  }
  if (holder.in_transition()) {
    out.push_back(
        {Decision::Kind::revoke, holder.lease, name, holder.sequence, holder.asked_to_keep});
    out.back().may_transfer = may_transfer(entry, holder.lease);
  }
  if (!entry.contention) return;
  for (const Waiter& waiter : entry.contention->queue) {
    if (waiter.round == 0 || lock::compatible(holder.mode, waiter.mode)) continue;
    out.push_back({Decision::Kind::revoke, holder.lease, name, holder.sequence,
                   keep_for(waiter.mode), true, waiter.round});
  }
}

void LockTable::release(TimePoint now, LeaseNumber from, const lock::Release& release,
                        Decisions& out) {
  if (release.delta) take_copy(release.name, from, *release.delta);
  Entry* entry = entries_.find(release.name);
  if (entry == nullptr) return;
  if (release.concerns_deltas()) take_inode_state(*entry, from, release);
  const std::optional<Range> freed = lower_hold(*entry, from, release);
  if (freed || withdraw(*entry, from, release)) serve_queue(now, release.name, freed, out);
}

// Applies a release to its holder. Returns a range that contains all changed bytes, or nothing if
// the release concerns no held bytes.
std::optional<Range> LockTable::lower_hold(Entry& entry, LeaseNumber from,
                                           const lock::Release& release) {
  if (release.range) {
    RangeHolder* holder = entry.ranges.find(from, release.sequence);
    if (holder == nullptr) return nothing_freed;
    const lock::RangeModes part = holder->held.within(*release.range);
    if (part.empty()) return nothing_freed;
    const std::size_t spans = holder->held.spans().size();
    const bool has_ended = entry.ranges.release(*holder, *release.range, release.keep);
    recount(from, spans, has_ended ? 0 : holder->held.spans().size());
    if (has_ended) forget_hold(release.name, from, is_held_by(entry, from));
    return Range{part.spans().front().range.first, part.spans().back().range.last};
  }
  Holder* holder = find_holder(entry, from);
  if (holder == nullptr || holder->sequence != release.sequence) return nothing_freed;
  holder->mode = std::min(holder->mode, release.keep);
  if (release.keep == Mode::none) remove_holder(release.name, entry, from);
  return lock::all_bytes;
}

// Returns false if the release matches no waiting request.
bool LockTable::withdraw(Entry& entry, LeaseNumber from, const lock::Release& release) {
  const Waiter* waiter =
      release.range ? find_range_waiter(entry, from, release.sequence) : find_waiter(entry, from);
  if (waiter == nullptr || waiter->sequence != release.sequence) return false;
  rarely<"lock server: a request is withdrawn">();
  remove_waiter(entry, *waiter);
  return true;
}

void LockTable::keep(TimePoint now, LeaseNumber from, const lock::Keep& keep, Decisions& out) {
  Entry* entry = entries_.find(keep.name);
  if (entry == nullptr || !entry->contention || keep.round == 0) return;
  const Holder* whole = find_holder(*entry, from);
  const bool holds = keep.range ? entry->ranges.find(from, keep.sequence) != nullptr
                                : whole != nullptr && whole->sequence == keep.sequence;
  const auto& queue = entry->contention->queue;
  const auto tried = std::ranges::find(queue, keep.round, &Waiter::round);
  if (!holds || tried == queue.end()) return;
  out.push_back(refusal(keep.name, *tried));
  remove_waiter(*entry, *tried);
  serve_queue(now, keep.name, nothing_freed, out);
}

// A late duplicate may come when its sender has the lock again, and so the fence number must match.
void LockTable::attach(LeaseNumber from, const lock::Images& images) {
  Entry* entry = entries_.find(images.name);
  const Holder* holder = entry == nullptr ? nullptr : find_holder(*entry, from);
  if (holder == nullptr || dying_.contains(from) || read_only_.contains(from)) return;
  if (holder->fence == images.fence || planted(Fault::images_fence_not_checked)) {
    images_.attach(from, images);
  }
}

// The sequence number alone would also match a grant for a late duplicate of the request. A holder
// that was reported has no fence number, and cannot be such a grant.
void LockTable::unchanged(LeaseNumber from, const lock::Unchanged& item) {
  Entry* entry = granting(item.name) ? entries_.find(item.name) : nullptr;
  const Holder* holder = entry != nullptr ? find_holder(*entry, from) : nullptr;
  if (holder == nullptr || holder->sequence != item.sequence || holder->mode != item.held) return;
  if (holder->fence == item.fence || holder->fence == 0) retainers_.unchanged(from, item);
}

void LockTable::reported(LeaseNumber from, const lock::Hold& hold) {
  CHECK(!granting(hold.name) || planted(Fault::gainer_grants_early));
  if (knows_holders(hold.name)) return;  // The hold was granted here, and may have ended since.
  Entry& entry = entry_of(hold.name);
  if (hold.range) {
    const RangeHolder* const known = entry.ranges.find(from, hold.sequence);
    const std::size_t spans = known == nullptr ? 0 : known->held.spans().size();
    if (known == nullptr) note_hold(hold.name, from);
    const RangeHolder& holder = entry.ranges.add(from, hold.sequence, *hold.range, hold.mode);
    return recount(from, spans, holder.held.spans().size());
  }
  const Waiter* waiter = find_waiter(entry, from);
  if (waiter != nullptr && waiter->sequence >= hold.sequence) {  // released since
    rarely<"lock server: a report is older than a request">();
    return;
  }
  if (waiter != nullptr) remove_waiter(entry, *waiter);
  if (const Holder* holder = find_holder(entry, from)) {
    if (holder->sequence >= hold.sequence) return;
    remove_holder(hold.name, entry, from);
  }
  if (resolve_reported_conflict(hold.name, entry, from, hold.mode)) {
    entry.is_disputed |=
        !entry.holders.empty() && !lock::compatible(entry.holders.front().mode, hold.mode);
    add_holder(hold.name, entry, {from, hold.sequence, hold.mode});
  }
  end_transition_if_over(hold.name, entry);
}

// True reports never conflict. But a read-only lease could claim a lock that a mount has
// exclusively, which would then pass for shared and be granted to readers without a revoke. So the
// mount's report wins, whichever comes first. Returns whether the reported hold counts.
bool LockTable::resolve_reported_conflict(LockName name, Entry& entry, LeaseNumber from,
                                          Mode mode) {
  if (read_only_.contains(from)) {
    return entry.holders.empty() || entry.holders.front().mode != Mode::exclusive;
  }
  for (std::size_t i = entry.holders.size(); mode == Mode::exclusive && i-- > 0;) {
    const LeaseNumber other = entry.holders[i].lease;
    if (read_only_.contains(other)) remove_holder(name, entry, other);
  }
  return true;
}

void LockTable::start_granting(TimePoint now, Decisions& out, const lock::GroupSet& groups) {
  const lock::GroupSet now_known = groups & ~granting_;
  if (now_known.none()) return;
  granting_ |= now_known;
  forget_proofs(now_known);
  std::vector<LockName> names;
  entries_.for_each([&](LockName name, const Entry& entry) {
    if (!now_known[lock::group_of(name)]) return;
    if (entry.contention) restart_deadlines(now, *entry.contention);
    if (entry.contention || entry.holders.empty()) names.push_back(name);
  });
  std::sort(names.begin(), names.end());
  for (LockName name : names) serve_queue(now, name, nothing_freed, out);
}

void LockTable::forget(const lock::GroupSet& groups) {
  if ((granting_ & groups).any()) retainers_.clear();
  granting_ &= ~groups;
  forget_proofs(groups);
  deltas_.forget(groups);
  images_.forget(groups);
  std::vector<LockName> names;
  entries_.for_each([&](LockName name, const Entry& entry) {
    if (!groups[lock::group_of(name)]) return;
    names.push_back(name);
    constexpr bool has_another = false;  // All holds of the lock end.
    for (const Holder& holder : entry.holders) forget_hold(name, holder.lease, has_another);
    for (const RangeHolder& holder : entry.ranges) {
      forget_hold(name, holder.lease, has_another);
      recount(holder.lease, holder.held.spans().size(), 0);
    }
    if (!entry.contention) return;
    timers_.erase({entry.contention->again_at, name});
    contended_.erase(name);
    waiting_ -= entry.contention->queue.size();
    for (const Waiter& waiter : entry.contention->queue) recount(waiter.lease, 1, 0);
  });
  for (LockName name : names) erase(name);
}

std::vector<LockName> LockTable::contended_with(LeaseNumber lease) const {
  std::vector<LockName> names;
  for (const LockName name : contended_) {
    if (is_held_by(*entries_.find(name), lease) || waits(lease, name)) names.push_back(name);
  }
  return names;
}

std::vector<LockName> LockTable::names_held_by(LeaseNumber lease) const {
  const auto at = held_.find(lease);
  return at == held_.end() ? std::vector<LockName>() : at->second.names.list();
}

void LockTable::dying(TimePoint now, LeaseNumber lease, Decisions& out) {
  if (!dying_.insert(lease).second) return;
  images_.forget(lease);
  drop_requests(now, lease, out);
}

void LockTable::drop_requests(TimePoint now, LeaseNumber lease, Decisions& out) {
  for (LockName name : contended_with(lease)) {
    remove_waiters(entries_[name], lease);
    serve_queue(now, name, nothing_freed, out);
  }
}

void LockTable::reserve_groups_of(TimePoint now, LeaseNumber lease) {
  for (const LockName name : names_held_by(lease)) {
    if (name.lock_class != lock::LockClass::alloc_group || is_waited_for(name)) continue;
    reserved_.add(now, name.number);
  }
}

void LockTable::gone(TimePoint now, LeaseNumber lease, Decisions& out) {
  dying(now, lease, out);
  for (LockName name : deltas_.gone(lease)) {
    withdraw_proof(name, out);
    serve_queue(now, name, nothing_freed, out);
  }
  for (LockName name : names_held_by(lease)) {
    Entry& entry = entries_[name];
    const Holder* holder = find_holder(entry, lease);
    const bool was_exclusive = holder != nullptr && holder->mode == Mode::exclusive;
    remove_holder(name, entry, lease);
    entry.ranges.remove(lease);
    if (was_exclusive) withdraw_proof(name, out);
    serve_queue(now, name, lock::all_bytes, out);
  }
  held_.erase(lease);
  ranges_and_waiters_.erase(lease);
  dying_.erase(lease);
  read_only_.erase(lease);
  reserved_.gone(lease);
}

bool LockTable::conflicts(const Entry& entry, const Waiter& waiter) const {
  if (entry.ranges.conflict_with(waiter.bytes(), waiter.mode)) return true;
  const bool is_shared = entry.holders.size() > 1 && !entry.is_disputed;
  if (waiter.mode == Mode::shared && is_shared) return false;
  for (const Holder& holder : entry.holders) {
    Mode mode = holder.mode;
    if (planted(Fault::in_transition_ignored)) mode = std::min(mode, holder.asked_to_keep);
    if (!lock::compatible(mode, waiter.mode)) return true;
  }
  return false;
}

// `waiter` is in the queue, or about to join it.
std::size_t LockTable::count_ahead(const Entry& entry, const Waiter& waiter) {
  if (!entry.contention) return 0;
  std::size_t count = 0;
  for (const Waiter& earlier : entry.contention->queue) {
    if (&earlier == &waiter) break;
    count += earlier.bytes().overlaps(waiter.bytes());
  }
  return count;
}

// Goes through the requests that have no earlier one ahead of them. Grants those that it can, and
// revokes for the others. A request that was blocked before still is, unless some of its bytes were
// `freed`.
void LockTable::serve_queue(TimePoint now, LockName name, std::optional<Range> freed,
                            Decisions& out) {
  Entry* found = entries_.find(name);
  if (found == nullptr) return;
  Entry& entry = *found;
  for (std::size_t i = 0; entry.contention && i < entry.contention->queue.size();) {
    Waiter& waiter = entry.contention->queue[i];
    const bool has_turn = waiter.ahead == 0 && may_grant(name, waiter.mode);
    const bool may_be_free = !waiter.has_asked || (freed && freed->overlaps(waiter.bytes())) ||
                             planted(Fault::in_transition_ignored);
    if (has_turn && may_be_free && !conflicts(entry, waiter)) {
      const DeltaTurn turn =
          deltas_.has(name) ? arrange_for_delta(now, name, entry, i, out) : DeltaTurn::grant;
      if (turn == DeltaTurn::wait && !waiter.range) break;
      // Later requests for other bytes must learn of `freed` now, or they would wait for it still.
      if (turn != DeltaTurn::grant) {
        i = turn == DeltaTurn::wait ? i + 1 : 0;
        continue;
      }
      if (i > 0) rarely<"lock server: a request passes one for other bytes">();
      grant(now, entry, name, waiter, out);
      remove_waiter(entry, waiter);
      continue;
    }
    if (has_turn && !waiter.has_asked) make_way(now, name, entry, waiter, out);
    if (!waiter.range) break;  // All others are behind it.
    ++i;
  }
  end_transition_if_over(name, entry);
  if (entry.holders.empty() && entry.ranges.empty() && !entry.contention) erase(name);
}

void LockTable::grant(TimePoint now, Entry& entry, LockName name, const Waiter& to,
                      Decisions& out) {
  Decision decision{Decision::Kind::grant, to.lease, name, to.sequence, to.mode};
  decision.fence = ++last_fence_;
  std::vector<lock::BlockImage> images = images_.detach(name);
  decision.is_intact = retainers_.granted(name, to.lease, to.mode) && !to.range;
  if (!proofs_.empty() && !granting(name)) rarely<"lock server: a proven lock is granted">();
  if (to.range) {
    decision.range = range_to_grant(entry, to);
    RangeHolder& holder = entry.ranges.add(to.lease, to.sequence, *decision.range, to.mode);
    holder.fence = decision.fence;
    holder.since = now;
    note_hold(name, to.lease);
    recount(to.lease, 0, 1);
  } else {
    add_holder(name, entry, {to.lease, to.sequence, to.mode, Mode::exclusive, decision.fence, now});
    decision.cargo = deltas_.grant(name, to.lease);
    decision.images = std::move(images);
  }
  out.push_back(std::move(decision));
}

// The range to grant: the requested bytes, extended on both sides as far as no holder or waiter
// conflicts.
Range LockTable::range_to_grant(const Entry& entry, const Waiter& waiter) {
  Range widest = entry.ranges.free_range_around(waiter.bytes(), waiter.mode);
  if (!entry.contention) return widest;
  for (const Waiter& other : entry.contention->queue) {
    if (lock::compatible(other.mode, waiter.mode)) continue;
    widest = lock::shrink_to_avoid(widest, waiter.bytes(), other.bytes());
  }
  return widest;
}

Decision LockTable::refusal(LockName name, const Waiter& waiter) {
  Decision decision{Decision::Kind::refused, waiter.lease, name, waiter.sequence};
  decision.range = waiter.range;
  return decision;
}

void LockTable::make_way(TimePoint now, LockName name, Entry& entry, Waiter& waiter,
                         Decisions& out) {
  waiter.has_asked = true;
  waiter.asked_at = now;
  if (waiter.is_try) waiter.round = ++last_round_;
  if (!ask_holders(name, entry, waiter, out)) return;
  Contention& contention = *entry.contention;
  contention.first_revoke = now;
  contention.again_after = options_.revoke_again_first;
  const TimePoint again_at = now + contention.again_after;
  // Requests for other bytes must not put off for ever the repetition of a revoke that was lost.
  schedule(name, contention, waiter.range ? std::min(again_at, contention.again_at) : again_at);
}

// Revokes the conflicting holders that have not been asked for as much yet, and returns whether
// there were any. A try only asks, so it does not put them in transition.
bool LockTable::ask_holders(LockName name, Entry& entry, const Waiter& waiter, Decisions& out) {
  const Mode keep = keep_for(waiter.mode);
  bool any = false;
  const auto ask = [&](LeaseNumber lease, Sequence sequence, std::optional<Range> range) {
    any = true;
    if (dying_.contains(lease)) return;
    out.push_back(
        {Decision::Kind::revoke, lease, name, sequence, keep, waiter.is_try, waiter.round});
    out.back().range = range;
    out.back().may_transfer = waiter.takes_delta && may_transfer(entry, lease);
  };
  for (Holder& holder : entry.holders) {
    if (holder.mode <= keep || (!waiter.is_try && holder.asked_to_keep <= keep)) continue;
    if (!waiter.is_try) holder.asked_to_keep = keep;
    ask(holder.lease, holder.sequence, std::nullopt);
  }
  for (RangeHolder& holder : entry.ranges) {
    const lock::RangeModes& modes = waiter.is_try ? holder.held : holder.asked_to_keep;
    if (modes.strongest(waiter.bytes()) <= keep) continue;
    if (!waiter.is_try) holder.asked_to_keep.lower(waiter.bytes(), keep);
    ask(holder.lease, holder.sequence, waiter.bytes());
  }
  return any;
}

bool LockTable::awaits_answers(const Entry& entry) {
  const auto has_tried = [](const Waiter& waiter) { return waiter.round != 0; };
  return std::ranges::any_of(entry.holders, &Holder::in_transition) ||
         entry.ranges.in_transition() ||
         (entry.contention && std::ranges::any_of(entry.contention->queue, has_tried));
}

void LockTable::schedule(LockName name, Contention& contention, TimePoint at) {
  if (contention.again_at != TimePoint::max()) timers_.erase({contention.again_at, name});
  contention.again_at = at;
  if (at != TimePoint::max()) timers_.insert({at, name});
}

// Stops the retries when no holder is being revoked, and frees the state of contention.
void LockTable::end_transition_if_over(LockName name, Entry& entry) {
  if (!entry.contention) return;
  if (entry.contention->queue.empty()) {  // No revoke is needed any more.
    for (Holder& one : entry.holders) one.asked_to_keep = Mode::exclusive;
    for (RangeHolder& one : entry.ranges) one.asked_to_keep = one.held;
  }
  if (awaits_answers(entry)) return;
  schedule(name, *entry.contention, TimePoint::max());
  if (!entry.contention->queue.empty()) return;
  entry.contention.reset();
  contended_.erase(name);
}

TimePoint LockTable::next_tick() const {
  return timers_.empty() ? TimePoint::max() : timers_.begin()->first;
}

void LockTable::was_stopped(TimePoint now) {
  for (const auto& [at, name] : timers_) restart_deadlines(now, *entries_.find(name)->contention);
}

void LockTable::restart_deadlines(TimePoint now, Contention& contention) {
  contention.first_revoke = now;
  for (Waiter& waiter : contention.queue) {
    waiter.asked_at = now;
    if (waiter.is_try) waiter.since = now;
  }
}

void LockTable::tick(TimePoint now, Decisions& out) {
  while (!timers_.empty() && timers_.begin()->first <= now) {
    const LockName name = timers_.begin()->second;
    tick_entry(now, name, *entries_.find(name), out);
  }
}

void LockTable::tick_entry(TimePoint now, LockName name, Entry& entry, Decisions& out) {
  Contention& contention = *entry.contention;
  contention.again_after = std::min(contention.again_after * 2, options_.revoke_again_most);
  schedule(name, contention, now + contention.again_after);
  // A program may hold its lock as long as its command runs and it renews its lease. But a stopped
  // holder must not keep a try waiting.
  const bool of_program = name.lock_class == lock::LockClass::program;
  rarely<"lock server: a revoke is repeated">();
  repeat_revokes(now, name, entry, out);
  if (of_program && program_deadline_ != Duration::zero() && granting(name)) {
    expire_programs(now, name, entry, out);
  }
  for (std::size_t i = 0; i < contention.queue.size();) {
    const Waiter& waiter = contention.queue[i];
    const Duration timeout =
        of_program || waiter.is_prefetch ? options_.try_deadline : options_.revoke_deadline;
    if (waiter.is_try && now >= waiter.since + timeout) {
      out.push_back(refusal(name, waiter));
      remove_waiter(entry, waiter);
      continue;
    }
    if (waiter.round != 0) ask_holders(name, entry, waiter, out);
    if (waiter.round != 0 && !of_program) expire_silent_readers(now, name, entry, waiter, out);
    ++i;
  }
  serve_queue(now, name, nothing_freed, out);
}

// Requests queue behind a try, so a read-only lease that does not answer one holds mounts up too.
void LockTable::expire_silent_readers(TimePoint now, LockName name, const Entry& entry,
                                      const Waiter& tried, Decisions& out) const {
  for (const Holder& holder : entry.holders) {
    if (!read_only_.contains(holder.lease) || dying_.contains(holder.lease)) continue;
    if (now < tried.since + deadline_of(holder.lease)) continue;
    out.push_back({Decision::Kind::expire, holder.lease, name, holder.sequence});
  }
}

Duration LockTable::deadline_of(LeaseNumber holder) const {
  return read_only_.contains(holder) ? options_.revoke_deadline / 3 : options_.revoke_deadline;
}

// The deadline is counted for each request, so that requests for other bytes neither postpone nor
// hasten it.
void LockTable::expire_programs(TimePoint now, LockName name, const Entry& entry,
                                Decisions& out) const {
  const std::vector<Waiter>& queue = entry.contention->queue;
  // Whether another lease has waited for the whole deadline behind this request, or behind further
  // requests of the same lease.
  const auto holds_another_up = [&](std::size_t at) {
    Range bytes = queue[at].bytes();
    for (std::size_t i = at + 1; i < queue.size(); ++i) {
      const Waiter& later = queue[i];
      if (later.is_try || !later.bytes().overlaps(bytes)) continue;
      if (later.lease != queue[at].lease) return now - later.since >= program_deadline_;
      bytes = {std::min(bytes.first, later.bytes().first),
               std::max(bytes.last, later.bytes().last)};
    }
    return false;
  };
  absl::btree_set<LeaseNumber> late;
  for (std::size_t at = 0; at < queue.size(); ++at) {
    const Waiter& waiter = queue[at];
    if (!waiter.has_asked || waiter.is_try || now - waiter.asked_at < program_deadline_) continue;
    const auto look_at = [&](LeaseNumber lease, Mode held) {
      if (lock::compatible(held, waiter.mode)) return;
      if (lease != waiter.lease || holds_another_up(at)) late.insert(lease);
    };
    for (const Holder& holder : entry.holders) look_at(holder.lease, holder.mode);
    for (const RangeHolder& holder : entry.ranges) {
      look_at(holder.lease, holder.held.strongest(waiter.bytes()));
    }
  }
  for (const LeaseNumber lease : late) {
    if (dying_.contains(lease)) continue;
    rarely<"lock server: a program keeps a lock beyond the deadline">();
    out.push_back({Decision::Kind::expire, lease, name});
  }
}

// No holder is late during a rebuild, because it may be waiting for a lock that is not proven.
void LockTable::repeat_revokes(TimePoint now, LockName name, const Entry& entry, Decisions& out) {
  const auto kind_for = [&](LeaseNumber holder, TimePoint revoked_at) {
    const bool is_late = granting(name) && name.lock_class != lock::LockClass::program &&
                         now >= revoked_at + deadline_of(holder);
    return is_late ? Decision::Kind::expire : Decision::Kind::revoke;
  };
  for (const Holder& holder : entry.holders) {
    if (!holder.in_transition() || dying_.contains(holder.lease)) continue;
    out.push_back({kind_for(holder.lease, entry.contention->first_revoke), holder.lease, name,
                   holder.sequence, holder.asked_to_keep});
    out.back().may_transfer = may_transfer(entry, holder.lease);
  }
  for (const RangeHolder& holder : entry.ranges) {
    if (!holder.in_transition() || dying_.contains(holder.lease)) continue;
    // Its time counts from the oldest request that it holds up. Requests for other bytes must not
    // put the deadline off.
    TimePoint revoked_at = now;
    for (const Waiter& waiter : entry.contention->queue) {
      const bool is_held_up = !lock::compatible(holder.held.strongest(waiter.bytes()), waiter.mode);
      if (waiter.has_asked && !waiter.is_try && is_held_up) {
        revoked_at = std::min(revoked_at, waiter.asked_at);
      }
    }
    for (const auto& [range, keep] : holder.held.beyond(holder.asked_to_keep)) {
      out.push_back(
          {kind_for(holder.lease, revoked_at), holder.lease, name, holder.sequence, keep});
      out.back().range = range;
    }
  }
}

std::uint64_t LockTable::held_by(LeaseNumber lease) const {
  auto at = held_.find(lease);
  return at == held_.end() ? 0 : at->second.count;
}

std::uint64_t LockTable::ranges_and_waiters_of(LeaseNumber lease) const {
  const auto at = ranges_and_waiters_.find(lease);
  return at == ranges_and_waiters_.end() ? 0 : at->second;
}

bool LockTable::is_repeated(LeaseNumber from, const lock::Request& request) const {
  const auto has_it = [&](const auto& parties) {
    return std::ranges::any_of(parties, [&](const auto& one) {
      return one.lease == from && one.sequence == request.sequence;
    });
  };
  return has(request.name) && entries_.look_at(request.name, [&](const Entry& entry) {
    if (request.range ? has_it(entry.ranges) : has_it(entry.holders)) return true;
    return entry.contention && std::ranges::any_of(entry.contention->queue, [&](const Waiter& one) {
             return one.lease == from && one.sequence == request.sequence &&
                    one.range == request.range;
           });
  });
}

std::map<LeaseNumber, std::uint64_t> LockTable::waiting_by_lease() const {
  std::map<LeaseNumber, std::uint64_t> counts;
  for (const LockName name : contended_) {
    for (const Waiter& waiter : entries_.find(name)->contention->queue) ++counts[waiter.lease];
  }
  return counts;
}

std::size_t LockTable::ranges_and_waiters(LockName name) const {
  if (!has(name)) return 0;
  return entries_.look_at(name, [](const Entry& entry) {
    return entry.ranges.size() + (entry.contention ? entry.contention->queue.size() : 0);
  });
}

LockTable::Parties LockTable::parties_of(const Entry& entry) {
  Parties parties;
  for (const Holder& h : entry.holders) {
    parties.holders.push_back({h.lease, h.mode, h.asked_to_keep, h.fence, h.since});
  }
  for (const RangeHolder& h : entry.ranges) {
    for (const auto& [range, mode] : h.held.spans()) {
      parties.holders.push_back(
          {h.lease, mode, h.asked_to_keep.weakest(range), h.fence, h.since, range});
    }
  }
  if (!entry.contention) return parties;
  for (const Waiter& w : entry.contention->queue) {
    parties.waiters.push_back({w.lease, w.mode, Mode::exclusive, 0, w.since, w.range});
  }
  return parties;
}

LockTable::Parties LockTable::parties(LockName name) const {
  return entries_.look_at(name, parties_of);
}

bool LockTable::is_waited_for(LockName name) const {
  return entries_.look_at(name, [](const Entry& entry) {
    return entry.contention && !entry.contention->queue.empty();
  });
}

std::vector<LeaseNumber> LockTable::blockers(const lock::Request& request) const {
  std::vector<LeaseNumber> leases;
  // A lock with a delta is granted exclusively, or after the delta has been committed.
  const bool has_delta = deltas_.has(request.name);
  if (has_delta && !request.takes_delta) {
    for (const LeaseNumber keeper : deltas_.keepers(request.name)) leases.push_back(keeper);
  }
  if (!has(request.name)) return leases;
  const Range bytes = request.range.value_or(lock::all_bytes);
  for (const Party& holder : parties(request.name).holders) {
    if (!has_delta && lock::compatible(holder.mode, request.mode)) continue;
    if (holder.range.value_or(lock::all_bytes).overlaps(bytes)) leases.push_back(holder.lease);
  }
  return leases;
}

Mode LockTable::mode_of(LeaseNumber lease, LockName name) const {
  const Entry* entry = entries_.find(name);
  if (entry == nullptr) return Mode::none;
  for (const Holder& holder : entry->holders) {
    if (holder.lease == lease) return holder.mode;
  }
  return Mode::none;
}

std::optional<Sequence> LockTable::sequence_of(LeaseNumber lease, LockName name) const {
  const Entry* entry = entries_.find(name);
  if (entry == nullptr) return {};
  const auto holder = std::ranges::find(entry->holders, lease, &Holder::lease);
  return holder == entry->holders.end() ? std::nullopt : std::optional(holder->sequence);
}

bool LockTable::waits(LeaseNumber lease, LockName name) const {
  const Entry* entry = entries_.find(name);
  if (entry == nullptr || !entry->contention) return false;
  const auto& queue = entry->contention->queue;
  return std::any_of(queue.begin(), queue.end(),
                     [lease](const Waiter& w) { return w.lease == lease; });
}

void LockTable::check_entry(LockName name, const Entry& entry) const {
  CHECK(!entry.holders.empty() || !entry.ranges.empty() || entry.contention);
  absl::btree_set<LeaseNumber> seen;
  bool exclusive = false;
  const bool in_transition = awaits_answers(entry);
  for (const Holder& holder : entry.holders) {
    CHECK(holder.mode != Mode::none);
    CHECK(seen.insert(holder.lease).second);
    exclusive = exclusive || holder.mode == Mode::exclusive;
  }
  // Planted faults are to be caught by the outside checkers, not by this table.
  const bool trusted =
      !planted(Fault::in_transition_ignored) && !planted(Fault::gainer_grants_early);
  if (trusted) {
    CHECK(!exclusive || entry.holders.size() + entry.ranges.size() == 1);
    CHECK(entry.holders.empty() || !entry.ranges.conflict_with(lock::all_bytes, Mode::shared));
    entry.ranges.check_invariants();
  }
  CHECK(!in_transition || entry.contention);
  if (!entry.contention) return;
  const Contention& contention = *entry.contention;
  CHECK(!contention.queue.empty());
  for (const Waiter& waiter : contention.queue) {
    CHECK(waiter.range || seen.insert(waiter.lease).second);
    CHECK(waiter.is_try == (waiter.round != 0) || (waiter.is_prefetch && waiter.ahead > 0));
    CHECK(waiter.ahead == count_ahead(entry, waiter));
    const bool awaits_commit = !waiter.has_asked && !waiter.takes_delta && deltas_.has(name);
    CHECK(awaits_commit || waiter.has_asked == (may_grant(name, waiter.mode) && waiter.ahead == 0));
    if (trusted && waiter.has_asked) CHECK(conflicts(entry, waiter) && in_transition);
  }
  CHECK(in_transition == (contention.again_at != TimePoint::max()));
  CHECK(!in_transition || timers_.contains({contention.again_at, name}));
}

void LockTable::check_invariants() const {
  std::uint64_t waiting = 0, timed = 0, listed = 0, contended = 0;
  absl::flat_hash_map<LeaseNumber, Holds> held;
  absl::flat_hash_map<LeaseNumber, std::uint64_t> counted;
  const auto note = [&held](LockName name, LeaseNumber lease) {
    ++held[lease].count;
    held[lease].names.insert(name);
  };
  entries_.for_each([&](LockName name, const Entry& entry) {
    check_entry(name, entry);
    if (name.lock_class == lock::LockClass::program) {
      CHECK(of_programs_.contains(name.number));
      ++listed;
    }
    for (const Holder& holder : entry.holders) note(name, holder.lease);
    for (const RangeHolder& holder : entry.ranges) {
      note(name, holder.lease);
      counted[holder.lease] += holder.held.spans().size();
    }
    if (!entry.contention) return;
    for (const Waiter& waiter : entry.contention->queue) ++counted[waiter.lease];
    CHECK(contended_.contains(name));
    ++contended;
    waiting += entry.contention->queue.size();
    if (entry.contention->again_at != TimePoint::max()) ++timed;
  });
  CHECK(waiting == waiting_);
  CHECK(contended == contended_.size());
  CHECK(held == held_);
  CHECK(counted == ranges_and_waiters_);
  CHECK(listed == of_programs_.size());
  CHECK(timed == timers_.size());
}

}  // namespace plumeria::lockd
