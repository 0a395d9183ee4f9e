// The term of this process as the coordinator of the lock servers (docs/protocol.md, "The view"): it
// begins by raising the epoch in the store's view, and ends when it is stopped, or when another
// process has begun one.
//
// Invariant   view() is what the register had when it was last read or written by this term. Only
//             changes that found it unchanged by others are made (compare-and-swap).
// Threads     The executor's.
// Ownership   Borrows the disk. Owns the tasks that the term runs; what these use outlives it, or
//             the executor was stopped.
// Errors      Of the disk; Errc::lost once another one has taken over.
#pragma once

#include <absl/functional/any_invocable.h>

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/async.h"
#include "base/result.h"
#include "base/world.h"
#include "disk/disk.h"
#include "lock/lease.h"
#include "lock/view.h"

namespace plumeria::lockd {

using lock::LeaseNumber;

// Pauses between attempts: the first, and what doubling leads to.
constexpr Duration retry_first = 100ms, retry_most = 5s;

class Term {
 public:
  using Change = absl::AnyInvocable<void(lock::View&)>;

  // `on_end` is called at the end, at once and maybe twice.
  Term(World world, disk::VirtualDisk& disk, Callback on_end);

  // Creates the view in a new store. When it returns, the epoch and a lease of our own are durable,
  // and whoever was not live is fenced. Errc::in_use if others keep changing the view.
  Task<Status> begin(Duration lease_duration, bool all_are_gone);
  // Ends it: returns when no task runs any more and the own lease is given up.
  Task<Status> end();
  bool is_over() const { return stopped_ || deposed_; }

  const lock::View& view() const { return view_; }
  LeaseNumber own_lease() const { return own_; }
  // "lease 5 (label)", for messages. Requires: it is in the view.
  std::string describe(LeaseNumber lease) const;

  // Changes the newest view, durably. `apply` may be called more than once. All that are asked for
  // while one is written are written together, in the order of the calls, and fail together.
  Task<Status> change(Change apply);
  // Somebody named a higher epoch: finds out whether our term is over. Only the register is
  // believed.
  void check();

  // Runs a task of this term. It looks at is_over() after each wait.
  void spawn(Task<void> task) { tasks_.spawn(run(std::move(task))); }
  // Waits for as long, or less: until any other pause, or the term, ends.
  Task<void> pause(Duration duration);

 private:
  struct Batch {
    std::vector<Change> changes;
    std::optional<Status> result;
  };

  Task<Result<lock::View>> read();
  Task<Status> write(Batch& batch);
  Task<Status> claim(Duration lease_duration, bool all_are_gone, bool& claimed);
  Task<Status> fence_the_dead();
  Task<void> compare();
  Task<void> run(Task<void> task);
  bool is_ours(const lock::View& found) const;
  void depose();

  World world_;
  disk::VirtualDisk& disk_;
  Callback on_end_;
  lock::View view_;
  std::uint64_t version_ = 0;       // of the register
  Mutex changing_;                  // one batch at a time
  std::shared_ptr<Batch> waiting_;  // not begun yet
  LeaseNumber own_{};
  bool deposed_ = false, stopped_ = false;
  Event wake_;  // pauses end
  Event task_ended_;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
  TaskScope tasks_;
};

}  // namespace plumeria::lockd
