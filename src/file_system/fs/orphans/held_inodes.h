// Keeps other mounts from freeing the inodes that this mount holds (docs/design/namespace.md, "Held
// inodes"). An inode is held while it has a handle here, or the kernel has not forgotten it.
//
// Invariant  For each held inode this mount has the inode's lock or its open lock, except for a
//            moment after a lost lease. A mount needs both exclusively to free an inode.
// Memory     Open locks are kept without pins, so they take no more than any idle lock.
// Threads    The executor's.
// Errors     None. A lock is refused only when the lease is over.
#pragma once

#include <vector>

#include "file_system/fs/data/file/file_table.h"
#include "file_system/fs/upcalls.h"

namespace plumeria::fs {

struct HeldInodesUses {
  World world_;
  clerk::Clerk& clerk_;
  Upcalls& upcalls_;
  Lease& lease_;
  TaskScope& tasks_;
  const FileTable& files_;
};

class HeldInodes : private HeldInodesUses {
 public:
  explicit HeldInodes(HeldInodesUses uses) : HeldInodesUses(uses) {}

  bool is_held(InodeNumber inode) const;
  // Whether this mount has to hear when another mount renames the inode or changes its owner. That
  // is so for the directories that it holds, and for the root until it is unmounted.
  bool needs_location_lock(InodeNumber inode) const;

  // Takes the open lock of a held inode, and the location lock too if it is a directory. To be
  // called last before the inode's lock is released.
  Task<void> protect(InodeNumber inode);
  // Requests those locks in the background, so that protect() need not wait a round trip.
  void prepare_to_protect(InodeNumber inode);
  // Takes them for all that is held. A new lease has no lock that protects it.
  Task<void> protect_all();
  // Releases them if the inode is no longer held.
  void release_unless_held(InodeNumber inode);
  // The same after a moment, so that the inodes which the kernel forgets together share a message.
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
