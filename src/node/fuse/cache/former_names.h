// Takes from the kernel the *former names* of a file, which no longer lead to it because another
// mount has renamed or removed them (docs/design/kernel.md, "Two renames"). The kernel may be given
// the file under its present name only when no former name is active any more. DirectoryMoves does
// the corresponding work for directories.
//
// If a file has one link, all its other names are former ones, and are invalidated. If it has
// several links, its other names are mostly still valid. Those must not be invalidated, because
// that would detach whatever is mounted on them. So each is looked up if this mount has the lock of
// its directory. Otherwise it is expired, which keeps the dentry and involves no other mount. Only
// a name that is still active after that is looked up at the cost of fetching the lock.
//
// Threads    The executor's. Invalidations, which can sleep in the kernel, run in the thread pool.
// Ownership  Borrows the arguments of its constructor.
// Errors     A name that cannot be looked up counts as a former name. A name that cannot be
//            invalidated stays active.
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

  // Whether the file is known to have no active former name, so that the kernel may be given it
  // under the name `dentry`. If not, the work on its names is started in the background.
  // `is_covered`: the file's lock is pinned, so that the answer can be remembered until a revoke.
  bool are_gone(fs::Dentry dentry, const fs::Attributes& file, bool is_covered);
  bool is_working(fs::InodeNumber inode) const { return jobs_.contains(inode); }
  // For how long the work on this file has been waiting for the kernel's lock of a directory.
  Duration blocked_for(fs::InodeNumber inode);
  // Records that the LOOKUP of a link stops waiting for that work. Its caller may be the one that
  // has the lock, and needs time to finish its call. So blocked_for() counts from now, unless the
  // work has been blocked for history_timeout in all.
  void link_gives_up(fs::InodeNumber inode);

  // Forget what is known about the names of this file, or of all files, because another mount may
  // have changed them or may do so from now on.
  void doubt(fs::InodeNumber inode);
  void doubt_all();

 private:
  struct Job {
    std::shared_ptr<BlockingCall> call;
    bool has_kept_lock = false;  // The file's lock has been held since the job began.
    TimePoint given_up{};        // the last link_gives_up()
  };

  Task<std::vector<Name>> find_former_links(fs::InodeNumber inode, std::vector<Name> names);
  Task<bool> leads_to(fs::InodeNumber inode, Name name);
  Task<void> expire(fs::InodeNumber inode, std::vector<Name> names);
  Task<void> retire(fs::InodeNumber inode, std::vector<Name> names, bool may_be_links);

  KernelState& kernel_;
  Event& ended_;
  // The files that were found to have no active former name, and whose lock has been held ever
  // since.
  NumberSet<fs::InodeNumber> confirmed_;
  std::map<fs::InodeNumber, Job> jobs_;
};

}  // namespace plumeria::fuse
