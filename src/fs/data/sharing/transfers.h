// Dirty transfer: decides when the changes of a revoked file travel with its lock instead of being
// written back, and has deltas committed that have waited long enough (docs/protocol.md, "Dirty
// transfer").
//
// Invariant  A delta is sent only if its base is the version that the disk has, and all that this
//            mount has sent to the disk of the file, or has logged before its last write, is
//            durable.
// Threads    The executor's.
// Errors     As fs/data/commit/write_back.h.
#pragma once

#include <cstddef>
#include <set>

#include "clerk/locks/deltas.h"
#include "fs/core.h"
#include "fs/data/commit/write_back.h"
#include "fs/space/free_space.h"

namespace plumeria::fs {

class Transfers final : public clerk::DeltaHandler {
 public:
  // A mount that keeps this many copies makes no delta of a further file.
  static constexpr std::size_t copies_max = 64;

  // Unless `is_enabled`, this mount lacks the feature, and all its hand-overs are durable.
  Transfers(Core& core, TaskScope& tasks, WriteBack& write_back, const FreeSpace& free_space,
            Duration write_back_interval, bool is_enabled);
  ~Transfers();
  Transfers(const Transfers&) = delete;
  Transfers& operator=(const Transfers&) = delete;

  // The steps of a revoke, in this order. If may_skip_commit(), prepare() takes the place of the
  // commit. Both are repeated until may_release(), which is told what was done. send() follows
  // without a wait in between, if nothing of the lock is kept.
  bool may_skip_commit(InodeNumber inode, Mode keep) const;
  Task<Status> prepare(InodeNumber inode);
  bool may_release(InodeNumber inode, Mode keep, bool has_skipped_commit) const;
  void send(InodeNumber inode);
  // To be called when the disk has refused the commit of a revoke. Makes a delta of the changes, of
  // whatever age, as if it had come with the lock. Returns false if they cannot travel.
  Task<Result<bool>> pass_on_refused(InodeNumber inode);

  // Starts to commit the deltas whose time is up, wherever their locks are. To be called twice in
  // each write-back interval.
  void commit_overdue();

 private:
  void received(LockName name, const lock::InodeImage* image) override;
  bool would_send(LockName name) override;
  void recalled(LockName name) override;

  bool may_travel(const FileState& file) const;
  bool needs_sync(const FileState& file) const;
  void start_commit(InodeNumber inode, bool is_recalled);
  Task<void> commit(InodeNumber inode, bool is_recalled);
  Task<void> commit_exclusively(InodeNumber inode);

  Core& core_;
  TaskScope& tasks_;
  WriteBack& write_back_;
  const FreeSpace& free_space_;
  const Duration write_back_interval_;
  std::set<InodeNumber> committing_;  // files for which commit() runs
};

}  // namespace plumeria::fs
