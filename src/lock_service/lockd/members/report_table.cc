#include "lock_service/lockd/members/report_table.h"

#include <algorithm>

#include "runtime/base/check.h"

namespace plumeria::lockd {

void ReportTable::begin(TimePoint now, Epoch epoch) {
  CHECK(epoch > epoch_);
  epoch_ = epoch;
  missing_ = leases_.size();
  for (auto& [lease, state] : leases_) {
    state.next_page = 0;
    state.due = now + timeout_;
  }
}

void ReportTable::add_new(LeaseNumber lease) {
  State state;
  state.known = epoch_;
  CHECK(leases_.emplace(lease, state).second);
}

void ReportTable::add(TimePoint now, LeaseNumber lease, bool dying) {
  State state;
  state.dying = dying;
  state.due = now + timeout_;
  if (leases_.emplace(lease, state).second) ++missing_;
}

void ReportTable::dying(LeaseNumber lease) {
  const auto at = leases_.find(lease);
  if (at != leases_.end()) at->second.dying = true;
}

void ReportTable::revive(LeaseNumber lease) {
  const auto at = leases_.find(lease);
  if (at != leases_.end()) at->second.dying = false;
}

void ReportTable::gone(LeaseNumber lease) {
  const auto at = leases_.find(lease);
  if (at == leases_.end()) return;
  if (at->second.known != epoch_) --missing_;
  leases_.erase(at);
}

ReportTable::Page ReportTable::report(LeaseNumber lease, std::uint32_t page, bool last) {
  const auto at = leases_.find(lease);
  if (at == leases_.end() || at->second.dying) return {};
  State& state = at->second;
  if (state.known == epoch_ || page < state.next_page) return {.acknowledge = true};
  if (page > state.next_page) return {};
  ++state.next_page;
  if (last) {
    state.known = epoch_;
    --missing_;
  }
  return {.accept = true, .acknowledge = true};
}

Epoch ReportTable::known(LeaseNumber lease) const {
  const auto at = leases_.find(lease);
  return at == leases_.end() ? Epoch::none : at->second.known;
}

bool ReportTable::live(LeaseNumber lease) const {
  const auto at = leases_.find(lease);
  return at != leases_.end() && !at->second.dying;
}

std::vector<LeaseNumber> ReportTable::leases() const {
  std::vector<LeaseNumber> all;
  for (const auto& [lease, state] : leases_) all.push_back(lease);
  return all;
}

std::vector<LeaseNumber> ReportTable::due(TimePoint now) const {
  std::vector<LeaseNumber> late;
  for (const auto& [lease, state] : leases_) {
    if (!state.dying && state.known != epoch_ && now >= state.due) late.push_back(lease);
  }
  return late;
}

void ReportTable::extend_all(TimePoint now) {
  for (auto& [lease, state] : leases_) state.due = std::max(state.due, now + timeout_);
}

void ReportTable::check_invariants() const {
  std::size_t missing = 0;
  for (const auto& [lease, state] : leases_) {
    CHECK(state.known <= epoch_);
    if (state.known != epoch_ || epoch_ == Epoch::none) ++missing;
  }
  CHECK(missing == missing_);
}

}  // namespace plumeria::lockd
