// Which lock server has which locks (docs/protocol.md, "Several lock servers"): a value that the
// lead makes and everybody follows.
//
// Locks hash into groups, and each group has one server at a time. `since` is the epoch that gave
// the group to it: a message of an earlier one says nothing about the group's locks.
//
// Invariant  There is at least one server; the first one is the coordinator, which minds the leases, and
//            always has group 0.
#pragma once

#include <bitset>
#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "lock/name.h"
#include "lock/view.h"

namespace plumeria::lock {

constexpr std::size_t group_count = 256;
constexpr std::size_t lock_servers_max = 64;
constexpr std::size_t server_address_max = 255;  // bytes
using GroupSet = std::bitset<group_count>;

// Never 0: that group has the file locks, so that one table sees all circles among them.
inline std::size_t group_of(LockName name) {
  const std::uint64_t mixed =
      (name.number * 8 + static_cast<std::uint64_t>(name.lock_class)) * 0x9e3779b97f4a7c15;
  return 1 + ((mixed >> 32) * (group_count - 1) >> 32);
}

struct ServerPlace {
  std::uint64_t instance = 0;  // of its process, by chance; 0: the coordinator
  std::string address;         // for clerks; empty: where they have joined
  friend bool operator==(const ServerPlace&, const ServerPlace&) = default;
};

struct Layout {
  struct Group {
    std::uint8_t server = 0;  // its place in `servers`
    Epoch since{};
    friend bool operator==(const Group&, const Group&) = default;
  };
  std::vector<ServerPlace> servers = std::vector<ServerPlace>(1);
  std::vector<Group> groups = std::vector<Group>(group_count);

  const Group& of(LockName name) const { return groups[group_of(name)]; }
  // The place of this process; nothing like it: servers.size().
  std::size_t find(std::uint64_t instance) const;
  // The groups of this server, and of these the ones that it has got after `epoch`.
  GroupSet of_server(std::size_t server) const;
  GroupSet gained_after(std::size_t server, Epoch epoch) const;

  // From `epoch` on the servers are the coordinator and these. Groups are spread evenly, and as few as
  // possible change hands. Newcomers have none yet: clerks get to know them first.
  void change(Epoch epoch, const std::vector<ServerPlace>& others,
              const std::vector<ServerPlace>& newcomers = {});

  friend bool operator==(const Layout&, const Layout&) = default;
};

// Every group with the coordinator, from `epoch` on.
Layout layout_of_one(Epoch epoch);

}  // namespace plumeria::lock
