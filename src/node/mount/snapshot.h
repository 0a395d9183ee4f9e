// Making snapshots of a store that is in use (docs/design/snapshots.md, "Snapshots"; the backup of
// Frangipani, section 8). The maker takes two locks exclusively. First the *preparation lock* has
// all mounts write back while work continues. Then the *freeze lock* stops all changes while the
// rest is written and the disk records its state. If a mount does not stop in time, the freeze is
// given up so that the other mounts can go on, and both steps are repeated after a pause.
//
// Ownership  The clerk and the disk are borrowed until the call returns.
// Threads    The executor's.
#pragma once

#include <functional>
#include <string>

#include "lock_service/clerk/clerk.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "runtime/base/world.h"
#include "runtime/net/transport.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::mount {

struct SnapshotMade {
  disk::SnapshotId id{};
  Duration prepared{};  // how long the mounts wrote back while work continued
  Duration paused{};    // how long changes had to wait at most
};

// Makes the clerk's own mount write back, as other mounts do when the preparation lock or the
// freeze lock is revoked from them. It needs this call because it may have held both locks since
// the last snapshot, and so sees no revoke. May be empty.
using WriteBack = std::function<Task<void>(lock::LockName)>;
// Works under the clerk's lease, which the disk has admitted. Errc::exist: the name is taken.
// Errc::invalid: the name is not allowed.
Task<Result<SnapshotMade>> make_snapshot(World world, clerk::Clerk& clerk, disk::VirtualDisk& disk,
                                         std::string name, WriteBack write_back);
// Errc::no_entry: there is no snapshot of that name. Errc::in_use: an unfinished restore needs it.
Task<Status> remove_snapshot(disk::VirtualDisk& disk, std::string name, lock::LeaseNumber lease);
// The same under the clerk's lease. On a pool it ends the silent leases, for which it would wait.
Task<Status> remove_snapshot(World world, clerk::Clerk& clerk, disk::VirtualDisk& disk,
                             std::string name);
// Errc::no_entry: there is no snapshot of that name.
Task<Result<disk::Snapshot>> find_snapshot(disk::VirtualDisk& disk, std::string name);

// A short-lived lease for a command that is not a mount, such as one that makes a snapshot. It
// caches nothing, so a revoke has nothing to write back.
class Visit final : clerk::RevokeHandler {
 public:
  // `server` is a peer of `transport`, which has no other clerk. `label` and `has_log` are as in
  // clerk::ClerkOptions.
  Visit(World world, disk::VirtualDisk& disk, net::Transport& transport, net::PeerId server,
        std::string label, bool has_log = true);

  // Gets the lease, and tries to reach the lock server for up to `timeout`.
  Task<Status> begin(Duration timeout);
  // Gives the lease up. Requires: begin() has succeeded.
  Task<Status> end();
  clerk::Clerk& clerk() { return clerk_; }

 private:
  void revoke_begins(lock::LockName, lock::Mode) override {}
  Task<void> prepare_release(lock::LockName, lock::Mode) override { co_return; }
  void revoke_ended(lock::LockName, lock::Mode) override {}
  bool may_take(lock::LockName) override { return true; }
  Task<void> suspended(TimePoint) override { co_return; }
  void resumed() override {}
  void lost(std::string_view) override {}

  disk::VirtualDisk& disk_;
  clerk::Clerk clerk_;
};

}  // namespace plumeria::mount
