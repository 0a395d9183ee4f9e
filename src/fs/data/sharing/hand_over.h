// The file system's part of a revoke: writes back what a lock covers before the lock is released or
// downgraded. For the two snapshot locks that means everything (docs/protocol.md, "Snapshots").
//
// Threads    The executor's.
// Errors     None reach the caller. A failed write-back is retried until the lease is lost.
#pragma once

#include "fs/alloc/allocator.h"
#include "fs/core.h"
#include "fs/data/commit/change_gate.h"
#include "fs/data/commit/write_back.h"
#include "fs/data/file/data_holds.h"
#include "fs/data/file/logged_data.h"
#include "fs/data/sharing/transfers.h"
#include "fs/orphans/held_inodes.h"

namespace plumeria::fs {

class Revokes {
 public:
  Revokes(Core& core, TaskScope& tasks, Allocator& allocator, HeldInodes& held,
          LoggedData& logged_data, DataHolds& holds, WriteBack& write_back, ChangeGate& change_gate,
          Transfers& transfers)
      : core_(core),
        tasks_(tasks),
        allocator_(allocator),
        held_(held),
        logged_data_(logged_data),
        holds_(holds),
        write_back_(write_back),
        change_gate_(change_gate),
        transfers_(transfers) {}

  Task<void> prepare_release(LockName name, Mode keep);  // See FileSystem::prepare_release().

 private:
  Task<Status> write_back_inode(InodeNumber inode, Mode keep);
  Task<Status> commit_for_release(InodeNumber inode);
  Task<Status> retire_logged_data(InodeNumber inode);
  Task<Status> prepare_for_snapshot();
  Task<Status> commit_files();
  Task<Status> commit_dirty(InodeNumber inode);

  Core& core_;
  TaskScope& tasks_;
  Allocator& allocator_;
  HeldInodes& held_;
  LoggedData& logged_data_;
  DataHolds& holds_;
  WriteBack& write_back_;
  ChangeGate& change_gate_;
  Transfers& transfers_;
};

}  // namespace plumeria::fs
