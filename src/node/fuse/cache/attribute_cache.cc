#include "node/fuse/cache/attribute_cache.h"

#include <algorithm>

#include "node/fuse/timeouts.h"
#include "runtime/base/testing/fault.h"

namespace plumeria::fuse {

Duration AttributeCache::grant(const Request& request, const fs::Attributes& attributes,
                               bool may_cache, Effect effect) {
  const fs::InodeNumber inode = attributes.inode;
  kernel_.old_files.attributes_outdated(inode);
  if (!may_cache && !planted(Fault::fuse_attributes_uncovered)) return {};
  if (!attributes.is_lasting || kernel_.inodes.is_reused(inode) || kernel_.is_leaving) return {};
  if (kernel_.is_followed(attributes)) return {};
  const Duration timeout = kernel_.old_files.limit(kernel_.now(), inode, kernel_.options.timeout);
  if (timeout == Duration()) return {};
  cached_.insert(inode);
  if (effect != Effect::creates && kernel_.handles.has_writer(inode)) beside_writer_.insert(inode);
  kernel_.in_flight.sent(kernel_.now(), request.thread, effect, inode);
  // The kernel creates the root with a mode that permits nothing. If a revoke made it ignore the
  // first reply about the root, it would refuse that caller with EACCES. So a revoke must wait for
  // this reply, as for one that creates an inode.
  if (inode == kernel_.connection.root() && !std::exchange(has_told_root_, true)) {
    kernel_.in_flight.sent(kernel_.now(), request.thread, Effect::creates, inode);
  }
  if (effect == Effect::creates || !kernel_.is_old(attributes)) return timeout;
  old_.insert(inode);
  kernel_.once_old.insert(inode);
  kernel_.old_files.attributes_cached(inode);
  return long_timeout;
}

// An access control list has no timeout that could be set to zero. To keep it out of the cache
// before a take-over, the inode is invalidated: the kernel does not cache a list if an invalidation
// came between the request and the reply.
void AttributeCache::acl_replied(fs::InodeNumber inode) {
  cached_.insert(inode);
  if (kernel_.is_leaving) kernel_.invalidate_attributes(inode);
}

std::vector<fs::InodeNumber> AttributeCache::cached() const {
  std::vector<fs::InodeNumber> all = kernel_.inodes.all();
  all.push_back(fs::root_inode);
  std::erase_if(all, [this](fs::InodeNumber inode) { return !cached_.contains(inode); });
  return all;
}

void AttributeCache::changed(fs::InodeNumber inode) {
  if (old_.contains(inode) || kernel_.is_in_flight(Effect::caches_attributes, inode)) {
    kernel_.invalidate_attributes(inode);
  }
}

void AttributeCache::written_directly(fs::InodeNumber inode) {
  if (!beside_writer_.contains(inode)) return;
  beside_writer_.erase(inode);
  kernel_.invalidate_attributes(inode);
}

void AttributeCache::opened(fs::InodeNumber inode) {
  if (!old_.contains(inode) || !kernel_.handles.has_writer(inode)) return;
  old_.erase(inode);
  kernel_.invalidate_attributes(inode);
}

void AttributeCache::removal_replied(const Request& request) {
  for (const fs::InodeNumber inode : std::exchange(lost_links_, {})) {
    kernel_.in_flight.sent(kernel_.now(), request.thread, Effect::drops_link, inode);
  }
}

bool AttributeCache::awaits_link_drop(fs::InodeNumber inode) {
  return std::ranges::count(lost_links_, inode) > 0 ||
         kernel_.is_in_flight(Effect::drops_link, inode);
}

Task<void> AttributeCache::wait_for_creation(fs::InodeNumber inode) {
  const bool is_taken = co_await kernel_.wait_until_taken(Effect::creates, inode);
  if (!is_taken) kernel_.tasks.spawn(invalidate_late(inode));
}

// Returns false if the attempt has to be repeated, because the kernel does not have the inode yet.
// It gets the inode only when the caller takes the first reply that names it.
bool AttributeCache::try_to_invalidate(fs::InodeNumber inode) {
  return kernel_.invalidate_attributes(inode) || !kernel_.inodes.contains(inode) ||
         kernel_.inodes.is_reused(inode) || planted(Fault::fuse_unknown_not_told_again);
}

Task<void> AttributeCache::revoke(fs::InodeNumber inode, bool is_done) {
  if (!cached_.contains(inode)) co_return;
  cached_.erase(inode);
  const auto is_invalidated = [this, inode] { return try_to_invalidate(inode); };
  if (!is_done) is_done = co_await kernel_.connection.poll(reply_timeout, is_invalidated);
  if (is_done) co_return;
  kernel_.report_expired_wait(inode, "the kernel to take the inode");
  kernel_.tasks.spawn(invalidate_late(inode));
}

void AttributeCache::revoke_names(fs::InodeNumber file, bool with_lease) {
  invalidate_directories(kernel_.old_files.revoked(kernel_.now(), file, with_lease));
}

bool AttributeCache::expire_short_names(fs::InodeNumber inode) {
  const auto directories = kernel_.old_files.expire_short_names(kernel_.now(), inode);
  invalidate_directories(directories);
  return !directories.empty();
}

void AttributeCache::invalidate_directories(const std::vector<fs::InodeNumber>& directories) {
  for (const fs::InodeNumber directory : directories) {
    if (cached_.contains(directory) && kernel_.invalidate_attributes(directory)) {
      cached_.erase(directory);
    }
  }
}

void AttributeCache::forget(fs::InodeNumber inode) {
  cached_.erase(inode);
  old_.erase(inode);
  beside_writer_.erase(inode);
  kernel_.once_old.erase(inode);
}

// Goes on trying in the background after a revoke has given up waiting, for history_timeout at
// most.
Task<void> AttributeCache::invalidate_late(fs::InodeNumber inode) {
  const auto is_invalidated = [this, inode] {
    return !kernel_.is_in_flight(Effect::creates, inode) && try_to_invalidate(inode);
  };
  (void)co_await kernel_.connection.poll(history_timeout, is_invalidated);
}

}  // namespace plumeria::fuse
