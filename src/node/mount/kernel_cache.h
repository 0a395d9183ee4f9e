// What a mount asks of the kernel above it (or of the simulator's model of one) when a lock is
// revoked (docs/design/kernel.md).
//
// A revoke of the lock of inode i makes three calls, in this order:
//
//   hold(i)        READ, WRITE and size-changing SETATTR requests for i that arrive from now on are
//                  held back.
//   drop(i, what)  When this returns, the kernel has invalidated `what`. Held requests that the
//                  kernel needs answered first are answered under the lock, which the mount still
//                  has (fs::Access::under_revoke), and the ranges that they touched are invalidated
//                  again. The call is left out if there is nothing to invalidate.
//   release(i)     The lock is released or downgraded. Held requests start over and take it again.
//
// Several inodes may be in this sequence at once.
//
// Ownership  Outlives the mount that uses it.
// Threads    The executor's.
#pragma once

#include <absl/functional/any_invocable.h>

#include <string>

#include "file_system/fs/operations.h"
#include "file_system/fs/upcalls.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/number.h"
#include "runtime/base/time.h"

namespace plumeria::mount {

// What the kernel is to invalidate of one inode.
struct Invalidation {
  bool attributes = false;
  bool pages = false;
  // For a directory: no stale dentry in it, positive or negative, may be used from now on.
  bool names = false;
  // The revoked lock is held exclusively, so WRITEs and truncations may be answered under it too.
  bool is_exclusive = false;
  // Even with `pages`, the kernel may keep the pages of a file that is not open, until granted()
  // tells whether they are still valid.
  bool may_retain = false;
};

class KernelCache : public fs::Upcalls {
 public:
  virtual void hold(fs::InodeNumber inode) = 0;
  virtual Task<void> drop(fs::InodeNumber inode, Invalidation what) = 0;
  virtual void release(fs::InodeNumber inode) = 0;
  // The inode's lock is held again. `is_intact` says that no other mount has changed the file's
  // data meanwhile. Otherwise no handle may find the pages that Invalidation::may_retain has let
  // stay.
  virtual void granted(fs::InodeNumber, bool /*is_intact*/) {}
  // Between hold() and release(): whether a write(2) is among the held requests.
  virtual bool keeps_write(fs::InodeNumber) const { return false; }
  // Whether further WRITEs of an append may be to come. drop() lets them end under the lock.
  virtual bool may_be_appending(fs::InodeNumber) const { return false; }
  // The mount has a lease again, and may have missed notices. Corrects the size and the owner of
  // each open file, in the background.
  virtual void catch_up() {}
  // Invalidates the dentries, attributes and pages of all inodes that no drop() is working on
  // (docs/design/leases.md, "Leases"). Returns true if that was finished before `deadline`;
  // otherwise the rest continues in the background. Pages of a file that is not open may stay until
  // it is opened.
  virtual Task<bool> invalidate_all(TimePoint deadline) = 0;
  // Has the kernel write back the file's dirty pages, and returns when those WRITEs are answered.
  virtual Task<void> write_pages_back(fs::InodeNumber) { co_return; }
  // The files that may have dirty pages, in ascending order.
  virtual std::vector<fs::InodeNumber> mapped_files() const { return {}; }
  // During invalidate_all(), `handler` is called for each file whose pages are still cached when
  // half of the time has passed.
  using HeldUp = absl::AnyInvocable<void(fs::InodeNumber)>;
  virtual void on_held_up(HeldUp handler) = 0;
  // The attributes of an open file have changed through a request that was answered earlier.
  virtual void attributes_changed(fs::InodeNumber inode) = 0;
  // For change records: the inode that the kernel has last had under this name, or 0, and the name
  // that an inode has last had in directory_of(), or an empty one.
  virtual fs::InodeNumber inode_at(fs::Dentry) const { return {}; }
  virtual std::string name_of(fs::InodeNumber) const { return {}; }
  // Whether another mount may have renamed the inode since the kernel got it under this name.
  virtual bool is_doubtful(fs::InodeNumber, fs::Dentry) const { return false; }
  // The directory of the store that the mount shows; empty for the root.
  virtual std::string root_path() const { return {}; }
  // Turns a path of path_of() into one below `mount_point`, for messages.
  std::string path_below(const std::string& mount_point, const std::string& path) const {
    const std::string root = root_path();
    if (!(path + "/").starts_with(root + "/")) return mount_point + ": " + path;
    return mount_point + path.substr(root.size());
  }
  // Asks the kernel to forget the inode unless a process uses it. Never waits.
  virtual void prune_unused(fs::InodeNumber) {}
};

// The KernelCache of a mount that has no kernel above it, or whose contents never change, as those
// of a snapshot. It invalidates nothing. may_take_effect() always returns false, so every one of
// the fs::Operations that would change something fails.
class NothingToInvalidate final : public KernelCache {
 public:
  void hold(fs::InodeNumber) override {}
  Task<void> drop(fs::InodeNumber, Invalidation) override { co_return; }
  void release(fs::InodeNumber) override {}
  Task<bool> invalidate_all(TimePoint) override { co_return true; }
  void on_held_up(HeldUp) override {}
  void attributes_changed(fs::InodeNumber) override {}
  void lost_data(fs::InodeNumber) override {}
  std::uint64_t cached_generation(fs::InodeNumber) const override { return 0; }
  fs::Credentials credentials_of(const fs::Caller&, const fs::Permissions&) const override {
    return {};
  }
  bool may_take_effect(std::uint64_t) override { return false; }
  bool is_rename_source(fs::Dentry, fs::InodeNumber) const override { return false; }
};

}  // namespace plumeria::mount
