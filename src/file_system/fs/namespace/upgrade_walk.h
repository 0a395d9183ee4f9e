// Visits all files of a store that has just been upgraded, and logs which data each of them has
// (fs/data/blocks/expectations.h). The store may be in use. A second walk changes only the files
// that the first one has missed, for example because they were renamed meanwhile.
//
// Memory   8 bytes for each directory.
// Threads  The executor's.
// Errors   A file or directory that is damaged is passed over, with a warning. Any other error ends
//          the walk.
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

  Task<Status> run();
  // From now on, walks fail with Errc::shut_down.
  void stop() { is_stopped_ = true; }

 private:
  Task<Status> visit_entries(InodeNumber directory, std::vector<InodeNumber>& subdirectories);
  Task<Result<std::vector<ListedName>>> list(InodeNumber directory, std::uint64_t cookie);
  Task<Status> visit_file(InodeNumber inode);

  bool is_stopped_ = false;
};

}  // namespace plumeria::fs
