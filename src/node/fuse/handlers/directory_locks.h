// Gives each open directory a handle, and passes its flock(2), of which the lock hook tells, on to
// LockRequests (docs/design/application-locks.md, "Locks on directories").
//
// Invariant  The kernel takes a lock of its own after each grant. That one is never stronger than
//            the handle's lock at the lock service, or it could refuse what has been granted.
// Threads    The executor's.
// Ownership  Borrows the arguments of its constructor.
#pragma once

#include "node/fuse/handlers/handler.h"
#include "node/fuse/handlers/lock_requests.h"

namespace plumeria::fuse {

class DirectoryLocks : public Handler {
 public:
  DirectoryLocks(CacheParts& cache, LockRequests& locks, const mount::LockHolders& holders)
      : Handler(cache), locks_(locks), holders_(holders) {}

  static bool is_its_handle(std::uint64_t handle) { return handle / first_handle == 1; }

  // These answer OPENDIR, RELEASEDIR, and a SETLK or SETLKW that the hook has caused.
  void open(const Request& request);
  Task<void> release(Request request, fuse_release_in in);
  Task<void> set(Request request, fuse_lk_in in);

 private:
  static constexpr std::uint64_t first_handle = 1ull << 61;  // between files' and snapshots'

  Task<void> weaken_kernel_lock(fuse_lk_in in, int operation);

  LockRequests& locks_;
  const mount::LockHolders& holders_;
};

}  // namespace plumeria::fuse
