// Moves locks side by side that an operation would otherwise wait for one after the other
// (docs/design/namespace.md, "Handing a name over"). These are heuristics: each only starts an
// ordinary request or downgrade early.
//
// Locks      The requests run in tasks that have nothing pinned, so they need no lock order.
// Threads    The executor's. No method waits.
// Errors     None. They are left to the operation that needs the lock.
#pragma once

#include <vector>

#include "file_system/fs/space/free_space.h"

namespace plumeria::fs {

struct RelatedLocksUses {
  cache::BlockCache& cache_;
  clerk::Clerk& clerk_;
  Lease& lease_;
  TaskScope& tasks_;
  const FileTable& files_;
  Inodes& inodes_;
  FreeSpace& free_space_;
};

class RelatedLocks : private RelatedLocksUses {
 public:
  explicit RelatedLocks(RelatedLocksUses uses) : RelatedLocksUses(uses) {}

  // An operation has given the inode a name in the directory.
  void named(InodeNumber directory, InodeNumber inode);
  // The lock is being released. If it is a directory's and goes to a reader, the inode that was
  // named there last is downgraded too.
  void release_begins(InodeNumber directory, Mode keep);
  // The inode's lock has just become shared between its writer and a reader. Takes the open lock
  // of a file that has changed recently, which the next change would have to wait for.
  void became_shared(InodeNumber inode);
  // Requests the inode's lock exclusively, for an operation that waits for something else first.
  // Returns false if that is not necessary.
  bool request_ahead(InodeNumber inode);

 private:
  struct Named {
    InodeNumber directory, inode;
  };

  bool is_cheap_to_share(InodeNumber inode) const;
  Task<void> request(LockName name, Mode mode);

  std::vector<Named> last_named_;  // for each of a few directories; the oldest first
};

}  // namespace plumeria::fs
