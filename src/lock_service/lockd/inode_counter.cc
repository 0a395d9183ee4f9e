#include "lock_service/lockd/inode_counter.h"

#include <algorithm>
#include <utility>

namespace plumeria::lockd {
namespace {

// A count stays valid for this many times as long as it took, so that no mount can keep the disk
// busy by asking. The upper limit is for a count that has waited for a store that was away.
constexpr int inode_count_validity = 20;
constexpr Duration inode_count_validity_max = 60s;

}  // namespace

void InodeCounter::ask(LeaseNumber lease, const lock::CountInodes& question) {
  if (options_.read_inode_counts == nullptr) return;
  if (world_.clock.now() < valid_until_) return answer(lease, question);
  unanswered_[lease] = question;
  if (!std::exchange(is_counting_, true)) term_.spawn(count());
}

Task<void> InodeCounter::count() {
  const TimePoint begun = world_.clock.now();
  Task<Result<InodeCounts>> reading = options_.read_inode_counts(disk_);
  Result<InodeCounts> counts = co_await reading;
  if (term_.is_over()) co_return;
  counts_.reset();
  total_ = 0;
  if (counts) {
    for (const auto& [number, used] : *counts) total_ += used;
    counts_ = *std::move(counts);
  }
  const TimePoint now = world_.clock.now();
  const Duration validity = inode_count_validity * (now - begun);
  valid_until_ = now + std::min(validity, inode_count_validity_max);
  is_counting_ = false;
  for (const auto& [lease, question] : unanswered_) answer(lease, question);
  unanswered_.clear();
}

void InodeCounter::answer(LeaseNumber lease, const lock::CountInodes& question) {
  const net::PeerId peer = groups_.peer_of(lease);
  if (!counts_ || peer == net::PeerId::none) return;
  std::uint64_t used = total_;
  for (const std::uint64_t number : question.left_out) {
    const auto found = counts_->find(number);
    if (found != counts_->end()) used -= std::min(used, found->second);
  }
  groups_.send_to_peer(peer, lease, lock::InodesCounted{question.serial, used});
}

}  // namespace plumeria::lockd
