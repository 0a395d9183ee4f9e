// Invalidates all attributes and reachable pages of a mount while no daemon answers its requests
// (docs/design/watchdog.md, "The purge"). It needs only the register and a clone of the device.
//
// An invalidation sleeps at a page that an unanswered request has locked, and at a dirty one. Its
// thread is then left behind, and another goes on with the next inode.
//
// Life       An object serves for one call of either method.
// Threads    The executor's.
// Ownership  Borrows what it uses. Calls in the pool may outlast it, and go on using `clone_`.
#pragma once

#include <functional>
#include <memory>
#include <vector>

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

  // For a daemon that has let the register's `deadline` pass, but may run again. It leaves all
  // requests to that daemon, and ends early when the register has another deadline, or when
  // `is_dying()` returns true.
  Task<void> beside_stalled_daemon(TimePoint deadline, std::function<bool()> is_dying);

  // For a connection that will never be served again. Refuses its requests with ENOTCONN, purges,
  // and aborts it. If the abort fails, it goes on refusing until `may_leave()`, and returns the
  // error. The kernel's caches are invalidated in either case.
  Task<Status> and_abort(const ControlFiles& control, std::function<bool()> may_leave);

 private:
  struct Pass;

  Task<std::vector<std::uint64_t>> invalidate(std::shared_ptr<Pass> pass);
  Task<void> invalidate_behind_blocked_pages(std::uint64_t node);
  Task<bool> run_unless_blocked(BlockingCall::Work work);
  void refuse_request();

  std::function<bool()> must_end_ = [] { return false; };
  std::vector<std::shared_ptr<BlockingCall>> blocked_calls_;
  Bytes request_;
};

}  // namespace plumeria::fuse
