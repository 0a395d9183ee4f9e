// Decides for how long the kernel may cache the attributes in each reply, remembers for which
// inodes it may have done so, and invalidates them (docs/design/kernel.md, "Attributes").
//
// Threads    The executor's.
// Ownership  Borrows the KernelState.
// Errors     An invalidation is repeated if the kernel does not have the inode yet, because the
//            reply that creates it may be in flight. Any other failure is counted and logged.
#pragma once

#include <vector>

#include "node/fuse/cache/kernel_state.h"
#include "runtime/base/containers/number_set.h"

namespace plumeria::fuse {

class AttributeCache {
 public:
  explicit AttributeCache(KernelState& kernel) : kernel_(kernel) {}

  // Returns the timeout for the attributes in the reply that is about to be sent, and records that
  // reply. Zero means that they are not cached.
  // `may_cache`: the inode's lock is pinned, and the handler knows no other reason against caching.
  // `effect`: Effect::creates for a request that creates or links the file, and otherwise
  // Effect::caches_attributes.
  Duration grant(const Request& request, const fs::Attributes& attributes, bool may_cache,
                 Effect effect);
  // Records a reply that gives the kernel the inode's access control list, or says that it has
  // none. The kernel caches that answer, and drops it when the attributes are invalidated.
  void acl_replied(fs::InodeNumber inode);
  // The inodes whose attributes or access control list the kernel may have cached.
  std::vector<fs::InodeNumber> cached() const;

  // To be called before the reply to a request that has changed the inode's attributes. The kernel
  // marks its copy as stale by itself then. But it would still accept an older reply that is in
  // flight, and only an invalidation makes it ignore that.
  void changed(fs::InodeNumber inode);
  // To be called before the reply to a direct WRITE. If that is asynchronous, the kernel has marked
  // its copy as stale only when it sent the request, and keeps what it has been told since.
  void written_directly(fs::InodeNumber inode);
  // To be called before the reply to an OPEN. If the file has a writer now, this invalidates
  // attributes that have long_timeout, because a writer changes them in too many ways to track.
  void opened(fs::InodeNumber inode);
  // Records that an UNLINK or RENAME has removed one name of a file that has further links.
  // removal_replied() must follow, just before the reply to that request.
  void lost_link(fs::InodeNumber inode) { lost_links_.push_back(inode); }
  void removal_replied(const Request& request);
  // Whether the kernel has yet to decrement its link count for such a removal. Until it has, it
  // must not be given the new count, or it would count the removal twice.
  bool awaits_link_drop(fs::InodeNumber inode);

  // The first step of a revoke. Waits, for reply_timeout at most, until the kernel has taken the
  // replies that create the inode. The kernel caches their attributes despite any invalidation.
  Task<void> wait_for_creation(fs::InodeNumber inode);
  // The last step of a revoke: invalidates the attributes if they may be cached. `is_done`: the
  // revoke has invalidated pages, which has invalidated the attributes too.
  Task<void> revoke(fs::InodeNumber inode, bool is_done);
  // If names of the file have long_timeout, schedules their expiry (OldFiles::revoked()), and
  // invalidates the attributes of their directories. Every path to those names then begins with a
  // GETATTR, which waits for the expiry.
  void revoke_names(fs::InodeNumber file, bool with_lease);
  // Does what revoke_names() does, but for the inode's names whose short timeout may still be
  // running. Returns whether there were any.
  bool expire_short_names(fs::InodeNumber inode);
  // The kernel has forgotten the inode.
  void forget(fs::InodeNumber inode);

 private:
  void invalidate_directories(const std::vector<fs::InodeNumber>& directories);
  bool try_to_invalidate(fs::InodeNumber inode);
  Task<void> invalidate_late(fs::InodeNumber inode);

  KernelState& kernel_;
  NumberSet<fs::InodeNumber> cached_;
  NumberSet<fs::InodeNumber> old_;            // the inodes whose attributes may have long_timeout
  NumberSet<fs::InodeNumber> beside_writer_;  // those that were granted while the file had a writer
  std::vector<fs::InodeNumber> lost_links_;   // from lost_link() until removal_replied()
  bool has_told_root_ = false;
};

}  // namespace plumeria::fuse
