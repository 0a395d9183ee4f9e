// The term of this process as coordinator (docs/design/leases.md, "The view"). A term begins by
// raising the epoch in the store's view. It ends when it is stopped, or when another process begins
// a term.
//
// Invariant   view() is the content of the register when this term last read or wrote it. A change
//             is made only if no other process has changed the register (compare-and-swap).
// Ownership   Borrows the disk. Owns the tasks that the term runs. What they use outlives it,
//             unless the executor was stopped.
// Threads     Every call comes from the executor.
// Errors      Those of the disk, and Errc::lost once another process has taken over.
#pragma once

#include <absl/functional/any_invocable.h>

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "lock_service/lockd/election/election.h"
#include "lock_service/lockd/leases/store_clock.h"
#include "lock_service/lockd/server.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/result.h"
#include "runtime/base/world.h"
#include "schema/lock/lease.h"
#include "schema/lock/view.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::lockd {

using lock::LeaseNumber;

// The pause between retries starts at `retry_first` and doubles up to `retry_most`.
constexpr Duration retry_first = 100ms, retry_most = 5s;

// An empty view if the store has none yet.
Task<Result<Sighting>> read_view(disk::VirtualDisk& disk);

class Term {
 public:
  using Change = absl::AnyInvocable<void(lock::View&)>;

  // `on_end` is called as soon as the term ends, possibly twice.
  Term(World world, disk::VirtualDisk& disk, Callback on_end);

  // Begins the term, and creates the view if the store is new. On success the epoch and the term's
  // own lease are durable, and every lease that was not live is fenced. With `all_are_gone`, here
  // and in win(), all earlier leases are recorded as expired. Otherwise the live leases of clerks
  // in other processes continue. Returns Errc::in_use if others keep changing the view.
  Task<Status> begin(Duration lease_duration, bool all_are_gone);
  // Begins the term of an elected coordinator by one compare-and-swap against `version` of the
  // view. Errc::mismatch if the view has changed. Nothing is fenced yet.
  Task<Status> win(std::uint64_t version, Candidacy candidacy, Duration lease_duration,
                   bool all_are_gone);
  // Fences the leases of former coordinators, and then removes them from the view.
  Task<Status> fence_predecessors();
  // Ends the term. Returns when all its tasks have ended and its own lease is released.
  Task<Status> end();
  // Ends the term and waits for its tasks, but leaves the view as it is.
  Task<void> halt();
  bool is_over() const { return stopped_ || deposed_; }
  // Whether this term has noticed that another process has taken over.
  bool is_deposed() const { return deposed_; }
  bool is_elected() const { return is_elected_; }  // It began by win(), not by begin().

  const lock::View& view() const { return view_; }
  StoreClock& store_clock() { return store_clock_; }
  LeaseNumber own_lease() const { return own_; }
  // "lease 5 (label)", for messages. Requires: it is in the view.
  std::string describe(LeaseNumber lease) const;

  // Changes the newest view durably. `apply` may be called more than once. Changes that are
  // requested during a write are batched, in call order, into the next one, and fail together.
  // In an elected term each write is a beat, so even a change of nothing is written.
  Task<Status> change(Change apply);
  // Reads the register to see whether the term is over. Called when a message names a higher epoch,
  // which is not believed by itself.
  void check();

  // Runs a task of this term. The task must check is_over() after each wait.
  void spawn(Task<void> task) { tasks_.spawn(run(std::move(task))); }
  // Waits for `duration`, but returns early when any other pause, or the term, ends.
  Task<void> pause(Duration duration);

 private:
  struct Batch {
    std::vector<Change> changes;
    std::optional<Status> result;
  };

  Task<Result<lock::View>> read();
  Task<Status> write(Batch& batch);
  Task<Status> claim(Duration lease_duration, bool all_are_gone, bool& claimed);
  Task<Status> enter(lock::View next, LeaseNumber own);
  Task<Status> fence_the_dead();
  void stop();
  Task<void> compare();
  Task<void> run(Task<void> task);
  bool is_ours(const lock::View& found) const;
  void depose();

  World world_;
  disk::VirtualDisk& disk_;
  Callback on_end_;
  StoreClock store_clock_{world_.clock};
  lock::View view_;
  std::uint64_t version_ = 0;       // of the register
  Mutex changing_;                  // one batch at a time
  std::shared_ptr<Batch> waiting_;  // not begun yet
  Mutex fencing_;                   // of the predecessors
  LeaseNumber own_{};
  bool is_elected_ = false, deposed_ = false, stopped_ = false;
  Event wake_;  // pauses end
  Event task_ended_;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
  TaskScope tasks_;
};

}  // namespace plumeria::lockd
