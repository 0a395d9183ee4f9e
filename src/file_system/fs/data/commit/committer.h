// To commit a file is to write its dirty data, and then log its size, times and places as one
// record. The file is clean afterwards, but the record may need a sync of the log to be durable.
// (An fsync may leave st_blocks to the next commit: see File::space_estimated().)
// The reason for a commit decides how it gets the inode's lock, and who hears of a refusal.
//
// Threads    The executor's.
// Errors     Changes that the disk refuses stay dirty (fs/data/blocks/refusals.h). That is an error
//            only where an application waits: for `fsync`, `order` and `sync`.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "file_system/fs/data/commit/change_gate.h"
#include "file_system/fs/data/ranges/ranged_files.h"

namespace plumeria::fs {

enum class Reason : std::uint8_t {
  // For these the caller holds the inode exclusively.
  fsync,    // or a synchronous write
  order,    // No later record may survive a crash without all data of the file, even overwrites.
  edit,     // The inode is about to change. If a delta is refused, it becomes this mount's changes.
  release,  // The lock is being revoked.
  // For these the caller has no pin of the inode, and the commit takes the lock itself. `age` is
  // the flusher's write-back, and `overdue` follows if that has found the lock in use.
  age,       // It does not wait for the lock: Errc::busy if that is in use.
  overdue,   // It queues for the lock, unless a revoke has begun, which commits the file itself.
  recall,    // A delta must stop travelling. It fetches the lock, and commits what that brings.
  sync,      // The whole mount is being synced. It waits for the lock.
  snapshot,  // As `sync`, but it waits out a revoke that has begun, and then looks again.
};

struct CommitterUses {
  disk::VirtualDisk& disk_;
  wal::Log& log_;
  clerk::Clerk& clerk_;
  DirtyBudget& budget_;
  FileTable& files_;
  Refusals& refusals_;
  DataWriter& writer_;
  RangedFiles& ranged_files_;
  ChangeGate& change_gate_;
};

class Committer : private CommitterUses {
 public:
  explicit Committer(CommitterUses uses) : CommitterUses(uses) {}

  // Commits the file's uncommitted changes. Success does not mean that the file is clean, unless
  // `reason` is one for which a refusal is an error.
  Task<Status> commit(InodeNumber inode, Reason reason);

  // The part of Reason::order that a clean file needs too, and that needs no lock.
  void order_overwrites(InodeNumber inode);
  // To be called for each exclusively pinned inode before a wait for another inode's lock: see
  // "Deadlocks" in fs/data/commit/write_order.h.
  Task<void> commit_before_waiting(InodeNumber pinned);
  // Pins these different inodes exclusively, in the order of their numbers and by that rule.
  Task<Result<std::vector<Pin>>> pin_all(std::vector<InodeNumber> inodes);

  // Commits the file if it has a delta, which a new version of the block would make void. Requires:
  // the inode is held exclusively, and no allocation group is pinned.
  Task<Result<EditableInode>> make_editable(const BlockRef& block);
  // Like make_editable(), for an inode that is about to get the quota tag `to`. If the file enters
  // a tree with a quota, this also frees the space that the file has preallocated beyond its end.
  // A quota counts sizes, and would miss that space.
  Task<Result<EditableInode>> make_movable(const BlockRef& block, format::QuotaTag to);

 private:
  Waiter waiter_of(InodeNumber inode, Reason reason) const;
  bool syncs_through_log(InodeNumber inode) const;
  Task<Result<std::optional<Pin>>> take_lock(InodeNumber inode, Reason reason);
  Task<Status> handle_failure(InodeNumber inode, Reason reason, Error why);
  Task<Result<EditableInode>> end_delta(BlockRef block);
  Task<Result<EditableInode>> give_up_preallocation(BlockRef block);
};

}  // namespace plumeria::fs
