// Compares the cached dentries of a directory with its entries after a revoke, and takes those that
// differ out of use (docs/design/kernel.md, "Dentries"). DentryTable decides; this class acts.
// It also expires the names that are due by OldFiles.
//
// To invalidate a dentry the kernel locks its directory, whose holder may be among the callers that
// wait for the check. Then threads of the daemon revalidate the dentries instead, which needs no
// lock. No caller is let through before that on the guess that it is the holder.
//
// Threads    The executor's. Invalidations and revalidations run on threads of the pool.
// Ownership  Borrows everything that it is made with.
// Errors     If neither succeeds, that is reported, and callers wait until the dentries time out.
//            For the name of an old file they get Errc::stale after history_timeout instead.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "node/fuse/cache/directory_moves.h"
#include "node/fuse/cache/kernel_state.h"
#include "node/fuse/cache/policy/dentry_table.h"

namespace plumeria::fuse {

class DirectoryChecks {
 public:
  DirectoryChecks(KernelState& kernel, DentryTable& table, DirectoryMoves& moves)
      : kernel_(kernel), table_(table), moves_(moves) {}

  // Whether a GETATTR that has arrived at this stamp of the table, and at this time, need not wait.
  bool is_checked(fs::InodeNumber directory, DentryTable::Stamp stamp, TimePoint arrival) const;
  // For a GETATTR of a directory: waits until its caller can find no stale dentry in it. Fails if
  // the directory cannot be read. Requires: nothing is pinned.
  Task<Status> wait(fs::InodeNumber directory);

  // The directory whose dentries this thread of the daemon is revalidating, or no_inode. Its
  // LOOKUPs there must be answered with what the kernel has, and without a timeout.
  fs::InodeNumber revalidated_by(std::uint32_t thread) const;
  // For a GETATTR of such a thread: whether it must get ESTALE (see revalidate()).
  bool restarts(const Request& request);

 private:
  struct Check {
    explicit Check(Executor& executor) : ended(executor) {}
    std::optional<Status> status;
    Event ended;
  };
  struct Revalidator {
    fs::InodeNumber directory{};
    std::vector<std::string> names;
    bool is_negative = false;      // Then there is one name, because the thread blocks after it.
    bool follows_replies = false;  // No reply that makes a dentry was in flight at its start.
    std::atomic<Revalidation> progress = Revalidation::none;
    std::atomic<std::size_t> begun = 0;
    std::shared_ptr<BlockingCall> call;
  };
  using Revalidators = std::vector<std::shared_ptr<Revalidator>>;

  Task<void> run(fs::InodeNumber directory, std::shared_ptr<Check> check);
  Task<Status> compare_and_retire(fs::InodeNumber directory);
  Task<void> retire(fs::InodeNumber directory, std::vector<Name> stale);
  Task<bool> invalidate(fs::InodeNumber directory, std::vector<Name> stale,
                        std::shared_ptr<BlockingCall>* call);
  Task<Status> expire_old_names(fs::InodeNumber directory);
  Task<bool> expire_by_revalidation(fs::InodeNumber directory, std::vector<Name> names);
  Task<bool> wait_until_free(fs::InodeNumber directory);
  void start(const std::shared_ptr<Revalidator>& one);
  Revalidators start_revalidation(fs::InodeNumber directory, const std::vector<Name>& stale);
  bool has_succeeded(std::shared_ptr<Revalidator>& one);
  bool may_get_dentry(fs::InodeNumber directory);
  std::optional<std::size_t> names_done(Revalidator& one);
  Revalidator* revalidator_of(std::uint32_t thread) const;

  KernelState& kernel_;
  DentryTable& table_;
  DirectoryMoves& moves_;
  std::map<fs::InodeNumber, std::shared_ptr<Check>> checks_;
  Revalidators revalidators_;
};

}  // namespace plumeria::fuse
