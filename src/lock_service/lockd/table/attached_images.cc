#include "lock_service/lockd/table/attached_images.h"

#include <algorithm>
#include <utility>

#include "runtime/base/testing/fault.h"

namespace plumeria::lockd {

void AttachedImages::attach(lock::LeaseNumber from, const lock::Images& images) {
  all_[images.name] = {from, ++arrivals_, images.blocks};
  if (all_.size() <= locks_max) return;
  const auto is_older = [](const auto& a, const auto& b) {
    return a.second.arrival < b.second.arrival;
  };
  all_.erase(std::min_element(all_.begin(), all_.end(), is_older));
}

std::vector<lock::BlockImage> AttachedImages::detach(lock::LockName name) {
  const auto found = all_.find(name);
  if (found == all_.end()) return {};
  if (planted(Fault::images_outlast_grant)) return found->second.blocks;
  return std::move(all_.extract(found).mapped().blocks);
}

void AttachedImages::forget(lock::LeaseNumber sender) {
  absl::erase_if(all_, [sender](const auto& one) { return one.second.sender == sender; });
}

void AttachedImages::forget(const lock::GroupSet& groups) {
  absl::erase_if(all_, [&groups](const auto& one) { return groups[lock::group_of(one.first)]; });
}

}  // namespace plumeria::lockd
