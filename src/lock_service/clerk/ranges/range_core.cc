#include "lock_service/clerk/ranges/range_core.h"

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

constexpr Duration ask_again_first = 250ms, ask_again_most = 2s;

lock::Release release_of_all(LockName name, Sequence sequence) {
  return {name, sequence, Mode::none, lock::all_bytes};
}

}  // namespace

// ---- Requests and releases ----

RangeUse RangeCore::request(TimePoint now, LockName name, Entry entry, RangeEffects& out) {
  CHECK(entry.last_used.first <= entry.last_used.last && entry.asked.mode != Mode::none);
  const Key key{name, Sequence{++last_sequence_}};
  entry.used_at = now;
  entry.ask_again_after = ask_again_first;
  out.emplace_back(request_of(key, entry));
  schedule(entries_.emplace(key, std::move(entry)).first, now + ask_again_first);
  return {name, key.second};
}

lock::Request RangeCore::request_of(const Key& key, const Entry& entry) {
  return {key.first, key.second, entry.asked.mode, entry.is_try, entry.asked.range};
}

void RangeCore::release(Place place, Span span, RangeEffects& out) {
  auto& [key, entry] = *place;
  entry.held.lower(span.range, span.mode);
  out.emplace_back(lock::Release{key.first, key.second, span.mode, span.range});
}

void RangeCore::release_all(Place place, RangeEffects& out) {
  out.emplace_back(release_of_all(place->first.first, place->first.second));
  erase(place);
}

void RangeCore::erase(Place place) {
  timers_.erase({place->second.due, place->first});
  entries_.erase(place);
}

// ---- Messages ----

bool RangeCore::grant(TimePoint now, const lock::Grant& grant, RangeEffects& out) {
  const Place place = entries_.find({grant.name, grant.sequence});
  if (place == entries_.end()) {
    rarely<"clerk: a range is granted whose request is over">();
    out.emplace_back(release_of_all(grant.name, grant.sequence));
    return false;
  }
  Entry& entry = place->second;
  if (!entry.waits()) return false;  // a duplicate
  if (!grant.range->contains(entry.asked.range) || grant.mode != entry.asked.mode) return false;
  entry.held = entry.may_keep = RangeModes(*grant.range, grant.mode);
  entry.fence = grant.fence;
  schedule(place, TimePoint::max());
  out.emplace_back(RangeAnswered{{grant.name, grant.sequence}, true});
  on_grant(now, place, out);
  return true;
}

void RangeCore::refused(const lock::Refused& refused, RangeEffects& out) {
  const Place place = entries_.find({refused.name, refused.sequence});
  if (place == entries_.end() || !place->second.waits()) return;
  // Besides tries, a server refuses ranges of a file whose delta cannot be committed.
  if (!place->second.is_try && refused.name.lock_class != lock::LockClass::inode) return;
  out.emplace_back(RangeAnswered{{refused.name, refused.sequence}, false});
  erase(place);
}

std::optional<TimePoint> RangeCore::sent_at(const lock::Refused& request) const {
  const auto place = entries_.find({request.name, request.sequence});
  if (place == entries_.end() || !place->second.waits()) return std::nullopt;
  return place->second.due - place->second.ask_again_after;
}

void RangeCore::revoke(const lock::Revoke& revoke, RangeEffects& out) {
  const Place place = entries_.find({revoke.name, revoke.sequence});
  const Span wanted{*revoke.range, revoke.keep};
  if (place == entries_.end()) {
    out.emplace_back(release_of_all(revoke.name, revoke.sequence));
  } else if (revoke.is_try && is_in_use(place->second, wanted.range, revoke.keep)) {
    out.emplace_back(lock::Keep{revoke.name, revoke.sequence, revoke.round, wanted.range});
  } else if (place->second.waits()) {
    rarely<"clerk: a revoke of a range overtakes its grant">();
    std::vector<Span>& early = place->second.early_revokes;
    if (std::ranges::count(early, wanted) == 0) early.push_back(wanted);
  } else {
    on_revoke(place, wanted.range, revoke.keep, out);
  }
}

// ---- Timers ----

void RangeCore::schedule(Place place, TimePoint due) {
  timers_.erase({std::exchange(place->second.due, due), place->first});
  timers_.insert({due, place->first});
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
    if (entry.waits()) {
      entry.ask_again_after = std::min(entry.ask_again_after * 2, ask_again_most);
      schedule(place, now + entry.ask_again_after);
      out.emplace_back(request_of(place->first, entry));
    } else {
      on_timer(now, place, out);
    }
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

void RangeCore::list(std::vector<stats::PendingLock>& pending) const {
  for (const auto& [key, entry] : entries_) {
    if (entry.waits()) pending.push_back({key.first, entry.used_at});
  }
}

bool RangeCore::knows(LockName name) const {
  const auto place = entries_.lower_bound({name, Sequence::none});
  return place != entries_.end() && place->first.first == name;
}

Mode RangeCore::held(LockName name, Range range) const {
  Mode mode = Mode::none;
  for (auto place = entries_.lower_bound({name, Sequence::none});
       place != entries_.end() && place->first.first == name; ++place) {
    mode = std::max(mode, place->second.held.strongest(range));
  }
  return mode;
}

void RangeCore::check_invariants() const {
  CHECK(timers_.size() == entries_.size());
  for (const auto& [key, entry] : entries_) {
    CHECK(timers_.contains({entry.due, key}));
    CHECK(entry.may_keep.beyond(entry.held).empty());
  }
}

}  // namespace plumeria::clerk
