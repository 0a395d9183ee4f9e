// The layout says which lock server has which locks (docs/design/lock-servers.md, "Several lock
// servers"). It is a value that the coordinator computes and that clerks and members follow.
//
// Locks hash into lock groups, and each group has one server at a time. `since` is the epoch in
// which the server got the group. A message of an earlier epoch says nothing about its locks.
//
// Invariant   There is at least one server. The first is the coordinator, which manages the leases
//             and always has group 0.
#pragma once

#include <bitset>
#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "schema/lock/name.h"
#include "schema/lock/open_locks.h"
#include "schema/lock/view.h"

namespace plumeria::lock {

constexpr std::size_t group_count = 256;
constexpr std::size_t lock_servers_max = 64;
constexpr std::size_t server_address_max = 255;  // bytes
using GroupSet = std::bitset<group_count>;

// The lock group of `name`. It is never 0, which is reserved for all file locks, so that one table
// sees every deadlock among them. Whoever grants an inode's lock must know its users.
inline std::size_t group_of(LockName name) {
  if (is_listener_lock(name) || is_use_lock(name)) name = inode_lock_of(name);
  const std::uint64_t mixed =
      (name.number * 8 + static_cast<std::uint64_t>(name.lock_class)) * 0x9e3779b97f4a7c15;
  return 1 + ((mixed >> 32) * (group_count - 1) >> 32);
}

// Identifies one lock server, and says where it is.
struct ServerPlace {
  std::uint64_t instance = 0;  // random number of its process; 0: the coordinator
  std::string address;         // where clerks reach it; empty: the address at which they joined
  void fields(auto& wire) {
    wire(instance, address);
    wire.require(address.size() <= server_address_max);
  }
  friend bool operator==(const ServerPlace&, const ServerPlace&) = default;
};

struct Layout {
  struct Group {
    std::uint8_t server = 0;  // index into `servers`
    Epoch since{};
    friend bool operator==(const Group&, const Group&) = default;
  };
  std::vector<ServerPlace> servers = std::vector<ServerPlace>(1);
  std::vector<Group> groups = std::vector<Group>(group_count);

  const Group& of(LockName name) const { return groups[group_of(name)]; }
  // The index of the server with this instance number, or servers.size() if there is none.
  std::size_t find(std::uint64_t instance) const;
  // The groups of `server`: all of them, or only those that it got after `epoch`.
  GroupSet of_server(std::size_t server) const;
  GroupSet gained_after(std::size_t server, Epoch epoch) const;

  // From `epoch` on, the servers are the coordinator, `others` and `newcomers`. Groups are spread
  // evenly, and as few as possible move. Newcomers get none until all clerks have connected to
  // them.
  void change(Epoch epoch, const std::vector<ServerPlace>& others,
              const std::vector<ServerPlace>& newcomers = {});

  void fields(auto& wire) {
    wire(servers);
    wire.require(!servers.empty() && servers.size() <= lock_servers_max);
    for (Group& group : groups) {
      wire(group.server, group.since);
      wire.require(group.server < servers.size());
    }
  }
  friend bool operator==(const Layout&, const Layout&) = default;
};

// A layout in which the coordinator has every group since `epoch`.
Layout layout_of_one(Epoch epoch);

}  // namespace plumeria::lock
