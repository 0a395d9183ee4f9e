// A *purge* invalidates the attributes of all inodes of a mount, and all pages that a process could
// read without a request (docs/design/watchdog.md, "The purge"). It is for times when no daemon
// answers the mount's requests, so it needs only the register and a clone of the FUSE device.
//
// An invalidation sleeps in the kernel at a page that an unanswered request has locked. It also
// sleeps at a dirty page, which the kernel wants to write back first. The purge does not wait for
// such a thread. It leaves the thread behind, and goes on with the next inode on another one.
//
// Life       An object serves for a single call of one of its methods.
// Threads    The executor's. The invalidations run in the thread pool.
// Ownership  Borrows everything in PurgeUses. Threads that were left behind may outlast the object,
//            and go on using the descriptor `clone_`.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <functional>
#include <memory>
#include <vector>

#include "node/fuse/cache/policy/range.h"
#include "node/fuse/connection/thread_pool.h"
#include "node/fuse/mounting/control_files.h"
#include "node/fuse/watchdog/cache_register.h"

namespace plumeria::fuse {

struct PurgeUses {
  os::RealExecutor& executor_;
  ThreadPool& threads_;
  const CacheRegister& register_;
  int clone_;
};

class Purge : private PurgeUses {
 public:
  explicit Purge(PurgeUses uses) : PurgeUses(uses) {}

  // Purges for a daemon that has let the register's `deadline` pass, but that may run again, such
  // as a stopped one. It reads no request, so callers go on waiting for that daemon. It ends early
  // if the daemon sets another deadline, or if `is_dying()` returns true.
  Task<void> beside_stalled_daemon(TimePoint deadline, std::function<bool()> is_dying);

  // Purges a connection that will never be served again, and then aborts it. Meanwhile it fails
  // every request with ENOTCONN. If the abort fails, it goes on failing requests until
  // `may_leave()` returns true, and then returns the error of the abort. The caches are invalidated
  // in either case.
  Task<Status> and_abort(const ControlFiles& control, std::function<bool()> may_leave);

  // For each node id, the bytes of the pages that requests have locked, by ascending start.
  using LockedPages = absl::flat_hash_map<std::uint64_t, std::vector<Range>>;
  // What a purge has to know of requests that stay unanswered.
  struct KeptRequests {
    std::function<LockedPages()> locked_pages;
    // Fails the truncations of the file. While one is unanswered, no dirty page is written back.
    std::function<void(std::uint64_t node)> refuse_truncations;
  };
  // Purges a connection that is going to be served again. It leaves out the pages that the kept
  // requests have locked, which have no contents yet. Returns the inodes that the kernel does not
  // have. Errc::busy: a file is still blocked `timeout` after all the others were invalidated.
  Task<Result<std::vector<CachedNode>>> around(KeptRequests kept, Duration timeout);

 private:
  struct Pass;
  // A file at which a thread was left behind.
  struct Blocked {
    std::uint64_t node = 0;
    std::vector<std::shared_ptr<BlockingCall>> calls;  // The end of any one is enough.
    std::vector<Range> avoided;                        // by the last call
  };

  Task<std::vector<Blocked>> invalidate(std::shared_ptr<Pass> pass);
  Task<void> invalidate_behind_blocked_pages(std::uint64_t node);
  void get_past_obstacle(Blocked& file, const std::vector<Range>& locked);
  Task<bool> run_unless_blocked(BlockingCall::Work work);
  void refuse_request();

  std::function<bool()> must_end_ = [] { return false; };
  KeptRequests kept_{.locked_pages = [] { return LockedPages(); }};
  std::vector<std::shared_ptr<BlockingCall>> left_behind_;
  Bytes request_;
};

}  // namespace plumeria::fuse
