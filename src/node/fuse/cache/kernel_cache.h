// What the kernel of one mount has cached: the parts of this directory, put together.
// docs/design/kernel.md explains them.
//
//   decide (policy/)        act
//   DentryTable             DentryCache, DirectoryChecks
//   OldFiles
//   InodeNames              FormerNames, DirectoryMoves
//   RepliesInFlight         AttributeCache
//   PageGate                RequestGates, PageCache, LeaseInvalidation
//   OpenHandles
//   ContendedFiles
//   RetainedPages
//   SizeBelief              KernelSizes, Reloader
//   KnownInodes             KernelPermissions
//
// Threads    The executor's.
// Ownership  Borrows the connection and the operations, which outlive it.
#pragma once

#include <memory>
#include <set>

#include "node/fuse/cache/attribute_cache.h"
#include "node/fuse/cache/dentry_cache.h"
#include "node/fuse/cache/kernel_permissions.h"
#include "node/fuse/cache/kernel_sizes.h"
#include "node/fuse/cache/kernel_state.h"
#include "node/fuse/cache/lease_invalidation.h"
#include "node/fuse/cache/page_cache.h"
#include "node/fuse/cache/pruner.h"
#include "node/fuse/cache/request_gates.h"
#include "node/mount/kernel_cache.h"

namespace plumeria::fuse {

// Exists from Session::start() on.
struct CacheParts {
  CacheParts(Connection& connection, fs::Operations& operations, CacheOptions options)
      : kernel(connection, operations, options) {}

  // For every request, when it arrives.
  void heard_from(Request& request);
  // Whether the kernel must be kept from taking these attributes from a GETATTR or a LOOKUP. It
  // keeps no writer out while it cuts pages off, and a WRITE may still be invalidating its own.
  bool must_be_ignored(const fs::Attributes& file);
  // A LOOKUP or READDIRPLUS must not change the size of an open file at all. Its caller would cut
  // the pages off at a time that the daemon does not learn, perhaps after the next append.
  bool must_be_ignored_in_entry(const fs::Attributes& file);
  // FORGET, or a reply that named the inode and was not taken.
  void forget(fs::InodeNumber inode, std::uint64_t count);
  // Has the kernel write what mappings have changed, which also takes their clean pages away. So
  // for any user but root it covers only the files that this user has opened, or owns.
  Task<void> flush_mappings(std::uint32_t uid = 0);
  // Packs what is known of idle inodes. To be called between requests.
  void pack();
  // For a take-over, with the connection frozen. The successor has no lock yet, so all that is
  // restored counts as revoked. `saved` outlives the task.
  void save(SavedSession& saved);
  Task<void> restore(const SavedSession* saved);

  KernelState kernel;
  RequestGates gates{kernel};
  KernelSizes sizes{kernel, gates};
  KernelPermissions permissions{kernel, sizes};
  PageCache pages{kernel, gates, sizes};
  LeaseInvalidation lease{kernel, gates, sizes, pages};
  AttributeCache attributes{kernel};
  DentryCache dentries{kernel, sizes.reloader()};
  Pruner pruner{kernel, sizes};
};

// Takes the calls of the mount and of the file system to the parts. Until begin(), the kernel has
// nothing cached and they do nothing.
class KernelCache final : public mount::KernelCache {
 public:
  CacheParts& begin(Connection& connection, fs::Operations& operations, CacheOptions options);
  CacheParts* parts() const { return parts_.get(); }
  // The connection is another daemon's. The kernel's inodes still count as held.
  void handed_over() { is_handed_over_ = true; }
  // The directories that the kernel has not been made to follow since then.
  const std::vector<fs::InodeNumber>& missed_renames() const { return missed_renames_; }

  void hold(fs::InodeNumber inode) override;
  Task<void> drop(fs::InodeNumber inode, mount::Invalidation what) override;
  void release(fs::InodeNumber inode) override;
  void granted(fs::InodeNumber inode, bool is_intact) override;
  bool keeps_write(fs::InodeNumber inode) const override;
  Task<bool> invalidate_all(TimePoint deadline) override;
  void on_held_up(HeldUp handler) override { held_up_ = std::move(handler); }
  void attributes_changed(fs::InodeNumber inode) override;
  std::string path_of(fs::InodeNumber inode) const override;
  std::string root_path() const override;

  std::uint64_t cached_generation(fs::InodeNumber inode) const override;
  bool may_hold(fs::InodeNumber inode) const override;
  std::vector<fs::InodeNumber> cached_inodes() const override;
  bool is_directory(fs::InodeNumber inode) const override;
  fs::InodeNumber directory_of(fs::InodeNumber inode) const override;
  void prune(fs::InodeNumber inode) override;
  Task<void> follow_directory(fs::InodeNumber directory) override;
  bool caches_writes(fs::InodeNumber inode) const override;
  bool may_have_pages(fs::InodeNumber inode) const override;
  fs::Credentials credentials_of(const fs::Caller& caller,
                                 const fs::Permissions& file) const override;
  bool has_cached_owner(fs::Dentry dentry, fs::InodeNumber inode, std::uint32_t uid) const override;
  bool may_take_effect(std::uint64_t request) override;
  bool is_rename_source(fs::Dentry dentry, fs::InodeNumber file) const override;
  void renamed(fs::Dentry from, fs::Dentry to, fs::InodeNumber moved,
               fs::InodeNumber exchanged) override;
  void lost_link(fs::Dentry dentry, fs::InodeNumber inode, bool has_links) override;
  void names_are_durable(TimePoint until) override;
  void lost_data(fs::InodeNumber inode) override;

 private:
  bool is_serving() const { return parts_ != nullptr && !parts_->kernel.connection.has_ended(); }
  bool is_mounted() const { return is_serving() || is_handed_over_; }
  Task<void> until_thawed() const;

  std::unique_ptr<CacheParts> parts_;
  std::multiset<fs::InodeNumber> held_before_begin_;
  HeldUp held_up_;
  bool is_handed_over_ = false;
  std::vector<fs::InodeNumber> missed_renames_;
};

}  // namespace plumeria::fuse
