// What the mounts of a simulated cluster stand on: the store, and the processes that coordinate it.
// All that differs between kinds of store is behind this interface.
//
// Ownership  A backend borrows the simulation and the network, and owns its processes. It outlives
//            its links.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "lock_service/lockd/server.h"
#include "runtime/net/transport.h"
#include "schema/lock/store_history.h"
#include "sim/world/disk.h"
#include "sim/world/world.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::sim {

// The parts of a mount's process that lie below the mount.
class StoreLink {
 public:
  virtual ~StoreLink() = default;

  // Runs in the process. The calls below require that it has succeeded.
  virtual Task<Status> open() { return Task<Status>::ready(); }
  virtual disk::VirtualDisk& disk() = 0;
  virtual net::Transport& transport() = 0;
  virtual net::PeerId coordinator() const = 0;
  virtual lock::SeenPosition* seen_position() { return nullptr; }
  // Called from outside the process once its mount has stopped. May run the simulation.
  virtual Status close() { return {}; }
};

// A store in another simulation, where it can be examined while the original stands still.
class StoreCopy {
 public:
  virtual ~StoreCopy() = default;
  virtual disk::VirtualDisk& disk() = 0;
};

using Marks = std::map<std::string, std::uint64_t>;

class Backend {
 public:
  virtual ~Backend() = default;

  virtual Node& mount_node(std::size_t mount) = 0;
  // For the mount's next process. Starts the mount's node if it is down.
  virtual std::unique_ptr<StoreLink> link(std::size_t mount) = 0;

  // Starts the processes that nobody waits for.
  virtual void start() {}
  // Whether the processes that mounts rely on are up, and not paused.
  virtual bool is_up() const = 0;
  virtual void restart_what_is_down() = 0;
  // Called when all mounts have stopped. Returns an error if something is left that should not be.
  virtual Status finish() { return {}; }

  // Nothing if no process coordinates now.
  virtual std::optional<lockd::LockServerStatus> coordinator_status() const = 0;
  // Whether the lease is known to be gone, so that none of its changes can still take effect.
  virtual bool has_recovered(LeaseNumber lease) = 0;

  // The store as the inspector's node sees it.
  virtual disk::VirtualDisk& inspection() = 0;
  // What a power cut of all machines at this moment would leave, opened on a node of another
  // simulation. Destroying the copy may crash that node.
  virtual std::unique_ptr<StoreCopy> copy_after_power_cut(Node& elsewhere) const = 0;
  // Calls `callback` after each change of a segment, in the middle of whatever goes on.
  virtual void on_change(std::function<void(Place)> callback) = 0;
  // Adds how often the rare events of the store and its coordinator have happened.
  virtual void add_marks(Marks& marks) = 0;
};

}  // namespace plumeria::sim
