// The part of `plumeria upgrade` that visits every regular file of the store.
//
// An inode records which of its data must exist on the disk, so that lost data are reported as an
// error and do not read as zeros (fs/data/blocks/expectations.h). Files that were written before
// the upgrade lack that record. This walk asks the disk what it has of each such file, and logs it.
//
// The store may be in use meanwhile. The walk can then miss a file, for example one that is renamed
// into a directory that it has passed. Running it again is safe, and changes only the missed files.
//
// Memory     About 8 bytes for each directory of the store.
// Ownership  Borrows all of UpgradeWalkUses.
// Threads    The executor's.
// Errors     A file or directory that is damaged or unreadable is skipped with a warning. Any other
//            error ends the walk.
#pragma once

#include <vector>

#include "file_system/fs/data/blocks/expectations.h"
#include "file_system/fs/data/commit/committer.h"
#include "file_system/fs/directory/directory.h"

namespace plumeria::fs {

struct UpgradeWalkUses {
  World world_;
  clerk::Clerk& clerk_;
  Inodes& inodes_;
  Directories& directories_;
  Expectations& expectations_;
  ChangeGate& change_gate_;
  Committer& committer_;
};

class UpgradeWalk : private UpgradeWalkUses {
 public:
  explicit UpgradeWalk(UpgradeWalkUses uses) : UpgradeWalkUses(uses) {}

  // Walks the whole store from its root directory. The records that it logs need not be durable yet
  // when it returns. Requires: no lock is pinned.
  Task<Status> run();
  // Makes running and future walks fail with Errc::shut_down at their next batch of names.
  void stop() { is_stopped_ = true; }

 private:
  Task<Status> visit_entries(InodeNumber directory, std::vector<InodeNumber>& subdirectories);
  Task<Result<std::vector<ListedName>>> list(InodeNumber directory, std::uint64_t cookie);
  Task<Status> visit_file(InodeNumber inode);

  bool is_stopped_ = false;
};

}  // namespace plumeria::fs
