// The file system's part of a revoke. An inode's lock, byte ranges of it, and any other lock are
// all handed over in the same two steps:
//
//   settle()   makes durable what the next holder may see, or makes it ready to travel. It waits,
//              and is repeated until it succeeds.
//   release()  sends what travels, and drops what is cached. It cannot wait, and it needs the value
//              that only a successful settle() returns.
//
// The two snapshot locks cover everything (docs/design/snapshots.md, "Snapshots").
//
// Threads    The executor's.
// Errors     None reach the caller. After a lost lease nothing is released.
#pragma once

#include "file_system/fs/data/file/data_holds.h"
#include "file_system/fs/data/sharing/block_images.h"
#include "file_system/fs/data/sharing/transfers.h"

namespace plumeria::fs {

struct HandOverUses {
  World world_;
  wal::Log& log_;
  cache::BlockCache& cache_;
  clerk::Clerk& clerk_;
  Upcalls& upcalls_;
  Lease& lease_;
  TaskScope& tasks_;
  DirtyBudget& budget_;
  FileTable& files_;
  Inodes& inodes_;
  DataHolds& holds_;
  DataCache& data_cache_;
  LoggedData& logged_data_;
  Allocator& allocator_;
  HeldInodes& held_;
  RangedFiles& ranged_files_;
  ChangeGate& change_gate_;
  WriteBack& write_back_;
  Transfers& transfers_;
  RelatedLocks& related_locks_;
  BlockImages& images_;
};

class HandOver : private HandOverUses {
 public:
  // From now on it answers the clerk's revokes of ranges.
  explicit HandOver(HandOverUses uses);

  Task<void> prepare_release(LockName name, Mode keep);  // See FileSystem::prepare_release().

 private:
  struct Lock {
    LockName name;
    Mode keep;
  };
  struct InodeLock : Lock {};
  using Ranges = RangedFiles::Leaving;
  struct WrittenBack {};

  template <class Leaving>
  Task<void> hand_over(Leaving leaving);

  Task<Result<Transfers::Settled>> settle(InodeLock lock);
  Task<Result<WrittenBack>> settle(Lock lock);
  Task<Result<RangedFiles::Settled>> settle(Ranges& ranges) { return ranged_files_.settle(ranges); }
  void release(InodeLock lock, Transfers::Settled settled);
  void release(Lock lock, WrittenBack);
  void release(Ranges&, RangedFiles::Settled settled) { ranged_files_.release(settled); }
  // Reports an error of settle(), unless Refusals has, and returns the pause before the next one.
  static Duration back_off(const Lock& lock, const Error& why);
  static Duration back_off(const Ranges&, const Error&) { return Refusals::retry_pause; }

  void release_data(InodeNumber inode, Mode keep);
  bool is_written_program(InodeNumber inode) const;
  bool has_logged_data(InodeNumber inode) const;
  Task<Status> prepare_for_snapshot();
};

}  // namespace plumeria::fs
