// Reads and writes of contended files under byte ranges of their locks, so that mounts which work
// on different parts of a file do not take turns (docs/design/file-data.md, "Byte ranges of
// files").
//
// Whatever else is done with such a file takes the whole lock as usual. That revokes the ranges,
// this mount's own too, so the other parts of the file system never meet their changes.
//
// Locks      An operation pins one range, and waits for nothing but the attribute lock meanwhile.
//            The kernel caches nothing under a range.
// Threads    The executor's.
// Errors     Errc::again: nothing was done, and the caller is to take the whole lock.
#pragma once

#include <cstdint>
#include <map>
#include <memory>

#include "file_system/fs/data/ranges/range_choice.h"
#include "file_system/fs/data/ranges/ranged_file.h"
#include "file_system/fs/directory/inode_loader.h"
#include "lock_service/clerk/ranges/ranges.h"

namespace plumeria::fs {

struct RangedFilesUses {
  World world_;
  clerk::Clerk& clerk_;
  Upcalls& upcalls_;
  Lease& lease_;
  TaskScope& tasks_;
  const FileTable& files_;
  Inodes& inodes_;
  LostData& lost_data_;
  DataCache& data_cache_;
  InodeLoader& loader_;
  RangedFileUses for_each_file_;
};

class RangedFiles : private RangedFilesUses {
  struct Contended;

 public:
  explicit RangedFiles(RangedFilesUses uses) : RangedFilesUses(uses) {}
  ~RangedFiles() { ranges_.abandon_calls(); }
  RangedFiles(const RangedFiles&) = delete;
  RangedFiles& operator=(const RangedFiles&) = delete;

  // Whether a direct read (shared) or a write (exclusive) should go through this class now.
  bool applies(InodeNumber inode, Mode mode) const;
  // Whether a writer that has the whole lock should release it unused, because other writers wait
  // for it. applies() is true afterwards, so this is not repeated for as long as ranges are wanted.
  bool should_pass_lock_on(InodeNumber inode, const BlockRef& block) const;
  // read() and write() require that applies() has just been true, and at least one byte. A writer
  // has made sure that the disk has space, and has pinned the freeze lock. `request` is for
  // Upcalls::may_take_effect(). Errc::needs_share: the write would grow the file, and `demand`
  // could not reserve the quota for that.
  Task<Result<Bytes>> read(InodeNumber inode, std::uint64_t offset, std::uint32_t length);
  Task<Status> write(InodeNumber inode, std::uint64_t offset, SharedBytes data,
                     std::uint64_t request, QuotaDemand& demand);

  // RangedFile::write_out(), if the file is `ranged`. Call it before the whole lock is taken for a
  // commit, because changes that the disk refuses can be kept only with their ranges.
  Task<Status> write_out(InodeNumber inode) {
    return has_changes(inode) ? write_changes(inode) : Task<Status>::ready();
  }

  // The release of byte ranges (fs/data/sharing/hand_over.h) has three steps, each of which needs
  // the result of the one before. begin_release() notes which bytes leave, settle() makes their
  // changes durable, and release() drops their cached data and has the clerk release them.
  class Leaving {
    friend class RangedFiles;
    Leaving() = default;
    clerk::LeavingRanges bytes_;
    std::shared_ptr<Contended> contended_;  // may be null
  };
  class Settled {
    friend class RangedFiles;
    explicit Settled(Leaving& leaving) : leaving_(&leaving) {}
    Leaving* leaving_;
  };
  Leaving begin_release(clerk::LeavingRanges bytes);
  Task<Result<Settled>> settle(Leaving& leaving);  // may be repeated after an error
  void release(Settled settled);

  // The whole lock is being lowered to `keep`, and no delta goes with it.
  void lock_released(InodeNumber inode, Mode keep);
  // The lock is back, and nobody has written meanwhile. Ranges would not have spared that revoke.
  void found_intact(InodeNumber inode);
  // The file's last handle was closed.
  void closed(InodeNumber inode);

 private:
  // Exists from a file's first revoke until it is closed and clean. Operations keep it alive.
  struct Contended {
    Contended(RangedFileUses uses, InodeNumber inode) : file(uses, inode) {}
    RangedFile file;
    RangeChoice choice;
  };
  struct Hold {
    clerk::Ranges::BytesPin pin;
    RangedFile::Turn turn;
  };

  std::shared_ptr<Contended> find(InodeNumber inode) const;
  bool has_large_writer(InodeNumber inode, const BlockRef& block) const;
  Task<Result<Hold>> hold(Contended* contended, std::uint64_t offset, std::uint64_t length,
                          Mode mode);
  Task<void> write_behind(std::shared_ptr<Contended> contended);
  bool has_changes(InodeNumber inode) const;
  Task<Status> write_changes(InodeNumber inode);
  Task<void> write_closed(InodeNumber inode);
  void forget_if_unused(InodeNumber inode);

  clerk::Ranges& ranges_ = clerk_.ranges();
  std::map<InodeNumber, std::shared_ptr<Contended>> contended_;
};

}  // namespace plumeria::fs
