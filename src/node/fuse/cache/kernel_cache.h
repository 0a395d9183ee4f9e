// Keeps the caches of one mount's kernel coherent with other mounts. This header puts the parts of
// fuse/cache together; docs/design/kernel.md explains the races that they prevent.
//
// The classes in policy/ keep records and decide, without any I/O. The others act on the decisions:
//
//   subject       records and decisions         actions
//   dentries      DentryTable, OldFiles         DentryCache, DirectoryChecks
//   renames       InodeNames                    FormerNames, DirectoryMoves
//   attributes    RepliesInFlight               AttributeCache
//   permissions   KnownInodes                   KernelPermissions, Reloader
//   sizes         SizeBelief                    KernelSizes, Reloader
//   appends                                     Appends
//   pages         PageGate, OpenHandles,        RequestGates, PageCache, LeaseInvalidation
//                 RetainedPages
//
// Threads    The executor's.
// Ownership  Borrows the connection and the operations, which outlive it.
#pragma once

#include <functional>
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
#include "node/fuse/cache/read_tracker.h"
#include "node/fuse/cache/request_gates.h"
#include "node/mount/kernel_cache.h"

namespace plumeria::fuse {

// All parts, as the handlers of requests use them. It exists once the session has been started, or
// has been restored in a take-over.
struct CacheParts {
  CacheParts(Connection& connection, fs::Operations& operations, CacheOptions options)
      : kernel(connection, operations, options) {}

  // To be called for every request when it arrives.
  void heard_from(Request& request);
  // Whether the kernel must be made to ignore these attributes in the reply to a GETATTR or LOOKUP.
  // The handler does that by invalidating the inode just before it replies. There are three
  // reasons:
  // - The size may differ from the kernel's while the file has an O_RDWR handle. The kernel would
  //   cut pages off without keeping writers out.
  // - A WRITE is still invalidating its pages, and its new size must not be seen before that ends.
  // - The kernel has yet to decrement the link count for a removal.
  bool must_be_ignored(const fs::Attributes& file);
  // The stricter test for a LOOKUP or READDIRPLUS, which must never change the size of an open
  // file. Its caller would cut the pages off at a time that the daemon does not learn, perhaps only
  // after the next append.
  bool must_be_ignored_in_entry(const fs::Attributes& file);
  // Takes `count` lookups from the inode, and forgets it in all parts if none is left. It is for a
  // FORGET, and for a reply that named the inode but that the kernel has refused.
  void forget(fs::InodeNumber inode, std::uint64_t count);
  // Has the kernel write back the pages that mappings have made dirty. That may also evict the
  // clean pages of those files. So unless `uid` is root, it covers only the files that this user
  // owns or has opened with O_RDWR.
  Task<void> flush_mappings(std::uint32_t uid = 0);
  // Moves the records of idle inodes into their compact form. To be called between requests.
  void pack();
  // For a take-over, while the connection is frozen. The successor has no lock yet, so restore()
  // treats everything as revoked. `saved` must outlive the task.
  void save(SavedSession& saved);
  Task<void> restore(const SavedSession* saved);

  KernelState kernel;
  RequestGates gates{kernel};
  KernelSizes sizes{kernel, gates};
  KernelPermissions permissions{kernel, sizes};
  Appends appends{kernel, gates, sizes};
  PageCache pages{kernel, gates, sizes, appends};
  LeaseInvalidation lease{kernel, gates, sizes, pages};
  AttributeCache attributes{kernel};
  DentryCache dentries{kernel, sizes.reloader()};
  Pruner pruner{kernel, sizes};
  ReadTracker reads{kernel, gates, sizes};
  // Set by FileNotices, for as long as that exists. See the same names in fs::Upcalls.
  std::function<void(const lock::FileChange&, Callback done)> follow_file;
  std::function<void(fs::InodeNumber, Callback done)> after_closes;
  // The files of mount::KernelCache::catch_up() that are not corrected yet, and when it was called.
  std::size_t catching_up = 0;
  TimePoint catching_up_since{};
};

// Passes the calls of the mount (mount/kernel_cache.h) and of the file system (fs::Upcalls) on to
// the parts. Before begin() the kernel has cached nothing, so a revoke has nothing to invalidate.
class KernelCache final : public mount::KernelCache {
 public:
  CacheParts& begin(Connection& connection, fs::Operations& operations, CacheOptions options);
  CacheParts* parts() const { return parts_.get(); }
  // Records that a successor has taken the connection over. The kernel's inodes still count as held
  // by this mount, so that no other mount frees them before the successor protects them.
  void handed_over() { is_handed_over_ = true; }
  // The directories that other mounts have renamed since handed_over(). The successor has to make
  // the kernel follow them.
  const std::vector<fs::InodeNumber>& missed_renames() const { return missed_renames_; }

  void hold(fs::InodeNumber inode) override;
  Task<void> drop(fs::InodeNumber inode, mount::Invalidation what) override;
  void release(fs::InodeNumber inode) override;
  void granted(fs::InodeNumber inode, bool is_intact) override;
  bool keeps_write(fs::InodeNumber inode) const override;
  bool may_be_appending(fs::InodeNumber inode) const override;
  void catch_up() override;
  Task<bool> invalidate_all(TimePoint deadline) override;
  Task<void> write_pages_back(fs::InodeNumber inode) override;
  std::vector<fs::InodeNumber> mapped_files() const override;
  void on_held_up(HeldUp handler) override { held_up_ = std::move(handler); }
  void attributes_changed(fs::InodeNumber inode) override;
  std::string path_of(fs::InodeNumber inode) const override;
  fs::InodeNumber inode_at(fs::Dentry dentry) const override;
  std::string name_of(fs::InodeNumber inode) const override;
  bool is_doubtful(fs::InodeNumber inode, fs::Dentry dentry) const override;
  std::string root_path() const override;

  std::uint64_t cached_generation(fs::InodeNumber inode) const override;
  bool may_hold(fs::InodeNumber inode) const override;
  std::vector<fs::InodeNumber> cached_inodes() const override;
  bool is_directory(fs::InodeNumber inode) const override;
  fs::InodeNumber directory_of(fs::InodeNumber inode) const override;
  bool has_old_file(fs::Dentry dentry, fs::InodeNumber inode) const override;
  void prune(fs::InodeNumber inode) override;
  void prune_unused(fs::InodeNumber inode) override;
  Task<void> follow_directory(fs::InodeNumber directory) override;
  void follow_file(const lock::FileChange& change, Callback done) override;
  void access_time_changed(fs::InodeNumber inode) override;
  void after_closes(fs::InodeNumber inode, Callback done) override;
  bool caches_writes(fs::InodeNumber inode) const override;
  bool may_have_pages(fs::InodeNumber inode) const override;
  bool may_have_dirty_pages(fs::InodeNumber inode) const override;
  fs::Credentials credentials_of(const fs::Caller& caller,
                                 const fs::Permissions& file) const override;
  bool has_cached_owner(fs::Dentry dentry, fs::InodeNumber inode, std::uint32_t uid) const override;
  bool may_take_effect(std::uint64_t request) override;
  bool is_unanswered(std::uint64_t request) const override;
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
