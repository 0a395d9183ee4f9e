// Finds one object name in each placement group of a pool, for the reads of a probe.
//
// It works from the client's own copy of the OSD map, so a probe needs no monitor. librados does
// not tell the number of groups, only where a name belongs. Ceph numbers the groups from 0, and
// sends a name whose hash ends in the bits of N to a group below N only if there is no group N.
// One such name therefore proves that the list is complete.
//
// Threads    Any. Nothing here does I/O.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

namespace plumeria::stores {

struct Placement {
  std::uint32_t hash = 0;
  std::uint32_t group = 0;
};
// Returns nothing if the pool has been deleted. Its answers change when groups split or merge.
using Place = std::function<std::optional<Placement>(const std::string& name)>;

class GroupNames {
 public:
  // Tries names until each group has one. Returns nothing if the pool has been deleted.
  static std::optional<GroupNames> find(const Place& place);

  // In the order of the groups.
  const std::vector<std::string>& names() const { return names_; }
  // Whether names() still has exactly one name in each group.
  bool are_current(const Place& place) const;

 private:
  std::vector<std::string> names_;
  std::string beyond_;  // It would be in the next group, if there were another.
};

}  // namespace plumeria::stores
