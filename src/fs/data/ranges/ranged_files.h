// Reads and writes of contended files under byte ranges of their locks, so that mounts which work
// on different parts of a file do not take turns (docs/protocol.md, "Byte ranges of files").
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

#include "clerk/ranges/file_ranges.h"
#include "fs/core.h"
#include "fs/data/commit/write_back.h"
#include "fs/data/file/lost_data.h"
#include "fs/data/ranges/range_choice.h"
#include "fs/data/ranges/ranged_file.h"
#include "fs/directory/inode_loader.h"
#include "fs/upcalls.h"

namespace plumeria::fs {

class RangedFiles {
 public:
  RangedFiles(Core& core, TaskScope& tasks, Upcalls& upcalls, LostData& lost_data,
              InodeLoader& inodes, WriteBack& write_back);
  ~RangedFiles();
  RangedFiles(const RangedFiles&) = delete;
  RangedFiles& operator=(const RangedFiles&) = delete;

  // Whether a direct read (shared) or a write (exclusive) should go through this class now.
  bool applies(InodeNumber inode, Mode mode) const;
  // These two require that applies() has just been true, and at least one byte. A writer has its
  // space, and has pinned the freeze lock.
  Task<Result<Bytes>> read(InodeNumber inode, std::uint64_t offset, std::uint32_t length);
  Task<Status> write(InodeNumber inode, std::uint64_t offset, SharedBytes data,
                     std::uint64_t request);

  // Whether what is dirty of the file was written under ranges.
  bool has_changes(InodeNumber inode) const;
  // RangedFile::commit(), if has_changes(). Call it before the whole lock is taken for a commit,
  // because changes that the disk refuses can be kept only with their ranges.
  Task<Status> commit(InodeNumber inode) {
    return has_changes(inode) ? commit_changes(inode) : Task<Status>::ready();
  }

  // The whole lock is being released or downgraded, and no delta goes with it.
  void lock_released(InodeNumber inode);
  // The file's last handle was closed.
  void closed(InodeNumber inode);

 private:
  // Exists from a file's first revoke until it is closed and clean. Operations keep it alive.
  struct Contended {
    Contended(Core& core, WriteBack& write_back, InodeNumber inode)
        : file(core, write_back, inode) {}
    RangedFile file;
    RangeChoice choice;
  };
  struct Hold {
    clerk::FileRanges::BytesPin pin;
    RangedFile::Turn turn;
  };

  std::shared_ptr<Contended> find(InodeNumber inode) const;
  Task<Result<Hold>> hold(Contended* contended, std::uint64_t offset, std::uint64_t length,
                          Mode mode);
  Task<void> write_behind(std::shared_ptr<Contended> contended);
  Task<Status> commit_changes(InodeNumber inode);
  Task<void> commit_closed(InodeNumber inode);
  Task<void> release(clerk::LeavingRanges leaving);
  void forget_if_unused(InodeNumber inode);

  Core& core_;
  TaskScope& tasks_;
  Upcalls& upcalls_;
  LostData& lost_data_;
  InodeLoader& inodes_;
  WriteBack& write_back_;
  clerk::FileRanges& ranges_;
  std::map<InodeNumber, std::shared_ptr<Contended>> files_;
};

}  // namespace plumeria::fs
