// Corrects the mode, owner, group and link count of the kernel's inode before a reply is sent
// (docs/design/kernel.md, "Permissions"). KnownInodes records what the kernel has; this class acts.
//
// The kernel checks a caller against its cached inode, and may ignore the attributes in a reply. If
// the daemon only replied with the new values, a caller could pass with a permission that another
// mount has withdrawn. So the daemon first has one of its own threads reload the inode (Reloader).
// After that it no longer matters whether the kernel takes the reply.
//
// Threads    The executor's.
// Ownership  Borrows the arguments of its constructor.
#pragma once

#include <cstdint>

#include "node/fuse/cache/kernel_sizes.h"
#include "node/fuse/cache/kernel_state.h"

namespace plumeria::fuse {

class KernelPermissions {
 public:
  KernelPermissions(KernelState& kernel, KernelSizes& sizes) : kernel_(kernel), sizes_(sizes) {}

  // Whether the kernel may have other permissions than `file`, or a lower link count.
  bool need_correction(const fs::Attributes& file);

  enum class Outcome : std::uint8_t {
    corrected,
    ignored,        // The kernel has ignored the reply to the reload too. Try again.
    awaits_caller,  // A reply in flight would undo the correction. Drop the pins and try again.
    unreachable,    // No thread of the daemon can open the inode.
  };
  // Makes one attempt to give the kernel the permissions and the link count of `file`. Requires:
  // the file's lock stays held throughout, and the kernel has the file's true size already.
  Task<Outcome> try_to_correct(fs::Attributes file);
  // Takes the directory's lock, and corrects the kernel's inode if that is needed. Returns false if
  // the inode is unreachable, or if the attempts have failed for cache_timeout_max.
  Task<bool> correct_directory(fs::InodeNumber directory);

  // The fallback for a GETATTR whose correction has failed, to be called just before its reply.
  // Returns true if the kernel is going to take that reply; the next revoke then waits until it
  // has. Returns false if the kernel may ignore it, and the request must then get ESTALE.
  // `invalidations` is the value that KernelState::invalidations_of() had when the request arrived.
  bool rely_on_reply(const Request& request, const fs::Attributes& file,
                     std::uint32_t invalidations);

  // To be called on arrival of a request, such as SETATTR, whose caller has the inode locked in the
  // kernel. Sets the request's Caller::checked to the permissions against which the kernel has
  // checked that caller, if they are known. The request also counts as a barrier.
  void locked_by(Request& request, fs::InodeNumber inode);
  // To be called before a reply whose attributes the kernel takes even after an invalidation, such
  // as that to a SETATTR or LINK.
  void will_take(const Request& request, const fs::Attributes& file);

 private:
  bool may_be_overwritten(fs::InodeNumber inode, Duration unseen_timeout);
  Task<void> confirm_when_taken(fs::Attributes file, std::uint32_t invalidations);

  KernelState& kernel_;
  KernelSizes& sizes_;
};

}  // namespace plumeria::fuse
