// Admits changes. Before an operation pins an inode for a change, it waits here for space in the
// cache and in the log, and for the freeze lock, which keeps changes out while a snapshot is made.
//
// Invariant  Nothing has been pinned or changed while a caller waits here, so a call that fails
//            with Errc::lost can be retried under the next lease.
// Threads    The executor's.
#pragma once

#include "fs/core.h"
#include "fs/data/commit/write_back.h"

namespace plumeria::fs {

class ChangeGate {
 public:
  // A log reservation for one operation, and a shared pin of the freeze lock.
  struct Change : wal::Reservation {
    Pin freeze_pin;
  };

  ChangeGate(Core& core, TaskScope& tasks, WriteBack& write_back, bool syncs_names)
      : core_(core), tasks_(tasks), write_back_(write_back), syncs_names_(syncs_names) {}

  // The first step of every operation that changes directories or attributes.
  Task<Result<Change>> begin_change();
  // The last step of every operation that has changed a directory. With `syncs_names` it makes the
  // change durable. The caller keeps its pins meanwhile, so that no revoke overtakes its reply.
  Task<Status> end_change_of_names() { return syncs_names_ ? sync_log() : Task<Status>::ready(); }
  // Reserves operation_log_bytes in the log.
  Task<Result<wal::Reservation>> wait_for_log_space();
  // Pins the freeze lock for an operation that a revoke of `inode` may have to wait for.
  // Errc::again if that revoke begins first. With Access::under_revoke the pin is empty.
  Task<Result<Pin>> hold_freeze_lock(InodeNumber inode, Access access);
  // Acquires a lock in shared mode and drops the pin. The clerk keeps the lock until it is revoked.
  Task<void> fetch(LockName name);

  // Wakes everybody who waits for something that the start or the end of a revoke may change.
  void locks_changed() {
    locks_changed_.notify_all();
    write_back_.notify_clean();
  }
  auto next_lock_change() { return locks_changed_.next(); }

 private:
  Task<Status> sync_log();

  Core& core_;
  TaskScope& tasks_;
  WriteBack& write_back_;
  const bool syncs_names_;
  Event locks_changed_{core_.world.executor};
  bool fetching_freeze_lock_ = false;
};

}  // namespace plumeria::fs
