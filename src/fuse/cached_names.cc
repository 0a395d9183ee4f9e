#include "fuse/cached_names.h"

#include <algorithm>
#include <utility>

namespace plumeria::fuse {

// A name is looked up before it is made.
static bool is_last_in(std::string_view list, std::string_view name) {
  if (list.empty()) return false;
  list.remove_suffix(1);
  return list.substr(list.rfind('\0') + 1) == name;
}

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
  return true;
}

void CachedNames::add(fs::InodeNumber directory, std::string_view name) {
  if (!cached_.contains(directory)) {
    cached_.insert(directory);
    if (keeps_lists_) lists_.try_emplace(directory);
  }
  const auto list = lists_.find(directory);
  if (list == lists_.end() || is_last_in(list->second, name)) return;
  list->second.append(name).push_back('\0');
  listed_bytes_ += name.size() + 1;
  const std::size_t in_all = listed_bytes_ + lists_.size() * sizeof *list;
  if (list->second.size() > list_max || in_all > lists_max) take_list(directory);
}

std::optional<std::string> CachedNames::take_list(fs::InodeNumber directory) {
  auto list = lists_.extract(directory);
  if (!list) return {};
  listed_bytes_ -= list.mapped().size();
  return std::move(list.mapped());
}

std::optional<std::string> CachedNames::take(fs::InodeNumber directory) {
  std::optional<std::string> names = take_list(directory);
  if (names) cached_.erase(directory);
  return names;
}

void CachedNames::forgotten(fs::InodeNumber directory) {
  cached_.erase(directory);
  take_list(directory);
}

void CachedNames::moved(fs::InodeNumber from, fs::InodeNumber to, std::string_view new_name) {
  if (cached_.contains(from)) add(to, new_name);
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
  auto lists = std::exchange(lists_, {});
  listed_bytes_ = 0;
  for (const fs::InodeNumber directory : being_listed) {
    if (before.contains(directory)) cached_.insert(directory);
    if (auto list = lists.extract(directory)) {
      listed_bytes_ += list.mapped().size();
      lists_.insert(std::move(list));
    }
  }
}

}  // namespace plumeria::fuse
