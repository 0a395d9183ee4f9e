#include "node/fuse/cache/kernel_cache.h"

#include <sys/stat.h>

#include <algorithm>

#include "file_system/fs/journal/journal.h"
#include "node/fuse/connection/thread_state.h"
#include "node/fuse/protocol/wire.h"
#include "runtime/base/testing/fault.h"

namespace plumeria::fuse {
namespace {

// A loop over all inodes pauses after this many. There may be millions, and the executor has to
// renew the lease meanwhile.
constexpr std::size_t inodes_at_once = 4096;

template <class Record, class Restore>
Task<void> restore_each(CacheParts* cache, const std::vector<Record>* records, Restore restore) {
  for (std::size_t count = 0; const Record& record : *records) {
    restore(record);
    cache->pack();
    if (++count % inodes_at_once == 0) co_await cache->kernel.connection.pause(cache->kernel.now());
  }
}

}  // namespace

void CacheParts::heard_from(Request& request) {
  kernel.in_flight.heard_from(request.thread);
  sizes.heard_from(request);
  dentries.heard_from(request);
  const bool is_for_owner = request.opcode == FUSE_SETATTR || request.opcode == FUSE_SETXATTR ||
                            request.opcode == FUSE_REMOVEXATTR;
  if (is_for_owner) permissions.locked_by(request, request.inode);
  // These callers have the inode locked too.
  if (request.opcode == FUSE_FSYNC || request.opcode == FUSE_LSEEK ||
      request.opcode == FUSE_FALLOCATE) {
    kernel.open_appends.erase(request.inode);
  }
  // After a READ the kernel wants a new access time, and the reply to a SETATTR has no timeout.
  if (request.opcode == FUSE_READ || request.opcode == FUSE_SETATTR) {
    kernel.old_files.attributes_outdated(request.inode);
  }
}

bool CacheParts::must_be_ignored(const fs::Attributes& file) {
  const bool may_cut_writes =
      kernel.handles.may_be_mapped(file.inode) && !sizes.is_exact(file.inode, file.size);
  return may_cut_writes || pages.is_settling(file.inode) || attributes.awaits_link_drop(file.inode);
}

bool CacheParts::must_be_ignored_in_entry(const fs::Attributes& file) {
  return must_be_ignored(file) ||
         (kernel.handles.is_open(file.inode) && !sizes.is_exact(file.inode, file.size));
}

// The root gets lookups when it is found as a parent, but the kernel keeps it even when those are
// forgotten. So its records stay.
void CacheParts::forget(fs::InodeNumber inode, std::uint64_t count) {
  // Lookups that remain belong to replies in flight, which will create the kernel's inode anew. Any
  // invalidation since those replies was lost with the evicted inode, and has to be repeated.
  if (!kernel.inodes.remove(inode, count)) return kernel.invalidate_when_made(inode);
  if (inode == fs::root_inode) return;
  dentries.forget(inode);
  attributes.forget(inode);
  kernel.retained.dropped(inode);
  kernel.handles.forget(inode);
  pages.forget(inode);
  sizes.forget(inode);
  gates.forget(inode);
  pruner.forget(inode);
  kernel.operations.forget(inode);
}

Task<void> CacheParts::flush_mappings(std::uint32_t uid) {
  std::vector<fs::InodeNumber> files;
  for (const auto& [inode, users] : kernel.handles.mappers()) {
    if (uid == 0 || users.contains(uid) || users.contains(OpenHandles::unknown_user) ||
        kernel.inodes.permissions(inode).uid == uid) {
      files.push_back(inode);
    }
  }
  for (const fs::InodeNumber inode : files) co_await pages.write_back(inode);
}

void CacheParts::pack() {
  kernel.inodes.pack();
  gates.pack();
  sizes.pack();
}

void CacheParts::save(SavedSession& saved) {
  sizes.reloader().save(saved);
  kernel.inodes.save(saved.inodes, saved.permissions);
  saved.sizes = sizes.save();
  saved.appends = appends.save();
  saved.closed_with_pages = gates.closed_files_with_pages();
  saved.names = kernel.names.save();
  saved.dentries = dentries.save();
  saved.old_names = kernel.old_files.save(saved.names);
  saved.handles = kernel.handles.save();
}

Task<void> CacheParts::restore(const SavedSession* saved) {
  const TimePoint now = kernel.now();
  const auto of_inode = [this](const auto& inode) { kernel.inodes.restore(inode); };
  const auto of_size = [this](const SavedSize& size) { sizes.restore(size); };
  const auto of_name = [&](const SavedName& name) { kernel.names.restore(now, name); };
  const auto of_old_name = [&](const SavedLink& name) {
    kernel.old_files.restore(now, name);
    kernel.once_old.insert(name.inode);
  };
  const auto of_pages = [this](fs::InodeNumber inode) {
    // Which pages are cached is not known, so this is the largest range that a packed gate can
    // hold.
    gates[inode].stored({0, UINT32_MAX * page_size});
    kernel.retained.distrust(inode);
  };
  co_await restore_each(this, &saved->inodes, of_inode);
  kernel.inodes.restore(SavedPermissions{.inode = fs::root_inode, .mode = S_IFDIR});
  co_await restore_each(this, &saved->permissions, of_inode);
  co_await restore_each(this, &saved->sizes, of_size);
  co_await restore_each(this, &saved->names, of_name);
  co_await restore_each(this, &saved->old_names, of_old_name);
  co_await restore_each(this, &saved->closed_with_pages, of_pages);
  NumberSet<fs::InodeNumber> files;
  for (const SavedDentry& dentry : saved->dentries) {
    dentries.restore(dentry);
    const fs::InodeNumber inode = dentry.link.inode;
    if (kernel.inodes.is_directory(inode) || files.contains(inode)) continue;
    files.insert(inode);
    attributes.expire_short_names(inode);
  }
  for (const SavedHandle& handle : saved->handles) {
    kernel.handles.opening(handle.inode);
    kernel.handles.opened(handle.inode, handle.handle, handle.flags);
    gates.disturb(handle.inode);
    // A WRITE that is passed on may have any size that the kernel has had.
    sizes.doubt_end(handle.inode, /*are_unknown=*/true);
    // A READ that is passed on may have pinned a page that the pause has dropped.
    kernel.handles.has_pages(handle.inode);
  }
  for (const SavedAppend& append : saved->appends) appends.restore(append);
  sizes.reloader().restore(*saved);
}

CacheParts& KernelCache::begin(Connection& connection, fs::Operations& operations,
                               CacheOptions options) {
  CHECK(parts_ == nullptr);
  parts_ = std::make_unique<CacheParts>(connection, operations, options);
  for (const fs::InodeNumber inode : std::exchange(held_before_begin_, {})) hold(inode);
  return *parts_;
}

void KernelCache::hold(fs::InodeNumber inode) {
  if (parts_ != nullptr) return parts_->pages.hold(inode);
  held_before_begin_.insert(inode);
}

void KernelCache::release(fs::InodeNumber inode) {
  if (parts_ != nullptr) return parts_->pages.release(inode);
  held_before_begin_.erase(held_before_begin_.find(inode));
}

Task<void> KernelCache::until_thawed() const {
  return parts_ == nullptr ? Task<void>() : parts_->kernel.connection.until_thawed();
}

Task<void> KernelCache::drop(fs::InodeNumber inode, mount::Invalidation what) {
  co_await until_thawed();
  if (!is_serving() || planted(Fault::kernel_invalidation_left_out)) co_return;
  ++parts_->kernel.drops;
  // The operation that held the last pin has not sent its reply yet. It must do so first.
  co_await yield_to(parts_->kernel.connection.executor());
  co_await parts_->attributes.wait_for_creation(inode);
  const bool has_invalidated = co_await parts_->pages.drop(inode, what);
  if (what.attributes || what.names) parts_->dentries.revoked(inode);
  if (what.attributes) {
    parts_->attributes.revoke_names(inode, /*with_lease=*/false);
    KernelState& kernel = parts_->kernel;
    if (!kernel.is_alone() && kernel.inodes.contains(inode) && !kernel.inodes.is_directory(inode)) {
      if (parts_->attributes.expire_short_names(inode)) parts_->dentries.names_expire(inode);
      parts_->sizes.reloader().prepare();
    }
    co_await parts_->reads.uncache_link(inode);
    co_await parts_->attributes.revoke(inode, has_invalidated);
    // Requests that are waiting in the device are read before the counter grows. That lets
    // KernelPermissions::rely_on_reply() see that this invalidation came after them.
    if (!kernel.options.opens_by_handle) co_await kernel.connection.drain_waiting();
    ++kernel.invalidations_of(inode);
  }
  --parts_->kernel.drops;
}

void KernelCache::granted(fs::InodeNumber inode, bool is_intact) {
  if (is_serving()) parts_->pages.granted(inode, is_intact);
}

bool KernelCache::keeps_write(fs::InodeNumber inode) const {
  const PageGate* gate = is_serving() ? parts_->gates.find(inode) : nullptr;
  return gate != nullptr && gate->keeps_write();
}

bool KernelCache::may_be_appending(fs::InodeNumber inode) const {
  return is_serving() && parts_->appends.is_open(inode);
}

void KernelCache::catch_up() {
  if (!is_serving() || parts_->kernel.is_alone()) return;
  parts_->catching_up_since = parts_->kernel.now();
  for (const fs::InodeNumber inode : parts_->kernel.handles.open_files()) {
    ++parts_->catching_up;
    follow_file({raw(inode)}, [parts = parts_.get()] { --parts->catching_up; });
  }
}

void KernelCache::follow_file(const lock::FileChange& change, Callback done) {
  if (is_serving() && parts_->follow_file) return parts_->follow_file(change, std::move(done));
  done();
}

// Only the attributes of old files last for more than a second, and none during a take-over.
void KernelCache::access_time_changed(fs::InodeNumber inode) {
  if (!is_serving() || parts_->kernel.is_leaving || parts_->kernel.connection.is_frozen()) return;
  parts_->kernel.old_files.attributes_outdated(inode);
  parts_->kernel.invalidate_when_made(inode);
}

void KernelCache::after_closes(fs::InodeNumber inode, Callback done) {
  if (is_serving() && parts_->after_closes) parts_->after_closes(inode, std::move(done));
}

Task<bool> KernelCache::invalidate_all(TimePoint deadline) {
  co_await until_thawed();
  if (!is_serving()) co_return true;
  parts_->dentries.revoke_all();
  const bool is_in_time = co_await parts_->lease.run(deadline, &held_up_);
  // Expiring the names of old files may go on beyond the deadline. The attributes of all
  // directories are invalidated, so no path passes through one until the mount has a lease again.
  std::size_t count = 0;
  for (const fs::InodeNumber inode : parts_->kernel.inodes.all()) {
    parts_->attributes.revoke_names(inode, /*with_lease=*/true);
    if (++count % inodes_at_once == 0) co_await yield_to(parts_->kernel.connection.executor());
  }
  co_return is_in_time;
}

Task<void> KernelCache::write_pages_back(fs::InodeNumber inode) {
  co_await until_thawed();
  if (is_serving()) co_await parts_->pages.write_back(inode);
}

std::vector<fs::InodeNumber> KernelCache::mapped_files() const {
  if (!is_serving()) return {};
  const auto& mapped = parts_->kernel.handles.with_mapped_pages();
  std::vector<fs::InodeNumber> files(mapped.begin(), mapped.end());
  std::ranges::sort(files);
  return files;
}

void KernelCache::attributes_changed(fs::InodeNumber inode) {
  if (is_serving()) parts_->kernel.invalidate_attributes(inode);
}

std::string KernelCache::path_of(fs::InodeNumber inode) const {
  return parts_ != nullptr ? parts_->kernel.path_of(inode) : mount::KernelCache::path_of(inode);
}

fs::InodeNumber KernelCache::inode_at(fs::Dentry dentry) const {
  return parts_ != nullptr ? parts_->kernel.names.inode_at(dentry) : no_inode;
}

std::string KernelCache::name_of(fs::InodeNumber inode) const {
  return parts_ != nullptr ? parts_->kernel.names.last_name(inode).value_or(Name()).text : "";
}

bool KernelCache::is_doubtful(fs::InodeNumber inode, fs::Dentry dentry) const {
  return parts_ != nullptr && parts_->kernel.names.is_doubtful(inode, dentry);
}

std::string KernelCache::root_path() const {
  return parts_ != nullptr ? parts_->kernel.connection.device().root_path() : "";
}

Task<void> KernelCache::follow_directory(fs::InodeNumber directory) {
  co_await until_thawed();
  if (is_handed_over_) missed_renames_.push_back(directory);
  if (!is_serving()) co_return;
  co_await parts_->dentries.follow_directory(directory);
  const bool is_correct = co_await parts_->permissions.correct_directory(directory);
  if (!is_correct) parts_->attributes.expire_short_names(directory);
}

std::uint64_t KernelCache::cached_generation(fs::InodeNumber inode) const {
  return parts_ == nullptr ? 0 : parts_->kernel.inodes.generation(inode);
}

bool KernelCache::caches_writes(fs::InodeNumber inode) const {
  return parts_ != nullptr && parts_->kernel.handles.has_cached_writer(inode);
}

bool KernelCache::may_have_pages(fs::InodeNumber inode) const {
  const PageGate* gate = is_serving() ? parts_->gates.find(inode) : nullptr;
  return gate != nullptr && gate->may_have_cached() && !parts_->kernel.retained.is_stale(inode);
}

bool KernelCache::may_have_dirty_pages(fs::InodeNumber inode) const {
  return is_serving() && parts_->pages.may_have_dirty_pages(inode);
}

bool KernelCache::may_hold(fs::InodeNumber inode) const {
  return is_mounted() && parts_->kernel.inodes.contains(inode);
}

std::vector<fs::InodeNumber> KernelCache::cached_inodes() const {
  return is_mounted() ? parts_->kernel.inodes.all() : std::vector<fs::InodeNumber>();
}

bool KernelCache::is_directory(fs::InodeNumber inode) const {
  return is_mounted() && parts_->kernel.inodes.is_directory(inode);
}

fs::InodeNumber KernelCache::directory_of(fs::InodeNumber inode) const {
  return is_serving() ? parts_->kernel.names.last_parent(inode) : no_inode;
}

bool KernelCache::has_old_file(fs::Dentry dentry, fs::InodeNumber inode) const {
  return is_serving() && parts_->kernel.old_files.is_cached(parts_->kernel.now(), dentry, inode);
}

void KernelCache::prune_unused(fs::InodeNumber inode) {
  if (is_serving() && !parts_->kernel.connection.is_frozen()) parts_->pruner.prune_unused(inode);
}

void KernelCache::prune(fs::InodeNumber inode) {
  if (is_serving() && !parts_->kernel.connection.is_frozen()) parts_->pruner.prune(inode);
}

fs::Credentials KernelCache::credentials_of(const fs::Caller& caller,
                                            const fs::Permissions& file) const {
  return fuse::credentials_of(caller, file);
}

// If the mount is alone, the kernel has seen every change, and so has the true owner.
bool KernelCache::has_cached_owner(fs::Dentry dentry, fs::InodeNumber inode,
                                   std::uint32_t uid) const {
  const KernelState& kernel = parts_->kernel;
  return kernel.is_alone() ||
         (kernel.names.inode_at(dentry) == inode && kernel.inodes.checked_owner(inode) == uid);
}

bool KernelCache::may_take_effect(std::uint64_t request) {
  return parts_->sizes.may_take_effect(request) && parts_->appends.may_take_effect(request) &&
         parts_->kernel.connection.replies().may_take_effect(request);
}

bool KernelCache::is_unanswered(std::uint64_t request) const {
  static_assert(resend_bit == fs::Journal::resent);
  if (parts_ == nullptr) return false;
  const auto& unanswered = parts_->kernel.connection.replies().unanswered();
  return unanswered.contains(request) || unanswered.contains(request | resend_bit);
}

bool KernelCache::is_rename_source(fs::Dentry dentry, fs::InodeNumber file) const {
  return parts_->dentries.may_rename(dentry, file);
}

void KernelCache::renamed(fs::Dentry from, fs::Dentry to, fs::InodeNumber moved,
                          fs::InodeNumber exchanged) {
  parts_->dentries.renamed(from, to, moved, exchanged);
  parts_->attributes.changed(moved);
  if (exchanged != no_inode) parts_->attributes.changed(exchanged);
}

void KernelCache::lost_link(fs::Dentry dentry, fs::InodeNumber inode, bool has_links) {
  parts_->dentries.changes(dentry, inode);
  KernelState& kernel = parts_->kernel;
  kernel.inodes.will_drop_link(kernel.is_alone() ? inode : kernel.names.inode_at(dentry));
  if (has_links) parts_->attributes.lost_link(inode);
}

void KernelCache::names_are_durable(TimePoint until) {
  if (is_serving()) parts_->dentries.names_are_durable(until);
}

void KernelCache::lost_data(fs::InodeNumber inode) {
  if (is_serving()) parts_->pages.discard_soon(inode);
}

}  // namespace plumeria::fuse
