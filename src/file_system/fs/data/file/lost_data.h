// Tracks the files whose changes were lost, with a lease or because the disk refused them for good,
// and makes calls on those files fail.
//
// An inode's *loss epoch* is a number that rises whenever the losses that it counts are cleared. By
// it a mount that had the file open meanwhile still learns that there was a loss.
//
// Invariant  A file that was open when it lost something fails with Errc::io until its last handle
//            is closed (File::is_lost()). Lost changes also fail the next fsync, link or rename of
//            the file, once, unless the file was truncated to 0. No other call uses that report
//            up. If the disk was full, the error is Errc::no_space.
//            Losses that the inode counts (fs/data/blocks/refusals.h) fail every fsync on every
//            mount, until a mount that has reported them writes to the file and syncs it.
// Threads    The executor's. Nothing here waits.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <vector>

#include "file_system/fs/data/file/inodes.h"
#include "file_system/fs/upcalls.h"

namespace plumeria::fs {

struct LostDataUses {
  wal::Log& log_;
  cache::BlockCache& cache_;
  clerk::Clerk& clerk_;
  Upcalls& upcalls_;
  FileTable& files_;
  Inodes& inodes_;
  const OnAuthorsLoss& on_authors_loss_;
};

class LostData : private LostDataUses {
 public:
  explicit LostData(LostDataUses uses) : LostDataUses(uses) {}

  // What is lost if the lease ends now: inodes with changes that are not durable or with a delta,
  // and earlier losses that still have to be reported.
  std::vector<Loss> losses() const;
  // For a take-over. earlier_losses() returns the losses that have happened already and still make
  // calls fail. The successor passes them to inherit(), with unsynced_loss() as `unsynced`. Only
  // that last one counts for its losses_noted().
  std::vector<Loss> earlier_losses() const;
  void inherit(const std::vector<Loss>& losses, std::optional<Errc> unsynced);
  // Records a loss. Has no effect if another file of the same number is open here.
  void note(const Loss& loss);
  // Records that changes of the file that now has this number were lost.
  void note_lost(InodeNumber inode, Errc cause = Errc::io);
  // Records a loss only for the next sync of the mount, and for the status.
  void count_loss(Errc cause);
  // Reports to their authors that the file's uncommitted changes are lost. This is for losses while
  // the lease lasts. When the lease is lost, the mount tells all authors itself.
  void tell_authors(InodeNumber inode);
  // Drops an unreported loss that no longer matters: the file was emptied, or its number reused.
  void forget(InodeNumber inode) {
    unreported_.erase(inode);
    without_space_.erase(inode);
  }

  bool has_lost_data(InodeNumber inode) const { return files_[inode].is_lost(); }
  // Errc::io if has_lost_data(). The caller must check again after it has waited for the inode's
  // lock.
  Status check_lost(InodeNumber inode) const;
  // Like check_lost(), but succeeds if the kernel has a later file under this number. Not for
  // operations on data.
  Status check_lost_if_same_file(InodeNumber inode) const;
  // Like check_lost(), but also fails, once, for a loss from before the file was last opened.
  Status report_loss(InodeNumber inode);

  // The next five methods are for losses that the inode counts. Those with a `block` require that
  // its lock is held.
  //
  // Fails if the file has lost changes, so that a rename must not replace another file by it.
  Status check_whole(const BlockRef& block);
  // The check of an fsync. Fails as check_whole() does, and also, once, for losses that another
  // mount has cleared while the file was open here. But if this mount has reported the losses and
  // has written to the file since, it returns true, and the fsync is to call
  // Refusals::unmark_lost().
  Result<bool> report_marked(const BlockRef& block);
  // This mount has reported the losses, or will do so by other means.
  void note_reported(const BlockRef& block);
  // To be called for each write, so that report_marked() knows of it.
  void note_written(InodeNumber inode);
  void forget_report(InodeNumber inode) { reports_.erase(inode); }

  // To be called at the end of a sync of the mount. Fails if there are losses that no sync had
  // reported when this one began. `synced` is what losses_synced() returned then.
  Status report_to_sync(std::uint64_t synced);
  // What losses_noted() was at the last report_to_sync().
  std::uint64_t losses_synced() const { return losses_synced_; }
  // The cause of the last loss, unless a sync has reported it.
  std::optional<Errc> unsynced_loss() const;

  // How many losses of changes were recorded, including those adopted from earlier leases.
  std::uint64_t losses_noted() const { return losses_noted_; }

 private:
  struct Report {
    std::uint64_t generation = 0;
    std::uint16_t epoch = 0;
    std::uint32_t losses = 0;
    bool is_written_since = false;
    friend bool operator==(const Report&, const Report&) = default;
  };

  Report report_of(const BlockRef& block, bool is_written_since) const;
  std::uint64_t known_generation(InodeNumber inode) const;  // 0: unknown
  Errc error_of(InodeNumber inode) const {
    return without_space_.contains(inode) ? Errc::no_space : Errc::io;
  }

  // Lost changes that no writer has seen an error for, with the generation of the inode (0: any).
  std::map<InodeNumber, std::uint64_t> unreported_;
  std::set<InodeNumber> without_space_;  // files whose last loss was for lack of space
  std::map<InodeNumber, Report> reports_;
  std::uint64_t losses_noted_ = 0, losses_synced_ = 0;
  Errc last_cause_ = Errc::io;
};

}  // namespace plumeria::fs
