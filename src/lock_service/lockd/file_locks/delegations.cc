#include "lock_service/lockd/file_locks/delegations.h"

#include "runtime/base/check.h"

namespace plumeria::lockd {
namespace {

// A recall costs a round trip. So a file that has been shared is delegated again only after this
// time, and not for a mere lock and unlock.
constexpr Duration unshared_min = 1s;
constexpr std::uint64_t calls_in_a_row_min = 3;
constexpr std::size_t histories_max = 50'000;  // Forgetting one costs at most one recall.
constexpr Duration delegation_recall_interval = 500ms;

}  // namespace

LeaseNumber Delegations::holder(std::uint64_t inode) const {
  const auto found = by_inode_.find(inode);
  return found == by_inode_.end() ? LeaseNumber::none : found->second.lease;
}

std::size_t Delegations::count_of(LeaseNumber lease) const {
  const auto count = counts_.find(lease);
  return count == counts_.end() ? 0 : count->second;
}

Delegations::History& Delegations::history_of(std::uint64_t inode) {
  if (histories_.size() >= histories_max) histories_.clear();
  return histories_[inode];
}

void Delegations::note_call(TimePoint now, LeaseNumber from, std::uint64_t inode) {
  History& history = history_of(inode);
  if (history.last_caller != from) history = {.last_caller = from, .shared_at = history.called_at};
  ++history.calls_in_a_row;
  history.called_at = now;
}

bool Delegations::may_grant(TimePoint now, LeaseNumber to, std::uint64_t inode) const {
  const auto found = histories_.find(inode);
  if (found == histories_.end() || by_inode_.contains(inode)) return false;
  if (count_of(to) >= of_lease_max) return false;
  const History& history = found->second;
  if (history.last_caller != to) return false;
  return history.shared_at == TimePoint::min() ||
         (now >= history.shared_at + unshared_min && history.calls_in_a_row >= calls_in_a_row_min);
}

void Delegations::grant(LeaseNumber to, const lock::DelegationRequest& request) {
  CHECK(by_inode_.emplace(request.inode, Delegation{to, request.call}).second);
  ++counts_[to];
}

bool Delegations::accept(TimePoint now, LeaseNumber from, const lock::DelegationReturn& page) {
  const auto found = by_inode_.find(page.inode);
  if (found == by_inode_.end()) return false;
  Delegation& delegation = found->second;
  if (delegation.lease != from || delegation.number != page.delegation) return false;
  delegation.returned += page.locks.size();
  if (delegation.returned < page.total) return true;
  by_inode_.erase(found);
  --counts_[from];
  if (recalled_at_.erase(page.inode) > 0) {
    History& history = history_of(page.inode);
    history.called_at = history.shared_at = now;
  }
  return true;
}

std::vector<std::uint64_t> Delegations::gone(LeaseNumber lease) {
  std::vector<std::uint64_t> files;
  if (counts_.erase(lease) == 0) return files;
  for (const auto& [inode, delegation] : by_inode_) {
    if (delegation.lease == lease) files.push_back(inode);
  }
  for (const std::uint64_t inode : files) {
    recalled_at_.erase(inode);
    by_inode_.erase(inode);
  }
  return files;
}

void Delegations::recall(TimePoint now, std::uint64_t inode, Recalls& out) {
  if (by_inode_.contains(inode) && recalled_at_.emplace(inode, now).second) {
    out.push_back({holder(inode), inode});
  }
}

void Delegations::tick(TimePoint now, Recalls& out) {
  if (now < repeat_at_) return;
  repeat_at_ = now + delegation_recall_interval;
  for (const auto& [inode, at] : recalled_at_) out.push_back({holder(inode), inode, now - at});
}

void Delegations::was_stopped(TimePoint now) {
  for (auto& [inode, at] : recalled_at_) at = now;
}

}  // namespace plumeria::lockd
