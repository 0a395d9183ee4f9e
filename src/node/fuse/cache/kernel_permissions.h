// Makes the kernel's inode have a file's true mode, owner, group and link count before a reply is
// sent (docs/design/kernel.md, "Permissions"). The kernel may ignore the attributes in the reply
// itself, and would then check its caller against former ones. KnownInodes keeps the record; this
// class acts on it.
//
// Threads    The executor's.
// Ownership  Borrows everything that it is made with.
#pragma once

#include <cstdint>

#include "node/fuse/cache/kernel_sizes.h"
#include "node/fuse/cache/kernel_state.h"

namespace plumeria::fuse {

class KernelPermissions {
 public:
  KernelPermissions(KernelState& kernel, KernelSizes& sizes) : kernel_(kernel), sizes_(sizes) {}

  bool need_correction(const fs::Attributes& file);

  enum class Outcome : std::uint8_t {
    corrected,
    ignored,        // The kernel has ignored the daemon's own request too. Try again.
    awaits_caller,  // A caller has yet to take a reply with former values. Try again, without pins.
    unreachable,    // No thread of the daemon can get at the inode.
  };
  // One attempt. Requires: the file's lock stays held, and the kernel has the file's true size.
  Task<Outcome> try_to_correct(fs::Attributes file);
  // Takes the lock of a directory, and corrects it. Returns false if that has failed.
  Task<bool> correct_directory(fs::InodeNumber directory);

  // For a GETATTR whose correction has failed, just before its reply. Returns whether the kernel is
  // going to take that reply. `invalidations` is KernelState::invalidations_of() at its arrival.
  bool rely_on_reply(const Request& request, const fs::Attributes& file,
                     std::uint32_t invalidations);

  // A request arrives whose caller has the inode locked, and may have been checked as its owner.
  // Sets Caller::checked.
  void locked_by(Request& request, fs::InodeNumber inode);
  // The next reply has attributes that the kernel takes even after an invalidation.
  void will_take(const Request& request, const fs::Attributes& file);

 private:
  bool may_be_overwritten(fs::InodeNumber inode, Duration unseen_timeout);
  Task<void> confirm_when_taken(fs::Attributes file, std::uint32_t invalidations);

  KernelState& kernel_;
  KernelSizes& sizes_;
};

}  // namespace plumeria::fuse
