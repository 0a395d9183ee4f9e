// Checks the rules by which operations never wait for each other, and by which each is one step to
// all others (docs/protocol.md, "Order"):
//
//   - It waits for locks only in the order of lock/name.h. What is looked at is every call that may
//     wait, not only those that do, so a run in which nobody is in the way shows as much as a
//     deadlock.
//   - What an inode's lock covers is changed only by who has pinned it exclusively.
//   - Who has changed something under an inode's lock, and has dropped that, takes no further lock
//     before it has dropped all (two-phase).
//
// An operation is a task context (base/task_context.h) while it holds a pin. While a lock is given up, the
// task context that does it counts as a holder. Not seen is what waits on a task context's behalf in tasks of
// their own (gather()).
//
// Exempt from the order  Open locks that are held shared: who wants one exclusively, to reclaim the
//                        file, tries and never waits, so nobody ever waits for a holder. They stay
//                        with an open file until it is closed, whatever else is locked meanwhile.
//                        A mount has the lock of its slot as long as it lives; others try, or wait
//                        for it before they have any other.
//                        Who makes a snapshot takes the lock that prepares it, snapshot:1, before
//                        the barrier, snapshot:0. Nobody who has the barrier waits for the other
//                        one.
// Exempt from two-phase  Allocation groups. A large directory or file is freed in several records, each of
//                        which leaves everything whole, and others see nothing of what is free.
//
// Ownership: outlives the clerk and its pins. Threads: the simulation's.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <source_location>
#include <string>
#include <vector>

#include "base/task_context.h"
#include "clerk/clerk.h"

namespace plumeria::sim {

class LockOrder {
 public:
  // `violate` is called with a text that names the locks and the operation.
  explicit LockOrder(std::function<void(std::string)> violate);
  ~LockOrder();
  LockOrder(const LockOrder&) = delete;
  LockOrder& operator=(const LockOrder&) = delete;

  // As clerk::LockObserver.
  void asked(lock::LockName name, std::source_location by) const;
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
