// Takes from the kernel the names of a file that no longer lead to it, so that the file can be
// given under its present one (docs/design/kernel.md, "Two renames"). DirectoryMoves does the same
// for directories.
//
// The other names of a file with several links are mostly true, and must not be dropped, because
// something may be mounted on them. They are verified if their directory's lock is here. Otherwise
// they are expired, which needs no other mount.
//
// Threads    The executor's. Invalidations sleep in the kernel on threads of the pool.
// Ownership  Borrows everything that it is made with.
// Errors     A name that cannot be checked counts as a former one. One that cannot be invalidated
//            stays active.
#pragma once

#include <map>
#include <memory>
#include <vector>

#include "node/fuse/cache/kernel_state.h"
#include "runtime/base/containers/number_set.h"

namespace plumeria::fuse {

class FormerNames {
 public:
  // `ended` is notified whenever the work on a file ends.
  FormerNames(KernelState& kernel, Event& ended) : kernel_(kernel), ended_(ended) {}

  // Whether all active names of the file lead to it, as `dentry` does. If that is not known, the
  // work on it begins. `is_covered`: the file's lock is pinned.
  bool are_gone(fs::Dentry dentry, const fs::Attributes& file, bool is_covered);
  bool is_working(fs::InodeNumber inode) const { return jobs_.contains(inode); }
  // For how long that work has been waiting for the lock of a directory in the kernel.
  Duration blocked_for(fs::InodeNumber inode);

  // The names of this file, or of any, may change or have changed without this mount's doing.
  void doubt(fs::InodeNumber inode);
  void doubt_all();

 private:
  struct Job {
    std::shared_ptr<BlockingCall> call;
    bool has_kept_lock = false;
  };

  Task<std::vector<Name>> find_former_links(fs::InodeNumber inode, std::vector<Name> names);
  Task<bool> leads_to(fs::InodeNumber inode, Name name);
  Task<void> expire(fs::InodeNumber inode, std::vector<Name> names);
  Task<void> retire(fs::InodeNumber inode, std::vector<Name> names, bool may_be_links);

  KernelState& kernel_;
  Event& ended_;
  // The files whose active names were all true at some time, and whose lock has stayed here since.
  NumberSet<fs::InodeNumber> confirmed_;
  std::map<fs::InodeNumber, Job> jobs_;
};

}  // namespace plumeria::fuse
