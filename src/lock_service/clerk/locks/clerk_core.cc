#include "lock_service/clerk/locks/clerk_core.h"

#include <algorithm>

#include "runtime/base/check.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::clerk {

using Kind = Effect::Kind;
namespace {

Effect release_of(LockName name, Sequence sequence, Mode keep) {
  Effect effect;
  effect.kind = Kind::send_release;
  effect.name = name;
  effect.sequence = sequence;
  effect.mode = keep;
  return effect;
}

Effect keep_of(LockName name, Sequence sequence, std::uint64_t round) {
  Effect effect;
  effect.kind = Kind::send_keep;
  effect.name = name;
  effect.sequence = sequence;
  effect.round = round;
  return effect;
}

}  // namespace

Effect ClerkCore::about(Kind kind, const Entry& entry, Mode mode) {
  Effect effect;
  effect.kind = kind;
  effect.name = entry.name;
  effect.mode = mode;
  effect.sequence = entry.sequence;
  return effect;
}

Effect ClerkCore::to_waiter(Kind kind, const Entry& entry, const Entry::Waiter& waiter) {
  Effect effect = about(kind, entry, waiter.mode);
  effect.waiter = waiter.id;
  return effect;
}

ClerkCore::ClerkCore(ClerkCoreOptions options) : options_(options) {}
ClerkCore::~ClerkCore() = default;

ClerkCore::Entry* ClerkCore::awake(LockName name) const {
  auto at = entries_.find(name);
  return at == entries_.end() ? nullptr : at->second.get();
}

ClerkCore::Entry* ClerkCore::find(LockName name) {
  Entry* entry = awake(name);
  return entry != nullptr ? entry : wake(name);
}

ClerkCore::Entry& ClerkCore::make(TimePoint now, LockName name) {
  auto entry = std::make_unique<Entry>();
  entry->name = name;
  const AccessPattern pattern = access_history_.of(name);
  entry->use.usual_gap = pattern.usual_gap;
  entry->use.comes_back = pattern.comes_back;
  append(now, *entry);
  return *entries_.emplace(name, std::move(entry)).first->second;
}

ClerkCore::Entry& ClerkCore::find_or_make(TimePoint now, LockName name) {
  Entry* entry = find(name);
  return entry != nullptr ? *entry : make(now, name);
}

void ClerkCore::append(TimePoint now, Entry& entry) {
  entry.listed_at = now;
  entry.older = newest_;
  entry.newer = nullptr;
  (newest_ != nullptr ? newest_->newer : oldest_) = &entry;
  newest_ = &entry;
}

void ClerkCore::unlink(Entry& entry) {
  (entry.older != nullptr ? entry.older->newer : oldest_) = entry.newer;
  (entry.newer != nullptr ? entry.newer->older : newest_) = entry.older;
}

void ClerkCore::erase(Entry& entry) {
  CHECK(entry.idle() && entry.held == Mode::none && entry.asked == Mode::none);
  CHECK(entry.stage == Entry::Stage::none && entry.linger_due == TimePoint::max());
  unlink(entry);
  entries_.erase(entry.name);
}

void ClerkCore::set_held(Entry& entry, Mode mode) {
  if (entry.held == Mode::shared) --held_shared_;
  if (entry.held == Mode::exclusive) --held_exclusive_;
  if (entry.name.lock_class == lock::LockClass::open) {
    held_open_ += (mode != Mode::none) - (entry.held != Mode::none);
  }
  entry.held = mode;
  if (mode == Mode::shared) ++held_shared_;
  if (mode == Mode::exclusive) ++held_exclusive_;
}

bool ClerkCore::can_pin(const Entry& entry, Mode mode) const {
  if (!lock::covers(entry.held, mode)) return false;
  const bool side_by_side =
      mode == Mode::exclusive && lock::shared_within_client(entry.name.lock_class);
  if (entry.exclusive_pins > 0 && !side_by_side) return false;
  if (mode == Mode::exclusive && entry.shared_pins > 0) return false;
  const bool going =
      entry.stage == Entry::Stage::draining || entry.stage == Entry::Stage::releasing;
  return !going || lock::covers(entry.keep, mode);
}

void ClerkCore::pin(TimePoint now, Entry& entry, Mode mode) {
  if (mode == Mode::exclusive) {
    ++entry.exclusive_pins;
    entry.written_since_grant = true;
  } else {
    ++entry.shared_pins;
  }
  entry.touched = true;
  if (entry.stage == Entry::Stage::lingering && entry.held == Mode::exclusive) {
    Linger::came_back(now, entry.use, mode);
  }
  linger_.pinned(now, entry.use, entry.held);
}

bool ClerkCore::try_pin(TimePoint now, LockName name, Mode mode) {
  Entry* entry = find(name);
  return usable_ && entry != nullptr && entry->waiters.empty() &&
         pin_if_possible(now, *entry, mode);
}

bool ClerkCore::try_pin_first(TimePoint now, LockName name, Mode mode) {
  Entry* entry = find(name);
  return entry != nullptr && pin_if_possible(now, *entry, mode);
}

bool ClerkCore::try_pin_beside(TimePoint now, LockName name) {
  if (!usable_ || lost_ || shared_pins(name) == 0) return false;
  pin(now, *find(name), Mode::shared);
  return true;
}

bool ClerkCore::pin_if_possible(TimePoint now, Entry& entry, Mode mode) {
  if (lost_ || !can_pin(entry, mode)) return false;
  pin(now, entry, mode);
  return true;
}

WaiterId ClerkCore::acquire(TimePoint now, LockName name, Mode mode, Effects& out) {
  CHECK(!lost_ && mode != Mode::none);
  const WaiterId id{++last_waiter_};
  Entry& entry = find_or_make(now, name);
  entry.waiters.push_back({id, mode, false});
  advance(now, entry, out);
  return id;
}

WaiterId ClerkCore::acquire_unless_revoked(TimePoint now, LockName name, Mode mode, Effects& out) {
  CHECK(!lost_ && mode != Mode::none);
  const WaiterId id{++last_waiter_};
  Entry& entry = find_or_make(now, name);
  entry.waiters.push_back({id, mode, false, true});
  const bool going =
      entry.stage == Entry::Stage::draining || entry.stage == Entry::Stage::releasing;
  if (going) refuse_those_who_leave(entry, out);
  advance(now, entry, out);
  return id;
}

// Refuses the acquire_unless_revoked() waiters that need more than is kept, or queue behind one
// that does. They cannot be served before the release, and the release may be waiting for them.
void ClerkCore::refuse_those_who_leave(Entry& entry, Effects& out) {
  std::vector<Entry::Waiter> stay;
  bool is_blocked = false;
  for (const Entry::Waiter& waiter : entry.waiters) {
    const bool is_covered = lock::covers(entry.keep, waiter.mode);
    if (waiter.leaves_at_revoke && (is_blocked || !is_covered)) {
      if (is_covered) rarely<"clerk: a request behind another is sent back at a revoke">();
      out.push_back(to_waiter(Kind::refused, entry, waiter));
    } else {
      is_blocked = is_blocked || !is_covered;
      stay.push_back(waiter);
    }
  }
  entry.waiters = std::move(stay);
}

WaiterId ClerkCore::try_acquire(TimePoint now, LockName name, Mode mode, Effects& out) {
  CHECK(!lost_ && mode != Mode::none);
  const WaiterId id{++last_waiter_};
  Entry& entry = find_or_make(now, name);
  const Entry::Waiter waiter{id, mode, true};
  const bool answer_comes = entry.asked != Mode::none && lock::covers(entry.asked, mode);
  const bool may_ask = entry.held == Mode::none && entry.asked == Mode::none;
  const bool may_upgrade =
      entry.held == Mode::shared && entry.idle() && entry.stage == Entry::Stage::none;
  const bool at_once = can_pin(entry, mode);
  if (!entry.waiters.empty() || !(answer_comes || may_ask || may_upgrade || at_once)) {
    out.push_back(to_waiter(Kind::refused, entry, waiter));
    return id;
  }
  entry.waiters.push_back(waiter);
  advance(now, entry, out);
  return id;
}

void ClerkCore::cancel(TimePoint now, LockName name, WaiterId waiter, Effects& out) {
  Entry* entry = find(name);
  if (entry == nullptr || lost_) return;
  auto at = std::find_if(entry->waiters.begin(), entry->waiters.end(),
                         [waiter](const Entry::Waiter& one) { return one.id == waiter; });
  if (at == entry->waiters.end()) return;
  out.push_back(to_waiter(Kind::refused, *entry, *at));
  const Mode wanted = at->mode;
  entry->waiters.erase(at);
  // Withdraw the request to the server if no remaining waiter needs so strong a mode. Otherwise
  // readers would wait behind an exclusive request that nobody wants any more.
  const auto needs_it = [wanted](const Entry::Waiter& one) {
    return lock::covers(one.mode, wanted);
  };
  if (entry->asked != Mode::none && std::ranges::none_of(entry->waiters, needs_it) &&
      entry->prefetch == PrefetchId::none) {
    out.push_back(release_of(name, entry->sequence, Mode::none));
    answered(*entry, false, out);
  }
  advance(now, *entry, out);
}

PrefetchId ClerkCore::prefetch(TimePoint now, const std::vector<LockName>& names, Mode mode,
                               Take take, Effects& out) {
  CHECK(!lost_ && mode != Mode::none);
  const PrefetchId id{++last_prefetch_};
  prefetches_[id].left = names.size() + 1;  // one for this call itself
  for (LockName name : names) {
    Entry& entry = find_or_make(now, name);
    if (entry.held == Mode::none && entry.asked == Mode::none &&
        entry.stage == Entry::Stage::none) {
      request(now, entry, mode, take, out);
      entry.prefetch = id;
    } else if (take == Take::if_unused && entry.held == Mode::shared && mode == Mode::exclusive &&
               !needs_advance(entry)) {
      entry.prefetch = id;
      begin_release(now, entry, Mode::none, out);  // advance() sends the request afterwards.
    } else {
      count_prefetched(id, lock::covers(entry.held, mode), out);
    }
  }
  count_prefetched(id, false, out);
  return id;
}

void ClerkCore::end_prefetches(TimePoint now, Effects& out) {
  for (Entry* entry = oldest_; entry != nullptr; entry = entry->newer) {
    if (entry->asked == Mode::none) leave_prefetch(*entry, false, out);
  }
  const std::vector<LockName> names(outstanding_.begin(), outstanding_.end());
  for (LockName name : names) {
    Entry* entry = find(name);
    const PrefetchId prefetch = std::exchange(entry->prefetch, PrefetchId::none);
    if (prefetch == PrefetchId::none) continue;
    count_prefetched(prefetch, false, out);
    if (!entry->waiters.empty()) continue;
    out.push_back(release_of(name, entry->sequence, Mode::none));
    answered(*entry, false, out);
    advance(now, *entry, out);
  }
}

void ClerkCore::count_prefetched(PrefetchId id, bool granted, Effects& out) {
  Prefetch& prefetch = prefetches_.at(id);
  if (granted) ++prefetch.granted;
  if (--prefetch.left > 0) return;
  Effect effect;
  effect.kind = Kind::prefetched;
  effect.prefetch = id;
  effect.round = prefetch.granted;
  out.push_back(effect);
  prefetches_.erase(id);
}

bool ClerkCore::is_only_user_of_class(LockName name) const {
  const std::optional<LockName>& presence = options_.presence;
  if (!presence || presence->lock_class != name.lock_class) return false;
  const Entry* entry = awake(*presence);
  return held(*presence) == Mode::exclusive && (entry == nullptr || !entry->taken);
}

void ClerkCore::request(TimePoint now, Entry& entry, Mode mode, Take take, Effects& out) {
  CHECK(entry.held == Mode::none && entry.asked == Mode::none && entry.stage == Entry::Stage::none);
  if (is_only_user_of_class(entry.name)) mode = Mode::exclusive;
  entry.sequence = Sequence{++last_sequence_};
  entry.asked = mode;
  entry.asked_how = take;
  entry.asked_at = now;
  entry.remembered_keep = Mode::exclusive;
  entry.may_transfer = entry.is_awaited = false;
  entry.ask_again_after = options_.request_again;
  entry.ask_again_at = now + entry.ask_again_after;
  request_timers_.insert({entry.ask_again_at, entry.name});
  outstanding_.insert(entry.name);
  out.push_back(request_of(entry));
}

Effect ClerkCore::request_of(const Entry& entry) {
  Effect effect = about(Kind::send_request, entry, entry.asked);
  effect.is_try = entry.asked_how != Take::always;
  effect.is_prefetch = entry.asked_how == Take::if_unused;
  return effect;
}

// The outstanding request is over.
void ClerkCore::answered(Entry& entry, bool granted, Effects& out) {
  entry.asked = Mode::none;
  request_timers_.erase({entry.ask_again_at, entry.name});
  entry.ask_again_at = TimePoint::max();
  outstanding_.erase(entry.name);
  leave_prefetch(entry, granted, out);
}

void ClerkCore::leave_prefetch(Entry& entry, bool granted, Effects& out) {
  const PrefetchId prefetch = std::exchange(entry.prefetch, PrefetchId::none);
  if (prefetch != PrefetchId::none) count_prefetched(prefetch, granted, out);
}

void ClerkCore::serve_waiters(TimePoint now, Entry& entry, Effects& out) {
  std::size_t served = 0;
  while (usable_ && served < entry.waiters.size() && can_pin(entry, entry.waiters[served].mode)) {
    const Entry::Waiter& waiter = entry.waiters[served++];
    pin(now, entry, waiter.mode);
    out.push_back(to_waiter(Kind::granted, entry, waiter));
  }
  entry.waiters.erase(entry.waiters.begin(),
                      entry.waiters.begin() + static_cast<std::ptrdiff_t>(served));
}

// Takes every step that has become possible for this lock. May erase the entry.
void ClerkCore::advance(TimePoint now, Entry& entry, Effects& out) {
  serve_waiters(now, entry, out);
  release_if_drained(now, entry, out);
  if (entry.stage != Entry::Stage::none || entry.asked != Mode::none) return;
  if (entry.prefetch != PrefetchId::none) {
    request(now, entry, Mode::exclusive, Take::if_unused, out);
  } else if (!entry.waiters.empty()) {
    const Entry::Waiter head = entry.waiters.front();
    if (entry.held == Mode::none) {
      const auto writes = [](const Entry::Waiter& w) {
        return w.mode == Mode::exclusive && !w.is_try;
      };
      const bool will_write = !head.is_try && entry.name.lock_class == lock::LockClass::inode &&
                              (access_history_.of(entry.name).migrations == migrations_to_predict ||
                               std::ranges::any_of(entry.waiters, writes));
      if (will_write && head.mode == Mode::shared) rarely<"clerk: a reader asks for exclusive">();
      request(now, entry, will_write ? Mode::exclusive : head.mode,
              head.is_try ? Take::if_free : Take::always, out);
    } else if (!lock::covers(entry.held, head.mode)) {
      rarely<"clerk: shared is released to ask for exclusive">();
      begin_release(now, entry, Mode::none, out);  // Upgrade: release, then queue.
    }
  } else if (entry.held == Mode::none && !lost_) {
    erase(entry);
  }
}

bool ClerkCore::needs_advance(const Entry& entry) {
  return entry.stage != Entry::Stage::none || !entry.waiters.empty();
}

void ClerkCore::Entry::unpin(Mode mode) {
  auto& pins = mode == Mode::exclusive ? exclusive_pins : shared_pins;
  CHECK(pins > 0);
  --pins;
}

bool ClerkCore::unpin_quietly(LockName name, Mode mode) {
  Entry* entry = find(name);
  CHECK(entry != nullptr);
  may_have_unused_ = true;
  if (needs_advance(*entry) && !lost_) return false;
  entry->unpin(mode);
  return true;
}

void ClerkCore::unpin(TimePoint now, LockName name, Mode mode, Effects& out) {
  if (unpin_quietly(name, mode)) return;
  Entry* entry = find(name);
  entry->unpin(mode);
  entry->use.last = now;
  if (entry->stage == Entry::Stage::lingering && entry->idle() &&
      Linger::may_end_with_pin(now, entry->use)) {
    linger_tick(now, *entry, out);
  }
  advance(now, *entry, out);
}

void ClerkCore::weaken(TimePoint now, LockName name, Effects& out) {
  Entry* entry = find(name);
  CHECK(entry != nullptr && entry->exclusive_pins == 1);
  --entry->exclusive_pins;
  ++entry->shared_pins;
  if (!lost_) advance(now, *entry, out);
}

void ClerkCore::used_unseen(LockName name) {
  if (Entry* entry = awake(name)) Linger::used_unseen(entry->use, entry->held);
}

void ClerkCore::left_unused(LockName name) {
  if (Entry* entry = awake(name)) entry->written_since_grant = false;
}

void ClerkCore::give_back(TimePoint now, LockName name, Effects& out) {
  Entry* entry = find(name);
  if (entry == nullptr || lost_ || !entry->idle() || entry->held == Mode::none) return;
  if (entry->stage != Entry::Stage::none) return;
  begin_release(now, *entry, Mode::none, out);
  advance(now, *entry, out);
}

void ClerkCore::grant(TimePoint now, const lock::Grant& grant, Effects& out) {
  if (lost_) return;
  Entry* entry = find(grant.name);
  const bool ours = entry != nullptr && entry->sequence == grant.sequence;
  if (ours && entry->held != Mode::none) return;  // a duplicate
  if (!ours || entry->asked == Mode::none) {
    rarely<"clerk: a grant of a request that is over">();
    out.push_back(release_of(grant.name, grant.sequence, Mode::none));
    return;
  }
  set_held(*entry, grant.mode);
  may_have_unused_ = true;
  entry->fence = grant.fence;
  entry->granted_at = now;
  linger_.granted(now, entry->use, grant.mode, now - entry->asked_at);
  entry->use.came_with_delta = grant.delta.has_value();
  entry->written_since_grant = entry->taken = false;
  answered(*entry, true, out);
  unlink(*entry);
  append(now, *entry);
  serve_waiters(now, *entry, out);
  const Mode remembered = std::exchange(entry->remembered_keep, Mode::exclusive);
  if (remembered < entry->held) start_revoke(now, *entry, remembered, out);
  advance(now, *entry, out);
  if (grant.name.lock_class != lock::LockClass::open) evict(now, out);
  let_sleep();
}

void ClerkCore::refused(TimePoint now, const lock::Refused& refused, Effects& out) {
  if (lost_) return;
  Entry* entry = find(refused.name);
  if (entry == nullptr || entry->asked == Mode::none || entry->sequence != refused.sequence) return;
  const bool is_blocked = entry->asked_how == Take::always;
  answered(*entry, false, out);
  std::vector<Entry::Waiter> rest;
  for (const Entry::Waiter& waiter : entry->waiters) {
    if (waiter.is_try) {
      out.push_back(to_waiter(Kind::refused, *entry, waiter));
    } else if (is_blocked) {
      out.push_back(to_waiter(Kind::blocked, *entry, waiter));
    } else {
      rest.push_back(waiter);
    }
  }
  entry->waiters = std::move(rest);
  advance(now, *entry, out);
}

std::optional<TimePoint> ClerkCore::sent_at(const lock::Refused& request) const {
  const Entry* const entry = awake(request.name);
  if (entry == nullptr || entry->asked == Mode::none || entry->sequence != request.sequence) {
    return std::nullopt;
  }
  return entry->ask_again_at - entry->ask_again_after;
}

void ClerkCore::exceeded(TimePoint now, LockName name, Effects& out) {
  Entry& entry = *awake(name);
  answered(entry, false, out);
  for (const Entry::Waiter& waiter : std::exchange(entry.waiters, {})) {
    out.push_back(to_waiter(Kind::exceeded, entry, waiter));
  }
  advance(now, entry, out);
}

void ClerkCore::revoke(TimePoint now, const lock::Revoke& revoke, Effects& out) {
  if (lost_) return;
  Entry* entry = find(revoke.name);
  if (entry == nullptr || entry->sequence != revoke.sequence ||
      (entry->held == Mode::none && entry->asked == Mode::none)) {
    out.push_back(release_of(revoke.name, revoke.sequence, Mode::none));
    return;
  }
  entry->may_transfer = revoke.may_transfer;
  entry->is_awaited |= !revoke.is_try;
  if (entry->asked != Mode::none) {
    // The revoke has overtaken its grant. A try is not remembered, because the lock is about to be
    // used.
    if (revoke.is_try) {
      out.push_back(keep_of(revoke.name, revoke.sequence, revoke.round));
    } else {
      rarely<"clerk: a revoke overtakes its grant">();
      entry->remembered_keep = std::min(entry->remembered_keep, revoke.keep);
    }
    return;
  }
  if (entry->held <= revoke.keep) {  // Already obeyed, so the release was lost.
    rarely<"clerk: a revoke that was obeyed comes again">();
    out.push_back(release_of(revoke.name, revoke.sequence, entry->held));
    return;
  }
  const bool of_program = revoke.name.lock_class == lock::LockClass::program;
  // A program may go on using a revoked lock for long, so a try must not wait for it to drain.
  if (revoke.is_try && of_program && entry->stage == Entry::Stage::draining) {
    out.push_back(keep_of(revoke.name, revoke.sequence, revoke.round));
    return;
  }
  // A program that has pinned the lock only shared can share it with a try.
  const bool can_share = of_program && revoke.keep == Mode::shared && entry->exclusive_pins == 0 &&
                         entry->waiters.empty();
  if (revoke.is_try && !can_share) {
    Effect effect = about(Kind::ask_may_take, *entry, revoke.keep);
    effect.round = revoke.round;
    out.push_back(effect);
    return;
  }
  start_revoke(now, *entry, revoke.keep, out);
  advance(now, *entry, out);
}

void ClerkCore::may_take(TimePoint now, LockName name, Sequence sequence, std::uint64_t round,
                         bool may, Effects& out, Mode keep) {
  Entry* entry = find(name);
  if (lost_ || entry == nullptr || entry->sequence != sequence || entry->held == Mode::none) return;
  // The lock is still needed if a local operation pins it or waits for it. For an inode the handler
  // knows better, because write-back pins files that nobody uses.
  const bool is_inode = name.lock_class == lock::LockClass::inode;
  const bool going =
      entry->stage == Entry::Stage::draining || entry->stage == Entry::Stage::releasing;
  if (!may || (!entry->idle() && !going && !is_inode)) {
    if (entry->stage == Entry::Stage::none) entry->may_transfer = false;
    rarely<"clerk: a try is refused because the file is open">();
    out.push_back(keep_of(name, sequence, round));
    return;
  }
  start_revoke(now, *entry, is_inode ? keep : Mode::none, out);
  advance(now, *entry, out);
}

void ClerkCore::start_revoke(TimePoint now, Entry& entry, Mode keep, Effects& out) {
  if (entry.held <= keep) return;
  entry.taken = true;
  switch (entry.stage) {
    case Entry::Stage::none:
      entry.stage = Entry::Stage::lingering;
      entry.keep = keep;
      linger_.begin(now, entry.use, entry.held);
      linger_tick(now, entry, out);
      break;
    case Entry::Stage::lingering:
      entry.keep = std::min(entry.keep, keep);
      break;
    case Entry::Stage::draining:
    case Entry::Stage::releasing:
      if (keep < entry.keep) {
        rarely<"clerk: a revoke to none during a downgrade">();
        entry.remembered_keep = std::min(entry.remembered_keep, keep);
      }
      break;
  }
}

void ClerkCore::set_linger(Entry& entry, TimePoint due) {
  if (entry.linger_due != TimePoint::max()) linger_timers_.erase({entry.linger_due, entry.name});
  entry.linger_due = due;
  if (due != TimePoint::max()) linger_timers_.insert({due, entry.name});
}

// Begins the release of a lingering lock when it is idle or has lingered long enough.
void ClerkCore::linger_tick(TimePoint now, Entry& entry, Effects& out) {
  CHECK(entry.stage == Entry::Stage::lingering);
  auto next = linger_.postponed(now, entry.name, entry.use);
  if (!next) next = linger_.look(now, entry.use, entry.held, entry.idle(), entry.linger_due);
  // The holder of a share lock would go on refusing calls, and not ask the mount that wants it.
  if (next && entry.name.lock_class != lock::LockClass::share) {
    set_linger(entry, *next);
  } else {
    end_linger(now, entry, out);
  }
}

// A delta goes only to an exclusive holder, so its sender can keep nothing. That has to be decided
// now, because it determines which pins must drain and what the kernel must invalidate.
void ClerkCore::end_linger(TimePoint now, Entry& entry, Effects& out) {
  entry.exceeds_revoke = entry.keep == Mode::shared && entry.may_transfer && options_.would_send &&
                         options_.would_send(entry.name);
  if (entry.exceeds_revoke) rarely<"clerk: a writer releases instead of downgrading">();
  begin_release(now, entry, entry.exceeds_revoke ? Mode::none : entry.keep, out);
}

// From here on no pin that conflicts with `keep` is given.
void ClerkCore::begin_release(TimePoint now, Entry& entry, Mode keep, Effects& out) {
  CHECK(entry.held > keep);
  set_linger(entry, TimePoint::max());
  entry.stage = Entry::Stage::draining;
  entry.keep = keep;
  out.push_back(about(Kind::revoke_begins, entry, keep));
  refuse_those_who_leave(entry, out);
  release_if_drained(now, entry, out);
}

void ClerkCore::release_if_drained(TimePoint now, Entry& entry, Effects& out) {
  if (entry.stage != Entry::Stage::draining || entry.exclusive_pins > 0) return;
  if (entry.keep == Mode::none && entry.shared_pins > 0) return;
  entry.stage = Entry::Stage::releasing;
  entry.release_began = now;
  out.push_back(about(Kind::prepare_release, entry, entry.keep));
}

void ClerkCore::will_be_missed(LockName name) {
  Entry* entry = find(name);
  CHECK(entry != nullptr && entry->stage == Entry::Stage::releasing);
  // Operations arrived during the release, so the lock should linger next time.
  if (entry->held == Mode::exclusive && entry->taken) entry->use.comes_back = comes_back_surely;
}

void ClerkCore::released(TimePoint now, LockName name, Effects& out) {
  Entry* entry = find(name);
  CHECK(entry != nullptr && entry->stage == Entry::Stage::releasing);
  if (!entry->waiters.empty()) will_be_missed(name);
  entry->stage = Entry::Stage::none;
  if (entry->held == Mode::exclusive) linger_.released(now - entry->release_began);
  if (entry->taken && entry->keep == Mode::none) {
    const AccessPattern before = access_history_.of(name);
    const bool is_written = entry->written_since_grant;
    std::uint8_t migrations = before.migrations;
    if (entry->use.came_with_delta && (is_written || !before.was_written)) {
      // A request for shared would make a holder that has not written yet commit the delta. But a
      // writer that has only read must ask for shared, or the delta would travel among readers.
      migrations = migrations_to_predict;
    } else if (is_written) {
      if (migrations < migrations_to_predict) ++migrations;
    } else if (migrations == migrations_to_predict) {
      // The prediction was wrong. A lower count stays, because among three or more writers the
      // shared hold before each write is taken away too.
      migrations = 0;
    }
    access_history_.remember(
        name, AccessPattern{entry->use.usual_gap, migrations, entry->use.comes_back, is_written});
  }
  entry->may_transfer = entry->exceeds_revoke = entry->use.came_with_delta = false;
  set_held(*entry, entry->keep);
  if (!lost_) {
    out.push_back(release_of(name, entry->sequence, entry->keep));
    out.back().ends_hold = true;
  }
  out.push_back(about(Kind::revoke_ended, *entry, entry->keep));
  if (lost_) return;
  const Mode remembered = std::exchange(entry->remembered_keep, Mode::exclusive);
  start_revoke(now, *entry, remembered, out);
  advance(now, *entry, out);
}

void ClerkCore::set_usable(TimePoint now, bool usable, Effects& out) {
  usable_ = usable && !lost_;
  if (!usable_) return;
  for (Entry* entry = oldest_; entry != nullptr;) {
    Entry* next = entry->newer;
    if (!entry->waiters.empty()) advance(now, *entry, out);
    entry = next;
  }
}

void ClerkCore::lose(Effects& out) {
  if (lost_) return;
  lost_ = true;
  usable_ = false;
  for (Entry* entry = oldest_; entry != nullptr; entry = entry->newer) {
    for (const Entry::Waiter& waiter : entry->waiters) {
      out.push_back(to_waiter(Kind::lost, *entry, waiter));
    }
    entry->waiters.clear();
    if (entry->asked != Mode::none) answered(*entry, false, out);
    leave_prefetch(*entry, false, out);
    set_linger(*entry, TimePoint::max());
    if (entry->stage == Entry::Stage::lingering) entry->stage = Entry::Stage::none;
    // A running release is finished. One that is still draining never runs, but the handler gets
    // revoke_ended all the same, because it holds requests back from revoke_begins until then.
    if (entry->stage == Entry::Stage::draining) {
      rarely<"clerk: the lease is lost while pins drain">();
      entry->stage = Entry::Stage::none;
      out.push_back(about(Kind::revoke_ended, *entry, entry->keep));
    }
  }
}

std::vector<lock::Hold> ClerkCore::holds() const {
  std::vector<lock::Hold> all;
  for (const Entry* entry = oldest_; entry != nullptr; entry = entry->newer) {
    if (entry->held != Mode::none) all.push_back({entry->name, entry->sequence, entry->held});
  }
  for (const Asleep& lock : asleep_) all.push_back({lock.name(), lock.sequence, lock.held});
  return all;
}

std::vector<lock::Hold> ClerkCore::rejoin() {
  for (LockName name : outstanding_) find(name)->remembered_keep = Mode::exclusive;
  return holds();
}

void ClerkCore::downgrade(TimePoint now, LockName name, Effects& out) {
  Entry& entry = *find(name);
  entry.is_awaited = true;
  if (entry.stage == Entry::Stage::lingering) end_linger(now, entry, out);
  if (entry.stage == Entry::Stage::none) begin_release(now, entry, Mode::shared, out);
}

void ClerkCore::ask_again(TimePoint now, Effects& out) {
  for (LockName name : outstanding_) {
    Entry* entry = find(name);
    request_timers_.erase({entry->ask_again_at, name});
    entry->ask_again_at = now + entry->ask_again_after;
    request_timers_.insert({entry->ask_again_at, name});
    out.push_back(request_of(*entry));
  }
}

void ClerkCore::tick(TimePoint now, Effects& out) {
  while (!linger_timers_.empty() && linger_timers_.begin()->first <= now) {
    Entry* entry = find(linger_timers_.begin()->second);
    linger_tick(now, *entry, out);
    advance(now, *entry, out);
  }
  while (!request_timers_.empty() && request_timers_.begin()->first <= now) {
    Entry* entry = find(request_timers_.begin()->second);
    request_timers_.erase(request_timers_.begin());
    entry->ask_again_after = std::min(entry->ask_again_after * 2, options_.request_again_most);
    entry->ask_again_at = now + entry->ask_again_after;
    request_timers_.insert({entry->ask_again_at, entry->name});
    out.push_back(request_of(*entry));
  }
  give_back_unused(now, out);
  give_back_long_asleep(now, out);
}

TimePoint ClerkCore::next_tick() const {
  TimePoint next = std::min(next_look_for_unused(), next_look_at_sleepers());
  if (!linger_timers_.empty()) next = std::min(next, linger_timers_.begin()->first);
  if (!request_timers_.empty()) next = std::min(next, request_timers_.begin()->first);
  return next;
}

Mode ClerkCore::held(LockName name) const {
  if (lost_) return Mode::none;
  const Entry* entry = awake(name);
  if (entry != nullptr) return entry->held;
  const auto asleep = asleep_.find(name);
  return asleep == asleep_.end() ? Mode::none : asleep->held;
}

std::uint64_t ClerkCore::fence(LockName name) const {
  if (held(name) == Mode::none) return 0;
  const Entry* entry = awake(name);
  return entry != nullptr ? entry->fence : asleep_.find(name)->fence;
}

bool ClerkCore::revoking(LockName name) const {
  const Entry* entry = awake(name);
  return entry != nullptr &&
         (entry->stage == Entry::Stage::draining || entry->stage == Entry::Stage::releasing);
}

bool ClerkCore::releasing(LockName name) const {
  const Entry* entry = awake(name);
  return entry != nullptr && entry->stage == Entry::Stage::releasing;
}

bool ClerkCore::is_revoked(LockName name) const {
  const Entry* entry = awake(name);
  return entry != nullptr && entry->taken;
}

bool ClerkCore::is_wanted_exclusively(LockName name) const {
  const Entry* entry = awake(name);
  return entry != nullptr && entry->taken && entry->stage != Entry::Stage::none &&
         entry->keep == Mode::none && !entry->exceeds_revoke;
}

bool ClerkCore::may_transfer(LockName name) const {
  const Entry* entry = lost_ ? nullptr : awake(name);
  return entry != nullptr && entry->held == Mode::exclusive && entry->may_transfer;
}

bool ClerkCore::is_awaited(LockName name) const {
  const Entry* entry = awake(name);
  if (entry == nullptr) return false;
  if (entry->held == Mode::exclusive) return entry->is_awaited;
  return std::ranges::count(entry->waiters, Mode::exclusive, &Entry::Waiter::mode) > 0;
}

std::optional<TimePoint> ClerkCore::time_of_revoked_grant(LockName name) const {
  if (!is_revoked(name)) return std::nullopt;
  return awake(name)->granted_at;
}

std::vector<stats::PendingLock> ClerkCore::pending_locks() const {
  std::vector<stats::PendingLock> pending;
  for (const LockName name : outstanding_) {
    const Entry* entry = awake(name);
    if (entry != nullptr && entry->asked_how == Take::always)
      pending.push_back({name, entry->asked_at});
  }
  return pending;
}

bool ClerkCore::is_wanted(LockName name) const {
  const Entry* entry = awake(name);
  return entry != nullptr && needs_advance(*entry);
}

std::uint32_t ClerkCore::shared_pins(LockName name) const {
  const Entry* entry = awake(name);
  return entry == nullptr ? 0 : entry->shared_pins;
}

bool ClerkCore::exclusive_pin(LockName name) const {
  const Entry* entry = awake(name);
  return entry != nullptr && entry->exclusive_pins > 0;
}

void ClerkCore::check_invariants() const {
  std::uint64_t shared = 0, exclusive = 0, asking = 0, lingering = 0, listed = 0;
  for (Entry* entry = oldest_; entry != nullptr; entry = entry->newer) ++listed;
  CHECK(listed == entries_.size());
  for (const Asleep& lock : asleep_) {
    CHECK(lock.held != Mode::none && !entries_.contains(lock.name()));
    ++(lock.held == Mode::shared ? shared : exclusive);
  }
  for (const auto& [name, entry] : entries_) {
    CHECK(entry->name == name);
    shared += entry->held == Mode::shared;
    exclusive += entry->held == Mode::exclusive;
    asking += entry->asked != Mode::none;
    lingering += entry->linger_due != TimePoint::max();
    CHECK(entry->exclusive_pins == 0 || entry->shared_pins == 0);
    CHECK(entry->exclusive_pins <= 1 || lock::shared_within_client(name.lock_class));
    if (lost_) continue;
    CHECK(entry->exclusive_pins == 0 || entry->held == Mode::exclusive);
    CHECK(entry->shared_pins == 0 || entry->held != Mode::none);
    CHECK(entry->held == Mode::none || entry->asked == Mode::none);
    CHECK(entry->asked == Mode::none || entry->stage == Entry::Stage::none);
    CHECK((entry->stage == Entry::Stage::lingering) == (entry->linger_due != TimePoint::max()));
    CHECK(entry->stage == Entry::Stage::none || entry->held > entry->keep);
    if (entry->stage == Entry::Stage::releasing) {
      CHECK(entry->exclusive_pins == 0 && (entry->keep != Mode::none || entry->shared_pins == 0));
    }
    CHECK(!entry->idle() || entry->held != Mode::none || entry->asked != Mode::none);
  }
  CHECK(shared == held_shared_ && exclusive == held_exclusive_);
  CHECK(asking == outstanding_.size() && asking == request_timers_.size());
  CHECK(lingering == linger_timers_.size());
}

}  // namespace plumeria::clerk
