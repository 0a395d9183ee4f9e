#include "fuse/cached_names.h"

#include <algorithm>
#include <utility>

namespace plumeria::fuse {

CachedNames::Uncached& CachedNames::remember(fs::InodeNumber directory) {
  if (uncached_.size() >= directories_max && !uncached_.contains(directory)) uncached_.clear();
  return uncached_[directory];
}

bool CachedNames::grant(TimePoint now, fs::InodeNumber directory, std::size_t names) {
  if (policy_ == NameCache::never || names == 0) return false;
  const auto found = uncached_.find(directory);
  if (found != uncached_.end() && found->second.left > 0) {
    std::uint32_t& left = found->second.left;
    left -= static_cast<std::uint32_t>(std::min<std::size_t>(left, names));
    found->second.last = now;
    return false;
  }
  cached_.insert(directory);
  return true;
}

void CachedNames::moved(fs::InodeNumber from, fs::InodeNumber to) {
  if (cached_.contains(from)) cached_.insert(to);
  // Who makes files aside and moves them to where others take them does so again.
  const auto target = uncached_.find(to);
  const std::uint32_t left = target == uncached_.end() ? 0 : target->second.left;
  if (left == 0) return;
  Uncached& source = remember(from);
  source.left = std::max(source.left, left);
}

bool CachedNames::lock_goes(TimePoint now, fs::InodeNumber directory) {
  const bool has_names = cached_.contains(directory);
  if (policy_ != NameCache::automatic) return has_names;
  // Once it goes on a mount that is alone, too: for the first change after looking.
  const bool is_first = !uncached_.contains(directory);
  Uncached& uncached = remember(directory);
  if (is_first) return has_names;
  if (has_names) uncached.of = now - uncached.last < soon ? 4 * uncached.of : 0;
  uncached.of = std::clamp(uncached.of, uncached_least, uncached_max);
  uncached.left = uncached.of;
  return has_names;
}

void CachedNames::epoch_raised(const std::vector<fs::InodeNumber>& being_listed) {
  const NumberSet<fs::InodeNumber> before = std::exchange(cached_, {});
  for (const fs::InodeNumber directory : being_listed) {
    if (before.contains(directory)) cached_.insert(directory);
  }
}

}  // namespace plumeria::fuse
