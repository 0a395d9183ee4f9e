// Dirty transfer: decides when the changes of a revoked file travel with its lock instead of being
// written back, and has deltas committed that have waited long enough (docs/design/file-data.md,
// "Dirty transfer").
//
// Invariant  A delta is sent only if its base is the version that the disk has, and all that this
//            mount has sent to the disk of the file, or has logged before its last write, is
//            durable.
// Threads    The executor's.
// Errors     As fs/data/commit/committer.h.
#pragma once

#include <cstddef>
#include <optional>
#include <set>

#include "file_system/fs/data/commit/write_order.h"
#include "file_system/fs/space/free_space.h"
#include "lock_service/clerk/locks/deltas.h"

namespace plumeria::fs {

struct TransfersUses {
  World world_;
  wal::Log& log_;
  cache::BlockCache& cache_;
  clerk::Clerk& clerk_;
  Lease& lease_;
  TaskScope& tasks_;
  FileTable& files_;
  Inodes& inodes_;
  Adoption& adoption_;
  Refusals& refusals_;
  Committer& committer_;
  const WriteOrder& order_;
  FreeSpace& free_space_;
  Duration write_back_interval_;
};

class Transfers final : public clerk::DeltaHandler, private TransfersUses {
 public:
  // A mount that keeps this many copies makes no delta of a further file.
  static constexpr std::size_t copies_max = 64;

  // Unless `is_enabled`, this mount lacks the feature, and all its hand-overs are durable.
  Transfers(TransfersUses uses, bool is_enabled);
  ~Transfers();
  Transfers(const Transfers&) = delete;
  Transfers& operator=(const Transfers&) = delete;

  // The steps of a hand-over (fs/data/sharing/hand_over.h). Each needs the result of the last.
  class Prepared {
    friend class Transfers;
    Prepared(InodeNumber inode, Mode keep, bool travels)
        : inode_(inode), keep_(keep), travels_(travels) {}
    InodeNumber inode_;
    Mode keep_;
    bool travels_;  // instead of being committed
  };
  class Settled {
    friend class Transfers;
    Settled(InodeNumber inode, BlockRef block) : inode_(inode), block_(std::move(block)) {}
    InodeNumber inode_;
    BlockRef block_;  // the one that the decision was made for; may be empty
  };
  // Commits the file, or makes its changes ready to travel. Errc::again if the disk refuses changes
  // that cannot travel, and are still worth another attempt.
  Task<Result<Prepared>> prepare(InodeNumber inode, Mode keep);
  // Returns nothing if the file has changed meanwhile, so that it must be prepared again.
  std::optional<Settled> settle(Prepared prepared) const;
  // Gives the changes to the release. Requires: the caller has not suspended since settle(), and
  // the lock is released entirely, not downgraded.
  void send(Settled settled);

  // Starts to commit the deltas whose time is up, wherever their locks are. To be called twice in
  // each write-back interval.
  void recall_overdue();

 private:
  void received(LockName name, const lock::InodeImage* image) override;
  bool would_send(LockName name) override;
  void recalled(LockName name) override;

  bool may_travel(const File& file) const;
  bool needs_sync(const File& file) const;
  bool may_skip_commit(InodeNumber inode, Mode keep) const;
  Task<Result<bool>> pass_on_refused(File& file);
  void start_recall(InodeNumber inode, bool is_wanted);
  Task<void> recall(InodeNumber inode, bool is_wanted);

  std::set<InodeNumber> recalling_;  // files for which recall() runs
};

}  // namespace plumeria::fs
