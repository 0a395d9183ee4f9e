// Tells the other mounts that a directory has been renamed, and follows their renames
// (docs/design/namespace.md, "Renamed directories"). getcwd(2) and ".." send no request, so a
// kernel has to learn of the rename before rename(2) returns. A change of a directory's owner is
// announced in the same way, because a kernel that has cached the old owner would refuse calls of
// the new owner without sending a request.
//
// A mount that holds a directory without its inode lock has its location lock (HeldInodes). The
// renamer tries that lock exclusively, again and again. A holder refuses, makes its kernel follow,
// and then releases the lock.
//
// Invariant  Only tries ask for a location lock exclusively, and a holder answers them at once. So
//            no wait for a location lock depends on an inode's lock, and none can close a cycle.
// Threads    The executor's.
// Errors     None. A kernel that follows too late does so at its next lookup of the new name.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "file_system/fs/orphans/held_inodes.h"

namespace plumeria::fs {

struct DirectoryRenamesUses {
  World world_;
  clerk::Clerk& clerk_;
  Upcalls& upcalls_;
  Lease& lease_;
  TaskScope& tasks_;
  const FileTable& files_;
  HeldInodes& held_;
};

class DirectoryRenames : private DirectoryRenamesUses {
 public:
  // How long a rename waits for the other mounts.
  static constexpr Duration timeout = 100ms;
  // How long a change of a directory's owner waits for the other mounts. It can wait longer than a
  // rename because it is rare. It has to, because a kernel that misses the change may never send a
  // lookup that would correct it.
  static constexpr Duration timeout_for_owners = 2s;

  explicit DirectoryRenames(DirectoryRenamesUses uses) : DirectoryRenamesUses(uses) {}

  // Waits until the other mounts have followed these directories, which this mount has just
  // changed. Requires: the caller has no pins, because the others need the directories' locks.
  Task<void> announce(std::vector<InodeNumber> directories, Duration wait_max = timeout);
  // False if no other mount can have cached the directory: its lock has never left this mount, or
  // this is the only mount.
  bool may_be_known_elsewhere(InodeNumber directory) const;
  // Whether another mount's try of the location lock may succeed. If not, this mount begins to make
  // its kernel follow the rename.
  bool may_take(InodeNumber directory);

 private:
  Task<bool> wait_for_holders(InodeNumber directory, TimePoint deadline);
  Task<Result<Pin>> try_location_lock(InodeNumber directory, TimePoint deadline);
  void start_following(InodeNumber directory);
  Task<void> follow(InodeNumber directory);
  std::optional<std::uint64_t> grant_of(InodeNumber directory) const;

  // The directories that are being followed, and whether another try has come meanwhile.
  std::map<InodeNumber, bool> following_;
};

}  // namespace plumeria::fs
