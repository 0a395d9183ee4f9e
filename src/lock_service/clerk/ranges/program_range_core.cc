#include "lock_service/clerk/ranges/program_range_core.h"

#include <algorithm>

#include "runtime/base/check.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::clerk {

using lock::LockName;
using lock::Mode;
using lock::Range;
using lock::RangeModes;
using lock::Sequence;

namespace {

constexpr int grants_looked_at = 16;                          // for each grant that comes
constexpr std::uint64_t cut_units[] = {64u << 10, 4u << 10};  // bytes

// The last aligned offset from `least` to `most`, for the largest unit that has one there.
std::uint64_t cut_between(std::uint64_t least, std::uint64_t most) {
  for (const std::uint64_t unit : cut_units) {
    if (most / unit * unit >= least) return most / unit * unit;
  }
  return most;
}

}  // namespace

// ---- Local calls ----

std::optional<RangeUse> ProgramRangeCore::try_pin(LockName name, Range range, Mode mode) {
  CHECK(range.first <= range.last && mode != Mode::none);
  const Mode beside = mode == Mode::shared ? Mode::shared : Mode::none;
  for (Place place = entries_.lower_bound({name, Sequence::none});
       place != entries_.end() && place->first.first == name; ++place) {
    Entry& entry = place->second;
    if (entry.may_keep.weakest(range) < mode) continue;
    if (is_in_use(entry, range, beside)) return std::nullopt;
    entry.pins[++last_use_] = {range, mode};
    entry.last_used = range;
    return RangeUse{name, place->first.second, last_use_};
  }
  return std::nullopt;
}

RangeUse ProgramRangeCore::ask(TimePoint now, LockName name, Range range, Mode mode, bool is_try,
                               RangeEffects& out) {
  const Span pin{range, mode};
  return request(now, name,
                 {.asked = pin, .is_try = is_try, .last_used = range, .pins = {{0, pin}}}, out);
}

RangeCore::Place ProgramRangeCore::place_of(const RangeUse& use) {
  const Place place = entries_.find({use.name, use.sequence});
  CHECK(place != entries_.end() && place->second.pins.contains(use.number));
  return place;
}

void ProgramRangeCore::end(TimePoint now, const RangeUse& use, RangeEffects& out) {
  may_have_unpinned_ |= !place_of(use)->second.waits();
  const Place place = place_of(use);
  if (place->second.waits()) return release_all(place, out);
  const Range range = place->second.pins.extract(use.number).mapped().range;
  place->second.used_at = now;
  release_unpinned(place, range, out);
}

void ProgramRangeCore::weaken(const RangeUse& use, RangeEffects& out) {
  const Place place = place_of(use);
  CHECK(!place->second.waits());
  Span& pin = place->second.pins.at(use.number);
  pin.mode = Mode::shared;
  release_unpinned(place, pin.range, out);
}

// ---- Messages ----

void ProgramRangeCore::on_grant(TimePoint now, Place place, RangeEffects& out) {
  Entry& entry = place->second;
  schedule(place, unused_at(now));
  RangeModes remembered = entry.held;
  for (const Span& span : std::exchange(entry.early_revokes, {})) {
    remembered.lower(span.range, span.mode);
  }
  for (const Span& span : entry.held.beyond(remembered)) obey(place, span.range, span.mode, out);
  limit_spans(place->first.first, out);
  limit_grants(out);
}

bool ProgramRangeCore::is_in_use(const Entry& entry, Range wanted, Mode keep) const {
  return std::ranges::any_of(entry.pins, [&](const auto& pin) {
    return pin.second.mode > keep && pin.second.range.overlaps(wanted);
  });
}

void ProgramRangeCore::on_revoke(Place place, Range wanted, Mode keep, RangeEffects& out) {
  const auto& [key, entry] = *place;
  // Repeats the release of bytes that are already released, because it may have been lost. Also
  // repeats a downgrade of bytes that were revoked to none before, since the next waiter may now be
  // a reader.
  for (const Span& span : RangeModes(wanted, Mode::exclusive).beyond(entry.held)) {
    if (span.mode <= keep || entry.may_keep.weakest(span.range) < span.mode) {
      out.emplace_back(lock::Release{key.first, key.second, span.mode, span.range});
    }
  }
  obey(place, wanted, keep, out);
}

// The range to release for a revoke of `wanted`. It includes all following bytes up to those in use
// here, so that a client that works from front to back asks only once. The bytes before `wanted`
// are kept if some of them are in use here.
Range ProgramRangeCore::to_give_for(const Entry& entry, Range wanted) {
  Range widest = lock::shrink_to_avoid(lock::all_bytes, wanted, entry.last_used);
  for (const auto& [number, pin] : entry.pins)
    widest = lock::shrink_to_avoid(widest, wanted, pin.range);
  if (widest.first > 0) widest.first = cut_between(widest.first, wanted.first);
  if (widest.last < lock::last_byte)
    widest.last = cut_between(wanted.last + 1, widest.last + 1) - 1;
  return widest;
}

// Stops giving pins that conflict with the revoke, and notifies the existing ones that do. May
// erase an entry that has no pins.
void ProgramRangeCore::obey(Place place, Range wanted, Mode keep, RangeEffects& out) {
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
void ProgramRangeCore::release_unpinned(Place place, Range changed, RangeEffects& out) {
  const Entry& entry = place->second;
  if (entry.held.strongest(changed) <= entry.may_keep.weakest(changed)) return;
  if (entry.pins.empty() && entry.may_keep.empty()) return release_all(place, out);
  RangeModes needed = entry.may_keep.within(changed);
  for (const auto& [number, pin] : entry.pins) {
    if (pin.range.overlaps(changed)) needed.raise(pin.range, pin.mode);
  }
  for (const Span& span : entry.held.within(changed).beyond(needed)) release(place, span, out);
}

// ---- Timers and limits ----

TimePoint ProgramRangeCore::unused_at(TimePoint last_used) const {
  if (options_.unused_max == Duration::max()) return TimePoint::max();
  return last_used + options_.unused_max;
}

void ProgramRangeCore::on_timer(TimePoint now, Place place, RangeEffects& out) {
  const TimePoint unused = unused_at(place->second.pins.empty() ? place->second.used_at : now);
  if (unused <= now) return release_all(place, out);
  schedule(place, unused);
}

// Releases the oldest grants first.
void ProgramRangeCore::limit_spans(LockName name, RangeEffects& out) {
  std::size_t spans = 0;
  for_each_of(name, [&](Place place) { spans += place->second.held.spans().size(); });
  if (spans <= options_.spans_max) return;
  for_each_of(name, [&](Place place) {
    if (spans <= options_.spans_max || !place->second.pins.empty()) return;
    rarely<"clerk: a lock is split into too many ranges">();
    spans -= place->second.held.spans().size();
    release_all(place, out);
  });
}

// Examines the grants round-robin.
void ProgramRangeCore::limit_grants(RangeEffects& out) {
  for (int looks = 0; looks < grants_looked_at && entries_.size() > options_.grants_max; ++looks) {
    Place place = entries_.upper_bound(last_evicted_);
    if (place == entries_.end()) place = entries_.begin();
    last_evicted_ = place->first;
    if (place->second.pins.empty()) release_all(place, out);
  }
}

bool ProgramRangeCore::shed(LockName name, RangeEffects& out) {
  constexpr std::size_t others_max = 4096;
  if (!may_have_unpinned_) return false;
  const std::size_t before = entries_.size();
  const auto release_if_unpinned = [&](Place place) {
    if (!place->second.waits() && place->second.pins.empty()) release_all(place, out);
  };
  for_each_of(name, release_if_unpinned);
  for (auto next = entries_.begin();
       next != entries_.end() && before - entries_.size() < others_max;) {
    release_if_unpinned(next++);
  }
  may_have_unpinned_ = entries_.size() < before;
  return may_have_unpinned_;
}

// ---- Queries ----

std::uint64_t ProgramRangeCore::fence(const RangeUse& use) const {
  return entries_.at({use.name, use.sequence}).fence;
}

Mode ProgramRangeCore::may_keep(const RangeUse& use) const {
  const Entry& entry = entries_.at({use.name, use.sequence});
  return entry.may_keep.weakest(entry.pins.at(use.number).range);
}

void ProgramRangeCore::check_invariants() const {
  RangeCore::check_invariants();
  for (const auto& [key, entry] : entries_) {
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
