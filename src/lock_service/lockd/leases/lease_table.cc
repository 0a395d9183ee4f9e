#include "lock_service/lockd/leases/lease_table.h"

#include <algorithm>
#include <utility>

#include "runtime/base/check.h"

namespace plumeria::lockd {

void LeaseTable::joined(TimePoint now, LeaseNumber lease) {
  State state;
  state.expires_at = lock::lease_expires_at(now, duration_);
  state.heard_at = now;
  CHECK(leases_.emplace(lease, state).second);
}

void LeaseTable::inherited(TimePoint now, LeaseNumber lease, Duration wait) {
  State state;
  state.expires_at = lock::lease_expires_at(now, std::max(wait, duration_));
  state.heard_at = now;
  CHECK(leases_.emplace(lease, state).second);
}

void LeaseTable::inherited_dying(LeaseNumber lease) {
  State state;
  state.live = false;
  CHECK(leases_.emplace(lease, state).second);
}

bool LeaseTable::live(LeaseNumber lease) const {
  auto at = leases_.find(lease);
  return at != leases_.end() && at->second.live;
}

bool LeaseTable::is_failing(TimePoint now, LeaseNumber lease) const {
  auto at = leases_.find(lease);
  return at != leases_.end() && (at->second.evicted || left(now, lease) < duration_ / 2);
}

Duration LeaseTable::left(TimePoint now, LeaseNumber lease) const {
  auto at = leases_.find(lease);
  if (at == leases_.end() || !at->second.live) return Duration::zero();
  return std::max(Duration::zero(), at->second.expires_at - now);
}

bool LeaseTable::renew(TimePoint now, LeaseNumber lease) {
  auto at = leases_.find(lease);
  if (at == leases_.end() || !at->second.live || at->second.evicted) return false;
  State& state = at->second;
  state.expires_at = std::max(state.expires_at, lock::lease_expires_at(now, duration_));
  return true;
}

bool LeaseTable::heard(TimePoint now, LeaseNumber lease) {
  const TimePoint last = std::exchange(leases_.at(lease).heard_at, now);
  if (now - last <= duration_ / 2) return false;
  bool has_extended = false;
  for (auto& [other, state] : leases_) {
    if (!state.live || state.evicted || std::chrono::abs(state.heard_at - last) > duration_ / 2)
      continue;
    state.expires_at = std::max(state.expires_at, lock::lease_expires_at(now, duration_));
    has_extended = true;
  }
  return has_extended;
}

Duration LeaseTable::silence(TimePoint now, LeaseNumber lease) const {
  return live(lease) ? now - leases_.at(lease).heard_at : Duration();
}

bool LeaseTable::evict(LeaseNumber lease, std::string why) {
  auto at = leases_.find(lease);
  if (at == leases_.end() || !at->second.live || at->second.evicted) return false;
  at->second.evicted = true;
  at->second.why = std::move(why);
  return true;
}

bool LeaseTable::is_evicted(LeaseNumber lease) const {
  auto at = leases_.find(lease);
  return at != leases_.end() && at->second.live && at->second.evicted;
}

std::vector<LeaseTable::Due> LeaseTable::due(TimePoint now) const {
  std::vector<Due> due;
  for (const auto& [lease, state] : leases_) {
    if (!state.live) continue;
    if (now < state.expires_at) continue;
    due.push_back({lease, state.evicted ? state.why : "it has not renewed its lease in time"});
  }
  return due;
}

TimePoint LeaseTable::next_due(TimePoint now) const {
  TimePoint next = TimePoint::max();
  for (const auto& [lease, state] : leases_) {
    if (state.live && state.expires_at > now) next = std::min(next, state.expires_at);
  }
  return next;
}

void LeaseTable::extend_all(TimePoint now) {
  for (auto& [lease, state] : leases_) {
    if (!state.live) continue;
    state.expires_at = std::max(state.expires_at, lock::lease_expires_at(now, duration_));
  }
}

void LeaseTable::dying(LeaseNumber lease) {
  auto at = leases_.find(lease);
  CHECK(at != leases_.end());
  at->second.live = false;
}

void LeaseTable::gone(LeaseNumber lease) { leases_.erase(lease); }

void LeaseTable::check_invariants() const {
  for (const auto& [lease, state] : leases_) {
    CHECK(lease != LeaseNumber::none);
    CHECK(state.evicted || state.why.empty());
    CHECK(!state.live || state.expires_at != TimePoint{});
  }
}

}  // namespace plumeria::lockd
