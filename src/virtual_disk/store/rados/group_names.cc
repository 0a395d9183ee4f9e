#include "virtual_disk/store/rados/group_names.h"

#include <absl/strings/str_cat.h>

#include <bit>

namespace plumeria::stores {
namespace {

// Whether `hash` ends in the bits of `group`.
bool points_to(std::uint32_t hash, std::size_t group) {
  return hash % std::bit_ceil(group + 1) == group;
}

}  // namespace

std::optional<GroupNames> GroupNames::find(const Place& place) {
  // A search can fail only if the groups change meanwhile. The next one then starts afresh.
  constexpr std::size_t tries_per_group = 128;
  for (std::uint64_t candidate = 0;;) {
    GroupNames found;
    std::size_t named = 0;
    for (std::size_t tries = 0; tries < tries_per_group * (found.names_.size() + 1); ++tries) {
      const std::string name = absl::StrCat("probe.", candidate++);
      const std::optional<Placement> where = place(name);
      if (!where) return std::nullopt;
      if (where->group >= found.names_.size()) {
        found.names_.resize(where->group + 1);
        found.beyond_.clear();
      }
      if (found.names_[where->group].empty()) {
        found.names_[where->group] = name;
        ++named;
      }
      if (points_to(where->hash, found.names_.size())) found.beyond_ = name;
      if (named == found.names_.size() && !found.beyond_.empty()) return found;
    }
  }
}

bool GroupNames::are_current(const Place& place) const {
  if (names_.empty()) return false;
  for (std::size_t group = 0; group < names_.size(); ++group) {
    const std::optional<Placement> where = place(names_[group]);
    if (!where || where->group != group) return false;
  }
  const std::optional<Placement> where = place(beyond_);
  return where && where->group < names_.size();
}

}  // namespace plumeria::stores
