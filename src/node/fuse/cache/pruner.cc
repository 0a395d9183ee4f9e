#include "node/fuse/cache/pruner.h"

#include <algorithm>

namespace plumeria::fuse {
namespace {

// A batch is small, because a directory that was free at its start may get locked while it runs.
constexpr std::size_t names_pruned_together = 64;

}  // namespace

void Pruner::prune(fs::InodeNumber inode) {
  queued_.insert(inode);
  if (!std::exchange(is_pruning_, true)) kernel_.tasks.spawn(prune_queued());
  if (kernel_.inodes.contains(inode) && !unwanted_.insert(inode).second) prune_unused(inode);
}

void Pruner::prune_unused(fs::InodeNumber inode) {
  if (!kernel_.inodes.contains(inode)) return;
  overdue_.push_back(raw(inode));
  if (!std::exchange(is_pruning_overdue_, true)) kernel_.tasks.spawn(prune_overdue());
}

// Prunes without locking any directory. The caller that has a directory locked may be waiting for
// the space of exactly these files.
Task<void> Pruner::prune_overdue() {
  while (!overdue_.empty() && !kernel_.is_leaving && !kernel_.connection.has_ended()) {
    const auto call = kernel_.connection.threads().start(
        [&device = kernel_.connection.device(), inodes = std::exchange(overdue_, {})] {
          return device.prune(inodes);
        });
    (void)co_await ThreadPool::finish(call);
  }
  is_pruning_overdue_ = false;
}

bool Pruner::prune_after_reply(const Request& request) {
  std::vector<Name> names;
  for (const fs::InodeNumber inode : unwanted_) {
    if (kernel_.handles.is_open(inode)) continue;
    for (const Name& name : kernel_.names.names_of(inode)) {
      if (name.parent == request.inode) names.push_back(name);
    }
  }
  if (names.empty() || kernel_.connection.is_frozen()) return false;
  std::erase_if(awaited_, [](const auto& one) { return one.second->is_done(); });
  awaited_[request.thread] = kernel_.invalidate_dentries(std::move(names));
  // This makes the second try begin with a request that can be held back, even for a relative path.
  kernel_.invalidate_attributes(request.inode);
  return true;
}

Task<void> Pruner::hold_back(const Request& request) {
  const auto call = awaited_.extract(request.thread).mapped();
  const TimePoint began = kernel_.now();
  while (!call->is_done() && kernel_.now() - began < cache_timeout_max) {
    co_await kernel_.connection.pause(began, &call->ended());
  }
}

// An inode is skipped, until its next prune(), if a caller may have its directory locked. A thread
// that queued for that lock behind one slow request would make all later LOOKUPs there wait too.
Task<void> Pruner::prune_queued() {
  const auto may_be_locked = [this](const Name& name) {
    return kernel_.connection.replies().may_lock(name.parent);
  };
  while (!queued_.empty() && !kernel_.is_leaving && !kernel_.connection.has_ended()) {
    std::vector<fs::InodeNumber> nameless;
    std::vector<Name> names;
    while (!queued_.empty() && names.size() < names_pruned_together) {
      const fs::InodeNumber inode = queued_.extract(queued_.begin()).value();
      const std::vector<Name> its_names = kernel_.names.names_of(inode);
      if (its_names.empty()) nameless.push_back(inode);
      if (std::ranges::any_of(its_names, may_be_locked)) continue;
      names.insert(names.end(), its_names.begin(), its_names.end());
    }
    if (!names.empty()) (void)co_await ThreadPool::finish(kernel_.invalidate_dentries(names));
    for (const fs::InodeNumber inode : nameless) co_await end_watches(inode);
  }
  is_pruning_ = false;
}

// An inotify watch keeps an inode in the kernel even without a dentry. The kernel ends the watch
// when it drops a dentry of an inode whose link count it knows to be zero. A reload by name brings
// about both: it gives the kernel the link count, and ends by dropping its temporary dentry.
Task<void> Pruner::end_watches(fs::InodeNumber inode) {
  if (!kernel_.inodes.contains(inode) || kernel_.inodes.is_directory(inode)) co_return;
  if (kernel_.handles.is_open(inode) || kernel_.connection.has_ended()) co_return;
  const auto found = co_await kernel_.operations.getattr(inode);
  if (!found || found->value.links != 0 || kernel_.handles.is_open(inode)) co_return;
  if (kernel_.inodes.contains(inode)) (void)co_await sizes_.reload(inode, ReloadBy::lookup);
}

}  // namespace plumeria::fuse
