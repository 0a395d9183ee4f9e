// Checks the locking rules that prevent deadlock and make each operation atomic
// (docs/design/locks.md, "Order"):
//
//   - An operation waits for locks only in the order of lock/name.h. Every call that may wait is
//     checked, whether it does or not, so a run without contention reveals a possible deadlock too.
//   - Only an operation that has pinned an inode's lock exclusively changes what the lock covers.
//     Under byte ranges, the file's attribute lock stands in for it.
//   - An operation that has changed something under an inode's lock, and has dropped that pin,
//     takes no further lock until it has dropped all its pins (two-phase locking).
//
// An operation is a task context (base/coro/task_context.h) for as long as it holds a pin. While a
// lock is being released, the task context that releases it counts as a holder. The checker does
// not see waits in separate tasks that work for a task context (gather()).
//
// Exempt from the order:
//
//   - Open locks that are held shared. A mount that wants one exclusively only tries, so nothing
//     ever waits for a holder.
//   - The lock of a mount's slot, which the mount holds all its life. Other mounts only try it, or
//     wait for it before they hold any other lock.
//   - The guard lock of a broadcast, the only lock of its class that stays pinned shared. A mount
//     that wants it exclusively only tries.
//   - The lock that prepares a snapshot, snapshot:1, which is taken before the freeze lock,
//     snapshot:0. No holder of the freeze lock waits for it.
//
// The locks of allocation groups are exempt from two-phase locking. A large directory or file is
// freed in several log records. Each leaves the file system consistent, and free space is not
// visible to other operations. So is what Committer::pin_all() commits before it waits: those are
// the writes of earlier operations.
//
// Ownership  The checker outlives the clerk and its pins.
// Threads    The simulation's.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <source_location>
#include <string>
#include <vector>

#include "lock_service/clerk/clerk.h"
#include "runtime/base/coro/task_context.h"

namespace plumeria::sim {

class LockOrder {
 public:
  // `violate` is called with a text that names the locks and the operation.
  explicit LockOrder(std::function<void(std::string)> violate);
  ~LockOrder();
  LockOrder(const LockOrder&) = delete;
  LockOrder& operator=(const LockOrder&) = delete;

  // As clerk::LockObserver.
  void asked(lock::LockName name, std::source_location by);
  clerk::PinOwner& pinned(clerk::PinOwner& clerk, lock::LockName name, lock::Mode mode,
                          std::source_location by);
  void changed(lock::LockName name);
  void releasing(lock::LockName name);
  void released(lock::LockName name);

 private:
  struct Held;
  struct Operation {
    std::vector<std::unique_ptr<Held>> held;
    std::optional<lock::LockName> dropped;  // after something was changed under it
  };
  void drop(Held* held);

  const std::function<void(std::string)> violate_;
  std::map<TaskContext, Operation> operations_;
  std::map<lock::LockName, TaskContext> releasing_;
};

}  // namespace plumeria::sim
