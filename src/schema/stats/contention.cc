#include "schema/stats/contention.h"

#include <algorithm>
#include <tuple>
#include <utility>

namespace plumeria::stats {

bool is_more_contended(const ContendedPath& a, const ContendedPath& b) {
  return std::tie(a.waited, a.conflicts, b.inode) > std::tie(b.waited, b.conflicts, a.inode);
}

Contention::Counts& Contention::entry(std::uint64_t inode) {
  if (present_.size() >= inodes_max && !present_.contains(inode)) {
    absl::erase_if(present_, [](const auto& one) {
      return one.second.conflicts <= 1 && one.second.waited < wait_of_a_conflict;
    });
    // Otherwise each further inode would search the whole table.
    if (present_.size() > inodes_max / 2) present_.clear();
  }
  return present_[inode];
}

void Contention::waited(std::uint64_t inode, Duration duration) {
  if (duration >= wait_of_a_conflict || present_.contains(inode) || previous_.contains(inode)) {
    entry(inode).waited += duration;
  }
}

void Contention::age(TimePoint now) {
  if (now < period_ends_) return;
  previous_ = std::exchange(present_, {});
  period_ends_ = now + period;
}

std::vector<ContendedPath> Contention::worst(std::size_t count) const {
  Table both = previous_;
  for (const auto& [inode, counts] : present_) {
    both[inode].conflicts += counts.conflicts;
    both[inode].waited += counts.waited;
  }
  std::vector<ContendedPath> all;
  all.reserve(both.size());
  for (const auto& [inode, counts] : both) {
    all.push_back({inode, "", counts.conflicts, counts.waited});
  }
  const auto end = all.begin() + static_cast<std::ptrdiff_t>(std::min(count, all.size()));
  std::partial_sort(all.begin(), end, all.end(), is_more_contended);
  all.erase(end, all.end());
  return all;
}

}  // namespace plumeria::stats
