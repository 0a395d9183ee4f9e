// What a process has of a store once it takes part in it: a Link as a mount or a program, and a
// Seat as a candidate for coordinator. access::Store makes the real ones. This is the only header
// of `access` that knows no operating system, and all that the daemons' logic sees of a store.
//
// Ownership  Both are destroyed only when the executor runs no more.
// Threads    Every call comes from the executor.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "lock_service/lockd/versions/upgrade_report.h"
#include "programs/admin/status.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "runtime/net/transport.h"
#include "schema/format/superblock.h"
#include "schema/lock/store_history.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::access {

class Link {
 public:
  struct Traits {
    bool is_shared = false;    // The lock server is another process, and has other clients.
    bool is_on_pool = false;   // The disk is reached without the coordinator.
    bool holds_store = false;  // This process alone can change the store.
  };

  virtual ~Link() = default;
  virtual Traits traits() const = 0;

  virtual disk::VirtualDisk& disk() = 0;
  virtual net::Transport& transport() = 0;
  virtual net::PeerId lock_server() = 0;
  // The disk whose snapshots the mount shows in .snapshots; null if the mount is a snapshot itself.
  virtual disk::VirtualDisk* disk_with_snapshots() { return &disk(); }
  // The store position seen so far, if another process serves the disk; otherwise null.
  virtual lock::SeenPosition* seen_position() { return nullptr; }
  // `handler` is called, perhaps repeatedly, if the store is removed while it is in use.
  virtual void on_store_gone(std::function<void(const Error&)> /*handler*/) {}
  // Fills in those fields of a report that the link knows. The report's `outage` is set already.
  virtual void report_to(admin::StatusReport&) {}

  // Announces that the file system is unmounted and that stop() will follow.
  virtual void ending() {}
  // Requires: the clerk has left.
  virtual Task<Status> stop() { return Task<Status>::ready(); }

  // ---- If it is shared ----

  // False while the process that grants the lease is known to be out of reach.
  virtual bool is_connected() const { return true; }
  // Why this process and its server do not accept each other, such as an expired certificate.
  virtual std::string refusal() const { return ""; }
  // Empty while there is no coordinator.
  virtual std::string coordinator_address() const { return ""; }
  // A further transport to the lock servers, for an admin::Client.
  virtual net::Transport* admin_transport() { return nullptr; }
  // The daemons of Ceph that unanswered requests wait for, if that is known. Never blocks.
  virtual std::string awaited_daemons() { return ""; }
  // The processes that the link has started. Others may depend on them, so they get no signals.
  virtual std::vector<int> helpers() const { return {}; }

  // ---- If it holds the store ----

  // Lets other processes read the store's snapshots over `transport`, until stop().
  virtual void share_snapshots(net::Transport&) {}
  // Deletes a snapshot. This works even if the store is so full that the mount cannot write.
  virtual Task<Status> delete_snapshot(std::string) { co_return fail(Errc::not_supported); }
  // The lease of its lock server, which may write whatever becomes of the mount's.
  virtual lock::LeaseNumber server_lease() { return {}; }
  // As lockd::LockServer::upgrade().
  virtual Task<Result<lockd::UpgradeReport>> upgrade(ReleaseNumber) {
    co_return fail(Errc::not_supported);
  }
};

class Seat {
 public:
  virtual ~Seat() = default;

  virtual disk::VirtualDisk& disk() = 0;
  virtual const format::Superblock& superblock() const = 0;
  // The transport listens at the address.
  virtual net::Transport& transport() = 0;
  virtual std::string address() const = 0;
  // Whether this machine has lost that address, although the user had not named it.
  virtual bool has_moved() = 0;
  // Errc::access if this process may not write to the store, or may not fence a dead mount.
  virtual Task<Status> check_rights() { return Task<Status>::ready(); }
  // See disk::ObjectDisk::restore_blocklist().
  virtual Task<Result<std::vector<std::string>>> restore_blocklist() = 0;
  virtual Task<Status> close() = 0;
};

}  // namespace plumeria::access
