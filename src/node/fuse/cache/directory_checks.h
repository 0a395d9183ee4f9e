// Takes stale dentries out of use before any path passes through their directory
// (docs/design/kernel.md, "Dentries"). After a revoke, a *check* compares the directory's cached
// dentries with its real entries, and invalidates those that differ. It also expires the names that
// OldFiles says are due. DentryTable and OldFiles keep the records; this class acts on them.
//
// To invalidate a dentry, the kernel locks its directory. The holder of that lock may be one of the
// callers that are waiting for the check:
//
//   caller                              daemon
//   mkdir: locks d, GETATTR of d ─────► holds the reply back until d is checked
//                                       invalidates d/x, and waits for the kernel's lock of d
//
// The daemon cannot tell which caller is the holder, and lets none through on a guess. Instead, its
// own threads *revalidate* the stale dentries. They make the kernel send a LOOKUP for each, which
// needs no lock of the directory, and whose reply sets the dentry's timeout to zero.
//
// Threads    The executor's. Invalidations and revalidations run in the thread pool.
// Ownership  Borrows the arguments of its constructor.
// Errors     If both invalidation and revalidation fail, that is logged, and callers wait until the
//            dentries have timed out. The name of an old file would take too long for that, so its
//            callers get Errc::stale after history_timeout.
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

  // Whether a GETATTR of the directory may be answered without waiting for a check. `stamp` is the
  // value of DentryTable::stamp() when the request arrived, and `arrival` is that time.
  bool is_checked(fs::InodeNumber directory, DentryTable::Stamp stamp, TimePoint arrival) const;
  // For a GETATTR of a directory: waits until its caller can find no stale dentry there, and starts
  // a check if none is running. Fails if the directory cannot be read. Requires: nothing is pinned.
  Task<Status> wait(fs::InodeNumber directory);

  // The directory whose dentries this thread of the daemon is revalidating, or no_inode. The
  // thread's LOOKUPs there must be answered with the inode that the kernel has, and a timeout of
  // zero.
  fs::InodeNumber revalidated_by(std::uint32_t thread) const;
  // To be called for each GETATTR. Returns true if it comes from a revalidating thread and must get
  // ESTALE, which makes the kernel distrust its dentry (fuse/connection/self_calls.h).
  bool restarts(const Request& request);

 private:
  struct Check {
    explicit Check(Executor& executor) : ended(executor) {}
    std::optional<Status> status;
    Event ended;
  };
  // One thread that revalidates names in a directory, one after the other.
  struct Revalidator {
    fs::InodeNumber directory{};
    std::vector<std::string> names;
    // The dentry is negative. `names` then has only this one name, because the thread drops the
    // dentry and then blocks on the directory's lock.
    bool is_negative = false;
    // When the thread started, no reply that puts a dentry into the directory was in flight.
    bool follows_replies = false;
    std::atomic<Revalidation> progress = Revalidation::none;
    std::atomic<std::size_t> begun = 0;  // how many of `names` the thread has begun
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
