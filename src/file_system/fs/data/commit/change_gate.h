// Admits changes. Before an operation pins an inode for a change, it waits here for space in the
// cache and in the log, and for the freeze lock, which keeps changes out while a snapshot is made.
//
// Invariant  Nothing has been pinned or changed while a caller waits here, so a call that fails
//            with Errc::lost can be retried under the next lease.
// Threads    The executor's.
#pragma once

#include "file_system/fs/data/file/file_table.h"
#include "runtime/base/coro/alarm.h"

namespace plumeria::fs {

struct ChangeGateUses {
  World world_;
  wal::Log& log_;
  cache::BlockCache& cache_;
  clerk::Clerk& clerk_;
  Lease& lease_;
  TaskScope& tasks_;
  DirtyBudget& budget_;
  const FileTable& files_;
  bool syncs_names_, syncs_attributes_;
};

class ChangeGate : private ChangeGateUses {
 public:
  // A log reservation for one operation, and a shared pin of the freeze lock.
  struct Change : wal::Reservation {
    Pin freeze_pin;
  };

  explicit ChangeGate(ChangeGateUses uses) : ChangeGateUses(uses) {}

  // The first step of every operation that changes directories or attributes.
  Task<Result<Change>> begin_change();
  // The last step of every operation that has changed a directory. With `syncs_names_` it makes the
  // change durable. The caller keeps its pins meanwhile, so that no revoke overtakes its reply.
  Task<Status> end_change_of_names() { return syncs_names_ ? sync_log() : Task<Status>::ready(); }
  Task<Status> sync_log();
  // The same for a change of attributes.
  bool syncs_attributes() const { return syncs_attributes_; }
  Task<Status> end_change_of_attributes() {
    return syncs_attributes_ ? sync_log() : Task<Status>::ready();
  }
  // Waits until the dirty data are within the limit; with Access::under_revoke it does not wait.
  // Errc::again if a revoke of `inode` begins. Also fails as FileTable::check_refused_bytes().
  Task<Status> wait_while_too_dirty(InodeNumber inode, Access access);
  // Waits while changed blocks take up the whole cache.
  Task<void> wait_for_cache();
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
    budget_.wake_throttled();
  }
  // Waits for the next locks_changed(). It may also wake without one.
  auto next_lock_change() { return locks_changed_.next(); }

  // The background task that keeps the log and the cache from filling up.
  Task<void> trimmer();
  void wake_trimmer() { wake_trimmer_.notify_all(); }

 private:
  std::optional<Pin> try_freeze_lock();
  void look_again_soon() { look_again_.set(world_.clock.now() + freeze_look_interval); }
  Task<Result<Pin>> wait_for_freeze_lock(InodeNumber inode);

  Event locks_changed_{world_.executor}, wake_trimmer_{world_.executor};
  bool fetching_freeze_lock_ = false;
  static constexpr Duration freeze_look_interval = 100ms;
  Alarm look_again_{world_.executor, [this] { locks_changed_.notify_all(); }};
};

}  // namespace plumeria::fs
