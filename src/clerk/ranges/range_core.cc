#include "clerk/ranges/range_core.h"

#include <algorithm>

#include "base/check.h"
#include "base/testing/rare.h"

namespace plumeria::clerk {

using lock::LockName;
using lock::Mode;
using lock::Range;
using lock::RangeModes;
using lock::Sequence;

namespace {

constexpr Duration ask_again_first = 250ms, ask_again_most = 2s;
constexpr int grants_looked_at = 16;                          // for each grant that comes
constexpr std::uint64_t cut_units[] = {64u << 10, 4u << 10};  // bytes

// The last aligned offset from `least` to `most`, for the largest unit that has one there.
std::uint64_t cut_between(std::uint64_t least, std::uint64_t most) {
  for (const std::uint64_t unit : cut_units) {
    if (most / unit * unit >= least) return most / unit * unit;
  }
  return most;
}

lock::Release release_all(LockName name, Sequence sequence) {
  return {name, sequence, Mode::none, lock::all_bytes};
}

}  // namespace

bool RangeCore::Entry::is_pinned_beyond(Range range, Mode keep) const {
  return std::any_of(pins.begin(), pins.end(), [&](const auto& pin) {
    return pin.second.mode > keep && pin.second.range.overlaps(range);
  });
}

// ---- Local calls ----

std::optional<RangeUse> RangeCore::try_pin(LockName name, Range range, Mode mode) {
  CHECK(range.first <= range.last && mode != Mode::none);
  const Mode beside = mode == Mode::shared ? Mode::shared : Mode::none;
  for (Place place = entries_.lower_bound({name, Sequence::none});
       place != entries_.end() && place->first.first == name; ++place) {
    Entry& entry = place->second;
    if (entry.waits() || entry.may_keep.weakest(range) < mode) continue;
    if (entry.is_pinned_beyond(range, beside)) return std::nullopt;
    entry.pins[++last_use_] = {range, mode};
    entry.last_pinned = range;
    return RangeUse{name, place->first.second, last_use_};
  }
  return std::nullopt;
}

RangeUse RangeCore::ask(TimePoint now, LockName name, Range range, Mode mode, bool is_try,
                        RangeEffects& out) {
  CHECK(range.first <= range.last && mode != Mode::none);
  const RangeUse use{name, Sequence{++last_sequence_}, ++last_use_};
  const Place place = entries_.emplace(Key{name, use.sequence}, Entry()).first;
  Entry& entry = place->second;
  entry.pins[use.number] = {range, mode};
  entry.last_pinned = range;
  entry.is_try = is_try;
  entry.ask_again_after = ask_again_first;
  schedule(place, now + entry.ask_again_after);
  out.emplace_back(request_of(place->first, entry));
  return use;
}

lock::Request RangeCore::request_of(const Key& key, const Entry& entry) {
  const Span& wanted = entry.pins.begin()->second;
  return {key.first, key.second, wanted.mode, entry.is_try, wanted.range};
}

RangeCore::Place RangeCore::place_of(const RangeUse& use) {
  const Place place = entries_.find({use.name, use.sequence});
  CHECK(place != entries_.end() && place->second.pins.contains(use.number));
  return place;
}

void RangeCore::end(TimePoint now, const RangeUse& use, RangeEffects& out) {
  const Place place = place_of(use);
  if (place->second.waits()) return give_back(place, out);
  const Range range = place->second.pins.extract(use.number).mapped().range;
  place->second.last_used = now;
  release_unpinned(place, range, out);
}

void RangeCore::weaken(const RangeUse& use, RangeEffects& out) {
  const Place place = place_of(use);
  CHECK(!place->second.waits());
  Span& pin = place->second.pins.at(use.number);
  pin.mode = Mode::shared;
  release_unpinned(place, pin.range, out);
}

// ---- Messages ----

void RangeCore::grant(TimePoint now, const lock::Grant& grant, RangeEffects& out) {
  const Place place = entries_.find({grant.name, grant.sequence});
  if (place == entries_.end()) {
    rarely<"clerk: a range is granted whose request is over">();
    out.emplace_back(release_all(grant.name, grant.sequence));
    return;
  }
  Entry& entry = place->second;
  if (!entry.waits()) return;  // a duplicate
  const auto& [number, wanted] = *entry.pins.begin();
  if (!grant.range->contains(wanted.range) || grant.mode != wanted.mode) return;
  entry.held = RangeModes(*grant.range, grant.mode);
  entry.fence = grant.fence;
  schedule(place, unused_at(now));
  out.emplace_back(RangeAnswered{{grant.name, grant.sequence, number}, true});
  const RangeModes remembered = std::exchange(entry.may_keep, entry.held);
  for (const Span& span : entry.held.beyond(remembered)) obey(place, span.range, span.mode, out);
  limit_spans(grant.name, out);
  limit_grants(out);
}

void RangeCore::refused(const lock::Refused& refused, RangeEffects& out) {
  const Place place = entries_.find({refused.name, refused.sequence});
  if (place == entries_.end() || !place->second.waits() || !place->second.is_try) return;
  const RangeUse use{refused.name, refused.sequence, place->second.pins.begin()->first};
  out.emplace_back(RangeAnswered{use, false});
  erase(place);
}

void RangeCore::revoke(const lock::Revoke& revoke, RangeEffects& out) {
  const Place place = entries_.find({revoke.name, revoke.sequence});
  if (place == entries_.end()) {
    out.emplace_back(release_all(revoke.name, revoke.sequence));
    return;
  }
  Entry& entry = place->second;
  const Range wanted = *revoke.range;
  if (revoke.is_try && entry.is_pinned_beyond(wanted, revoke.keep)) {
    out.emplace_back(lock::Keep{revoke.name, revoke.sequence, revoke.round, wanted});
    return;
  }
  if (entry.waits()) {
    rarely<"clerk: a revoke of a range overtakes its grant">();
    entry.may_keep.lower(wanted, revoke.keep);
    return;
  }
  // Repeats the release of bytes that are already released, because it may have been lost. Also
  // repeats a downgrade of bytes that were revoked to none before, since the next waiter may now be
  // a reader.
  for (const Span& span : RangeModes(wanted, Mode::exclusive).beyond(entry.held)) {
    if (span.mode <= revoke.keep || entry.may_keep.weakest(span.range) < span.mode) {
      out.emplace_back(lock::Release{revoke.name, revoke.sequence, span.mode, span.range});
    }
  }
  obey(place, wanted, revoke.keep, out);
}

// The range to release for a revoke of `wanted`. It includes all following bytes up to those in use
// here, so that a client that works from front to back asks only once. The bytes before `wanted`
// are kept if some of them are in use here.
Range RangeCore::to_give_for(const Entry& entry, Range wanted) {
  Range widest = lock::shrink_to_avoid(lock::all_bytes, wanted, entry.last_pinned);
  for (const auto& [number, pin] : entry.pins)
    widest = lock::shrink_to_avoid(widest, wanted, pin.range);
  if (widest.first > 0) widest.first = cut_between(widest.first, wanted.first);
  if (widest.last < lock::last_byte)
    widest.last = cut_between(wanted.last + 1, widest.last + 1) - 1;
  return widest;
}

// Stops giving pins that conflict with the revoke, and notifies the existing ones that do. May
// erase an entry that has no pins.
void RangeCore::obey(Place place, Range wanted, Mode keep, RangeEffects& out) {
  auto& [key, entry] = *place;
  if (entry.may_keep.strongest(wanted) <= keep) return;
  for (const auto& [number, pin] : entry.pins) {
    if (pin.mode <= keep || !pin.range.overlaps(wanted)) continue;
    if (entry.may_keep.weakest(pin.range) <= keep) continue;  // already notified
    out.emplace_back(RangeWanted{{key.first, key.second, number}, keep});
  }
  const Range given = to_give_for(entry, wanted);
  entry.may_keep.lower(given, keep);
  release_unpinned(place, given, out);
}

// Examines only `changed`, the bytes whose pins or `may_keep` have changed. May erase the entry.
void RangeCore::release_unpinned(Place place, Range changed, RangeEffects& out) {
  auto& [key, entry] = *place;
  if (entry.held.strongest(changed) <= entry.may_keep.weakest(changed)) return;
  if (entry.pins.empty() && entry.may_keep.empty()) return give_back(place, out);
  RangeModes needed = entry.may_keep.within(changed);
  for (const auto& [number, pin] : entry.pins) {
    if (pin.range.overlaps(changed)) needed.raise(pin.range, pin.mode);
  }
  for (const Span& span : entry.held.within(changed).beyond(needed)) {
    out.emplace_back(lock::Release{key.first, key.second, span.mode, span.range});
    entry.held.lower(span.range, span.mode);
  }
}

void RangeCore::give_back(Place place, RangeEffects& out) {
  out.emplace_back(release_all(place->first.first, place->first.second));
  erase(place);
}

void RangeCore::erase(Place place) {
  timers_.erase({place->second.due, place->first});
  entries_.erase(place);
}

// ---- Timers and limits ----

void RangeCore::schedule(Place place, TimePoint due) {
  timers_.erase({std::exchange(place->second.due, due), place->first});
  timers_.insert({due, place->first});
}

TimePoint RangeCore::unused_at(TimePoint last_used) const {
  if (options_.unused_max == Duration::max()) return TimePoint::max();
  return last_used + options_.unused_max;
}

void RangeCore::ask_again(RangeEffects& out) const {
  for (const auto& [key, entry] : entries_) {
    if (entry.waits()) out.emplace_back(request_of(key, entry));
  }
}

void RangeCore::tick(TimePoint now, RangeEffects& out) {
  while (next_tick() <= now) {
    const Place place = entries_.find(timers_.begin()->second);
    Entry& entry = place->second;
    const TimePoint unused = unused_at(entry.pins.empty() ? entry.last_used : now);
    if (entry.waits()) {
      entry.ask_again_after = std::min(entry.ask_again_after * 2, ask_again_most);
      schedule(place, now + entry.ask_again_after);
      out.emplace_back(request_of(place->first, entry));
    } else if (unused > now) {
      schedule(place, unused);
    } else {
      give_back(place, out);
    }
  }
}

// Releases the oldest grants first.
void RangeCore::limit_spans(LockName name, RangeEffects& out) {
  std::size_t spans = 0;
  std::vector<Place> idle;
  for (Place place = entries_.lower_bound({name, Sequence::none});
       place != entries_.end() && place->first.first == name; ++place) {
    spans += place->second.held.spans().size();
    if (place->second.pins.empty()) idle.push_back(place);
  }
  for (const Place place : idle) {
    if (spans <= options_.spans_max) return;
    rarely<"clerk: a lock is split into too many ranges">();
    spans -= place->second.held.spans().size();
    give_back(place, out);
  }
}

// Examines the grants round-robin.
void RangeCore::limit_grants(RangeEffects& out) {
  for (int looks = 0; looks < grants_looked_at && entries_.size() > options_.grants_max; ++looks) {
    Place place = entries_.upper_bound(last_evicted_);
    if (place == entries_.end()) place = entries_.begin();
    last_evicted_ = place->first;
    if (place->second.pins.empty()) give_back(place, out);
  }
}

// ---- Queries ----

void RangeCore::list(std::vector<lock::Hold>& holds) const {
  for (const auto& [key, entry] : entries_) {
    for (const Span& span : entry.held.spans()) {
      holds.push_back({key.first, key.second, span.mode, span.range});
    }
  }
}

bool RangeCore::knows(LockName name) const {
  const auto place = entries_.lower_bound({name, Sequence::none});
  return place != entries_.end() && place->first.first == name;
}

std::uint64_t RangeCore::fence(const RangeUse& use) const {
  return entries_.at({use.name, use.sequence}).fence;
}

Mode RangeCore::may_keep(const RangeUse& use) const {
  const Entry& entry = entries_.at({use.name, use.sequence});
  return entry.may_keep.weakest(entry.pins.at(use.number).range);
}

void RangeCore::check_invariants() const {
  CHECK(timers_.size() == entries_.size());
  for (const auto& [key, entry] : entries_) {
    CHECK(timers_.contains({entry.due, key}));
    if (entry.waits()) {
      CHECK(entry.pins.size() == 1);
      continue;
    }
    RangeModes pinned, needed = entry.may_keep;
    for (const auto& [number, pin] : entry.pins) {
      CHECK(lock::compatible(pinned.strongest(pin.range), pin.mode));
      pinned.raise(pin.range, pin.mode);
      needed.raise(pin.range, pin.mode);
    }
    CHECK(entry.held == needed);
  }
}

}  // namespace plumeria::clerk
