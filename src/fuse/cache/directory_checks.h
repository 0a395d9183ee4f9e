// Compares the cached dentries of a directory with its entries after a revoke, and invalidates
// those that differ (docs/kernel.md, "Dentries"). DentryTable and CheckWaiters decide; this class
// acts.
//
// Threads    The executor's. Invalidations sleep in the kernel on threads of the pool.
// Ownership  Borrows everything that it is made with.
// Errors     If an invalidation fails or stays blocked, that is reported, and callers wait until
//            the dentries have timed out.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "fuse/cache/directory_moves.h"
#include "fuse/cache/kernel_state.h"
#include "fuse/cache/policy/check_waiters.h"
#include "fuse/cache/policy/dentry_table.h"

namespace plumeria::fuse {

// Invalidates these dentries on a thread. The call's error is the first one that matters.
std::shared_ptr<BlockingCall> invalidate_dentries(Connection& connection, std::vector<Name> names);

class DirectoryChecks {
 public:
  DirectoryChecks(KernelState& kernel, DentryTable& table, DirectoryMoves& moves)
      : kernel_(kernel), table_(table), moves_(moves) {}

  // For a GETATTR of a directory: waits until its caller can find no stale dentry in it. Fails if
  // the directory cannot be read. Requires: nothing is pinned.
  Task<Status> wait(Request request);

  // What tells the holder of a directory from other callers; see CheckWaiters.
  //
  // This LOOKUP is for a dentry that has not timed out.
  void revalidates(const Request& request);
  void call_ends(std::uint32_t thread) { revalidating_.erase(thread); }
  // A request is being answered whose caller has the directory locked.
  void is_locked(fs::InodeNumber directory);

 private:
  struct Check {
    explicit Check(Executor& executor) : changed(executor) {}
    CheckWaiters waiters;
    Status status;
    bool is_over = false;
    bool has_timed_out = false;  // Nobody waits for it any more.
    Event changed;
  };

  Task<void> run(fs::InodeNumber directory, std::shared_ptr<Check> check);
  Task<Status> compare_and_invalidate(fs::InodeNumber directory, Check* check);
  Task<bool> wait_for_moves(fs::InodeNumber directory, std::vector<fs::InodeNumber> moved,
                            Check* check);
  void release_holder(fs::InodeNumber directory, Duration blocked, Check* check);
  Task<void> invalidate(fs::InodeNumber directory, std::vector<Name> stale, Check* check);

  KernelState& kernel_;
  DentryTable& table_;
  DirectoryMoves& moves_;
  std::map<fs::InodeNumber, std::shared_ptr<Check>> checks_;
  struct Revalidation {
    fs::InodeNumber directory{};
    TimePoint when{};
  };
  std::map<std::uint32_t, Revalidation> revalidating_;  // by thread
  TaskScope tasks_;
};

}  // namespace plumeria::fuse
