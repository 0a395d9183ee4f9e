// Where a mount gets its blocks and locks from: a store in this process (the embedded mount), a
// server at an address, a pool, or a snapshot.
//
// Ownership  As for a LockSource. A source also borrows the transport that it was made with.
// Threads    Every call comes from the runtime's executor.
#pragma once

#include <functional>
#include <memory>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>

#include "access/pool/candidate_starter.h"
#include "access/runtime.h"
#include "cli/admin/snapshot_place.h"
#include "cli/lock_source.h"
#include "disk/disk.h"
#include "lock/store_history.h"
#include "os/net/asio_transport.h"

namespace plumeria::cli {

// How to make a further connection to the coordinator.
struct CoordinatorAccess {
  std::string address;                         // empty while there is none
  std::shared_ptr<const os::TlsIdentity> tls;  // null: this machine's
};

class MountSource : public LockSource {
 public:
  // Announces that the file system is unmounted and that stop() will follow.
  virtual void ending() = 0;

  // Requires: start() has succeeded.
  virtual disk::VirtualDisk& disk() = 0;
  // The disk whose snapshots the mount shows in .snapshots; null if the mount is a snapshot itself.
  virtual disk::VirtualDisk* disk_with_snapshots() { return &disk(); }
  // The store position seen so far, if another process serves the disk; otherwise null.
  virtual lock::SeenPosition* seen_position() { return nullptr; }
  // False while the process that grants the lease is known to be out of reach.
  virtual bool is_connected() const { return true; }
  virtual bool is_on_pool() const { return false; }
  // The daemons of Ceph that unanswered requests wait for, if that is known. Never blocks.
  virtual std::string awaited_daemons() { return ""; }
  // `handler` is called, perhaps repeatedly, if the store is removed while it is in use.
  virtual void on_store_gone(std::function<void(const Error&)> /*handler*/) {}
  // Lets other processes read the store's snapshots over `transport`, until stop().
  virtual void share_snapshots(net::Transport&) {}
  // Deletes a snapshot. This works even if the store is so full that the mount cannot write.
  virtual Task<Status> delete_snapshot(std::string) { co_return fail(Errc::not_supported); }
  // Nothing if the lock server is in this process.
  virtual std::optional<CoordinatorAccess> coordinator_access() const { return std::nullopt; }
  // Adds the source's members to a status report.
  virtual void report_to(nlohmann::json& report) = 0;
};

// Opens the store (which may fail with Errc::in_use and the like), or prepares to connect.
// `transport` is the process's own, and is used only for a server. `starter` is only for a pool.
Result<std::unique_ptr<MountSource>> make_source(Runtime& runtime, os::AsioTransport& transport,
                                                 const Target& target, StarterOptions starter);

// Makes the source for a mounted snapshot. Changes to it, such as replayed logs, are kept in memory
// only. With an empty `name` it shows the present state of an unused store.
Result<std::unique_ptr<MountSource>> make_snapshot_source(Runtime& runtime,
                                                          const SnapshotPlace& place,
                                                          std::string name);

}  // namespace plumeria::cli
