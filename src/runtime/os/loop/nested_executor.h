// Runs an executor whose work may block (the inner one) on the thread of an executor that has to
// stay responsive (the outer one), without a hand-off between threads while nothing blocks.
//
// `plumeria serve` runs its store on the inner one, so that a slow disk does not stop the renewal
// of leases. Any inline call of the store can block, such as a write that the host throttles or an
// open() that waits for the journal. A dedicated thread for the store would cost two hand-offs for
// each request, and moving single calls to the pool would leave the next blocking call to be found.
//
// The inner executor's work runs as one event of the outer executor. When such an event has lasted
// for 10 to 20 ms, a standby thread runs the outer executor until the inner one is idle again:
//
//   main thread     outer ── inner: pwrite() blocks ................ returns, more ── outer ──
//   standby thread  (sleeps)          └─ 10 to 20 ms ─ outer: messages, timers ────┘
//
// Threads     Each executor still runs one event at a time, but the two may run at the same time,
//             so they share nothing except through run(). The inner one stays on the main thread.
//             The outer one moves between threads, so its work must not rely on thread-local state.
// Limits      The inner executor's timers and file descriptors are not served.
// Ownership   Borrows both executors, which outlive it. Nobody else runs the inner one meanwhile.
//             It is destroyed on the main thread, when the outer executor will not run again.
#pragma once

#include <atomic>
#include <condition_variable>
#include <cstdint>
#include <mutex>
#include <thread>
#include <type_traits>
#include <utility>

#include "runtime/base/coro/async.h"
#include "runtime/base/coro/task.h"
#include "runtime/os/loop/real_world.h"

namespace plumeria::os {

class NestedExecutor {
 public:
  NestedExecutor(RealExecutor& outer, RealExecutor& inner);
  ~NestedExecutor();
  NestedExecutor(const NestedExecutor&) = delete;
  NestedExecutor& operator=(const NestedExecutor&) = delete;

  // For the outer executor: calls `work`, which returns a Task<T>, on the inner one, and awaits
  // that task there. Calls begin in the order in which they are awaited.
  template <class Work>
  std::invoke_result_t<Work&> run(Work work);

  // For the outer executor: if true, its current event may read the inner executor's state.
  bool is_inner_paused() const { return !standby_runs_; }
  // For the inner executor: lets the rest of its current event use the outer executor's state.
  void pause_outer();

 private:
  template <class Work, class T>
  Task<void> perform(Work work, Promise<T> promise);
  void post_to_inner(Callback callback);
  void run_inner();
  void stand_by();

  RealExecutor& outer_;
  RealExecutor& inner_;
  std::atomic<bool> is_scheduled_ = false;  // run_inner() is posted, or runs
  TaskScope tasks_;                         // the inner executor's
  bool is_recalled_ = false;                // the outer executor's: the standby thread is to stop

  std::mutex mutex_;  // guards the following
  std::condition_variable changed_;
  std::uint64_t turns_ = 0;  // calls of run_inner()
  bool may_take_over_ = false, standby_runs_ = false, standby_sleeps_ = false, is_ending_ = false;
  std::thread standby_;
};

template <class Work>
std::invoke_result_t<Work&> NestedExecutor::run(Work work) {
  using T = decltype(work().await_resume());
  Promise<T> promise(outer_);
  Future<T> future = promise.future();
  post_to_inner([this, work = std::move(work), promise = std::move(promise)]() mutable {
    tasks_.spawn(perform(std::move(work), std::move(promise)));
  });
  T value = co_await future;
  co_return value;
}

template <class Work, class T>
Task<void> NestedExecutor::perform(Work work, Promise<T> promise) {
  Task<T> task = work();
  T value = co_await task;
  outer_.post_from_any_thread([promise = std::move(promise), value = std::move(value)]() mutable {
    promise.set(std::move(value));
  });
}

}  // namespace plumeria::os
