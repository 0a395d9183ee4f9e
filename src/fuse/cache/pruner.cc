#include "fuse/cache/pruner.h"

#include <algorithm>

#include "fuse/cache/directory_checks.h"

namespace plumeria::fuse {

void Pruner::prune(fs::InodeNumber inode) {
  queued_.insert(inode);
  if (tasks_.running() == 0) tasks_.spawn(prune_queued());
}

// An inode whose directory may be locked is left for the next prune(). Behind a thread that waits
// for one slow request, all other LOOKUPs in that directory would wait too.
Task<void> Pruner::prune_queued() {
  const auto may_be_locked = [this](const Name& name) {
    return kernel_.connection.replies().may_lock(name.parent);
  };
  while (!queued_.empty() && !kernel_.connection.has_ended()) {
    const fs::InodeNumber inode = queued_.extract(queued_.begin()).value();
    std::vector<Name> names = kernel_.names.names_of(inode);
    if (names.empty()) {
      co_await end_watches(inode);
    } else if (std::ranges::none_of(names, may_be_locked)) {
      co_await drop_dentries(inode, std::move(names));
    }
  }
}

Task<void> Pruner::drop_dentries(fs::InodeNumber inode, std::vector<Name> names) {
  const int error = co_await ThreadPool::finish(invalidate_dentries(kernel_.connection, names));
  if (error != 0) co_return kernel_.report_failure(inode, "drop a removed file", error);
  for (const Name& name : names) {
    if (kernel_.names.inode_at(name.dentry()) == inode) kernel_.names.remove(name.dentry());
  }
}

// An inotify watch keeps an inode without a dentry. The kernel ends the watch when it drops a
// dentry of an inode that it knows to have no links, as it does at the end of a reload.
Task<void> Pruner::end_watches(fs::InodeNumber inode) {
  if (!kernel_.inodes.contains(inode) || kernel_.inodes.is_directory(inode)) co_return;
  if (kernel_.handles.is_open(inode)) co_return;
  const auto found = co_await kernel_.operations.getattr(inode);
  if (!found || found->value.links != 0 || kernel_.handles.is_open(inode)) co_return;
  if (kernel_.inodes.contains(inode)) (void)co_await sizes_.reload(inode, ReloadBy::lookup);
}

}  // namespace plumeria::fuse
