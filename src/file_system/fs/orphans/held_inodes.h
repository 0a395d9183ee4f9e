// Keeps other mounts from freeing the inodes that this mount holds (docs/design/namespace.md, "Held
// inodes"). An inode is held while it has a handle here, or the kernel has not forgotten it.
//
// A mount that has to release the lock of a held inode first takes its *open lock* shared. That
// lock keeps nobody from using the inode, only from freeing it. For a directory the mount also
// takes the *location lock*, by which it hears of renames (fs/namespace/directory_renames.h), and
// for an open file the *listener lock* (fs/data/file/listening.h) and the *use locks* that it
// needs (fs/data/file/running_programs.h).
//
// Invariant  For each held inode this mount has the inode's lock or its open lock, except for a
//            moment after a lost lease. A mount needs both exclusively to free an inode.
// Memory     Open locks are kept without pins, so they take no more than any idle lock.
// Threads    The executor's.
// Errors     None. A lock is refused only when the lease is over.
#pragma once

#include <vector>

#include "file_system/fs/data/file/file_table.h"
#include "file_system/fs/data/file/listening.h"
#include "file_system/fs/data/file/running_programs.h"
#include "file_system/fs/upcalls.h"

namespace plumeria::fs {

struct HeldInodesUses {
  World world_;
  clerk::Clerk& clerk_;
  Upcalls& upcalls_;
  Lease& lease_;
  TaskScope& tasks_;
  const FileTable& files_;
  const Listening& listening_;
  const RunningPrograms& programs_;
};

class HeldInodes : private HeldInodesUses {
 public:
  explicit HeldInodes(HeldInodesUses uses) : HeldInodesUses(uses) {}

  bool is_held(InodeNumber inode) const;
  // Whether this mount has to hear when another mount renames the inode or changes its owner. That
  // is so for the directories that it holds, and for the root until it is unmounted.
  bool needs_location_lock(InodeNumber inode) const;

  // Takes the open lock of a held inode, and those of the other locks above that it needs. To be
  // called last before the inode's lock is released.
  Task<void> protect(InodeNumber inode);
  // Requests the locks of protect() in the background, so that it need not wait a round trip.
  void prepare_to_protect(InodeNumber inode);
  // Does protect() for every held inode. This is for a new lease, which begins without any lock.
  Task<void> protect_all();
  // Releases the inode's open lock and location lock if it is no longer held.
  void release_unless_held(InodeNumber inode);
  // Calls release_unless_held() after a moment, so that the inodes which the kernel forgets
  // together share a message.
  void release_soon(InodeNumber inode);

  // The kernel sends no FORGET at an unmount, so from now on only handles count.
  void unmounted() { is_unmounted_ = true; }

 private:
  std::vector<LockName> missing_locks(InodeNumber inode) const;
  Task<void> fetch(std::vector<LockName> names);
  Task<void> release_gathered();

  bool is_unmounted_ = false;
  std::vector<InodeNumber> to_release_;  // not empty while release_gathered() waits
};

}  // namespace plumeria::fs
