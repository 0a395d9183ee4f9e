#include "schema/lock/layout.h"

#include <algorithm>
#include <numeric>

#include "runtime/base/check.h"

namespace plumeria::lock {

std::size_t Layout::find(std::uint64_t instance) const {
  const auto at = std::find_if(servers.begin(), servers.end(),
                               [instance](const auto& one) { return one.instance == instance; });
  return static_cast<std::size_t>(at - servers.begin());
}

GroupSet Layout::of_server(std::size_t server) const { return gained_after(server, Epoch::none); }

GroupSet Layout::gained_after(std::size_t server, Epoch epoch) const {
  GroupSet found;
  for (std::size_t group = 0; group < group_count; ++group) {
    found[group] = groups[group].server == server && groups[group].since > epoch;
  }
  return found;
}

void Layout::change(Epoch epoch, const std::vector<ServerPlace>& others,
                    const std::vector<ServerPlace>& newcomers) {
  CHECK(others.size() + newcomers.size() < lock_servers_max);
  std::vector<ServerPlace> next(1);
  next.insert(next.end(), others.begin(), others.end());
  const std::size_t sharing = next.size();
  next.insert(next.end(), newcomers.begin(), newcomers.end());

  // Each group's server as an index into `next`, or `sharing` if the group needs a new server.
  std::vector<std::size_t> owners(group_count), owned(sharing + 1);
  for (std::size_t group = 0; group < group_count; ++group) {
    const std::uint64_t instance = servers[groups[group].server].instance;
    std::size_t& owner = owners[group];
    while (owner < sharing && next[owner].instance != instance) ++owner;
    ++owned[owner];
  }
  // Each server gets an equal share. The remainder goes to those that have the most groups already.
  std::vector<std::size_t> by_size(sharing), quota(next.size());
  std::iota(by_size.begin(), by_size.end(), std::size_t{0});
  std::stable_sort(by_size.begin(), by_size.end(),
                   [&owned](std::size_t a, std::size_t b) { return owned[a] > owned[b]; });
  for (std::size_t i = 0; i < sharing; ++i) {
    quota[by_size[i]] = group_count / sharing + (i < group_count % sharing ? 1 : 0);
  }
  std::vector<std::size_t> homeless;
  for (std::size_t group = 0; group < group_count; ++group) {
    const std::size_t owner = owners[group];
    if (owner == sharing || quota[owner] == 0) {
      homeless.push_back(group);
      continue;
    }
    --quota[owner];
    groups[group].server = static_cast<std::uint8_t>(owner);
  }
  std::size_t server = 0;
  for (const std::size_t group : homeless) {
    while (quota[server] == 0) ++server;
    --quota[server];
    groups[group] = {static_cast<std::uint8_t>(server), epoch};
  }
  servers = std::move(next);
}

Layout layout_of_one(Epoch epoch) {
  Layout layout;
  for (Layout::Group& group : layout.groups) group.since = epoch;
  return layout;
}

}  // namespace plumeria::lock
