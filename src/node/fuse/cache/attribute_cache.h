// Which attributes the kernel may have cached, and their invalidation (docs/design/kernel.md,
// "Attributes").
//
// Threads    The executor's.
// Ownership  Borrows the KernelState.
// Errors     An invalidation that finds no inode is repeated. Any other failure is reported.
#pragma once

#include <vector>

#include "node/fuse/cache/kernel_state.h"
#include "runtime/base/containers/number_set.h"

namespace plumeria::fuse {

class AttributeCache {
 public:
  explicit AttributeCache(KernelState& kernel) : kernel_(kernel) {}

  // The timeout for attributes in a reply that is sent next. `may_cache`: their lock is pinned, and
  // nothing else forbids it. `effect` is caches_attributes or creates.
  Duration grant(const Request& request, const fs::Attributes& attributes, bool may_cache,
                 Effect effect);
  // The kernel caches an access control list, or that there is none, along with the attributes.
  void acl_replied(fs::InodeNumber inode);
  std::vector<fs::InodeNumber> cached() const;

  // Before the reply to a request of this mount that has changed the attributes. The kernel then
  // expires its copy, but would still take an older reply that is in flight.
  void changed(fs::InodeNumber inode);
  // Before the reply to an OPEN. Writers change attributes in too many ways for a long timeout.
  void opened(fs::InodeNumber inode);
  // A removal has left the file with other links. removal_replied() follows.
  void lost_link(fs::InodeNumber inode) { lost_links_.push_back(inode); }
  void removal_replied(const Request& request);
  // Whether the kernel is still going to take one off the number of links. It must not be given the
  // present number before that.
  bool awaits_link_drop(fs::InodeNumber inode);

  // A revoke: first waits for the replies that no invalidation could overrule.
  Task<void> wait_for_creation(fs::InodeNumber inode);
  // `is_done`: an invalidation of pages has invalidated the attributes already.
  Task<void> revoke(fs::InodeNumber inode, bool is_done);
  // Makes every path to a name of the file that has a long timeout begin with a GETATTR of its
  // directory. See OldFiles::revoked().
  void revoke_names(fs::InodeNumber file, bool with_lease);
  // The same for the names with a short timeout. Returns whether there are any.
  bool expire_short_names(fs::InodeNumber inode);
  void forget(fs::InodeNumber inode);

 private:
  void invalidate_directories(const std::vector<fs::InodeNumber>& directories);
  bool try_to_invalidate(fs::InodeNumber inode);
  Task<void> invalidate_late(fs::InodeNumber inode);

  KernelState& kernel_;
  NumberSet<fs::InodeNumber> cached_;
  NumberSet<fs::InodeNumber> old_;  // Their attributes may have long_timeout.
  std::vector<fs::InodeNumber> lost_links_;
  bool has_told_root_ = false;
};

}  // namespace plumeria::fuse
