// The real implementation of base/world.h: a single-threaded executor, the clocks, random numbers,
// and a small thread pool for blocking calls.
//
// Order       post() and resume() run in the order in which they were called. Timers run when due,
//             in the order of their deadlines. File descriptors are polled after every few events.
// Cost        post() and resume() need no system call and no lock. The loop sleeps in the kernel
//             only when nothing is ready, and may spin briefly first (spin_policy.h).
// Threads     run() makes its caller the executor's thread. Other threads may call only
//             post_from_any_thread(), stop(), now() and wall(). Before run(), the thread that sets
//             things up may call anything. Under a NestedExecutor the executor's thread changes.
// Ownership   The caller that posts a callback keeps alive what it refers to. Callbacks that are
//             still queued when the executor is destroyed are dropped without being run.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/flat_hash_map.h>

#include <atomic>
#include <condition_variable>
#include <deque>
#include <memory>
#include <mutex>
#include <thread>
#include <type_traits>
#include <utility>
#include <vector>

#include "runtime/base/coro/async.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "runtime/base/world.h"
#include "runtime/os/loop/spin_policy.h"

namespace asio {
class io_context;
}

namespace plumeria::os {

class RealExecutor final : public Executor, public Clock {
 public:
  RealExecutor();
  ~RealExecutor() override;
  RealExecutor(const RealExecutor&) = delete;
  RealExecutor& operator=(const RealExecutor&) = delete;

  void post(Callback callback) override;
  void resume(std::coroutine_handle<> coroutine) override;
  TimerId at(TimePoint when, Callback callback) override;
  void cancel(TimerId timer) override;

  TimePoint now() const override;  // CLOCK_BOOTTIME: keeps counting during suspend
  WallTime wall() const override;

  // Runs until stop(). It may be called again afterwards, and continues where it stopped.
  void run();
  // Runs `task` to its end and returns its result; for main() and tests. Other work runs meanwhile.
  template <class T>
  T run_until_done(Task<T> task);
  void run_until_done(Task<void> task);
  // Makes run() return after the current event. May be called from any thread, including the
  // executor's own callbacks.
  void stop();

  // Like post(), from any thread.
  void post_from_any_thread(Callback callback);
  // Like post_from_any_thread(), for a thread that has its own table of file descriptors
  // (os/process/descriptor_table.h), and so cannot wake the loop in the usual way. Returns true if
  // the loop is asleep. The caller must then wake it, by making ready a descriptor that the loop
  // watches.
  [[nodiscard]] bool post_without_waking(Callback callback);

  // Calls `ready` whenever `fd` has one of `events` (EPOLLIN, EPOLLOUT; errors and hang-ups count
  // as both). Level-triggered: data that `ready` leaves unread are reported again. The caller still
  // owns `fd`, and calls unwatch() before closing it. At most one watch for each descriptor.
  Status watch(int fd, std::uint32_t events, Callback ready);
  void unwatch(int fd);

  // While work is expected, the loop calls `poll` instead of sleeping. `poll` does any work that it
  // finds, without waiting, and returns whether it found some. This saves a wake-up through the
  // kernel, but does not replace a watch. There is one at a time; an empty function removes it.
  void set_idle_poll(absl::AnyInvocable<bool()> poll);
  // Announces that a caller was just answered, and may send its next request within microseconds.
  // The loop may then spin for up to 50 us before it sleeps (spin_policy.h).
  void expect_work();

  // A *step* is the handling of one event, such as a timer or the resumption of a task. Nothing
  // else runs on the executor meanwhile. `report` is called after each step that took longer than
  // slow_step, whether it was computing or blocked in a system call.
  static constexpr Duration slow_step = 100ms;
  using SlowStepReport = absl::AnyInvocable<void(const char* kind, Duration took)>;
  void on_slow_step(SlowStepReport report) { slow_step_report_ = std::move(report); }
  // Measures the time from its construction to its destruction as one step. The executor wraps each
  // of its events in a Step. Code that runs within an event can add a Step with a more precise
  // name. If that inner step is reported, its time is not reported again for the outer one.
  class Step {
   public:
    // `kind` names the step in the report, and must be a string literal.
    Step(RealExecutor& executor, const char* kind);
    ~Step();
    Step(const Step&) = delete;
    Step& operator=(const Step&) = delete;

   private:
    RealExecutor& executor_;
    const char* const kind_;
    const Duration began_;
  };

  // For AsioTransport, whose sockets share this loop.
  asio::io_context& io_context();

 private:
  friend class NestedExecutor;
  // As run(), but also returns once an event has set `done`, and leaves a stop() for run() to see.
  void run_until(const bool& done);
  // Runs the posted events, and those that they post. Serves neither timers nor file descriptors.
  void run_posted();
  // `notify` is called by each post_from_any_thread(), on the thread of its caller.
  void on_post_from_any_thread(Callback notify);
  bool has_posts_from_other_threads() const { return inbox_filled_; }
  // If the current event has run for long, serves timers and file descriptors next.
  void poll_if_long_since(TimePoint began);

  struct Item {
    std::coroutine_handle<> coroutine;  // if null, `callback` runs
    Callback callback;
  };
  struct Reactor;
  struct Watch;
  using TimerKey = std::pair<TimePoint, TimerId>;

  void run_next();
  void take_inbox();
  void run_due_timers();
  void poll_descriptors();
  bool find_work();  // without sleeping
  void sleep();
  void wake();
  void arm(const std::shared_ptr<Watch>& watch, bool for_reading);

  std::unique_ptr<Reactor> reactor_;
  std::vector<Item> ready_;
  std::vector<Item> batch_;
  std::size_t batch_at_ = 0;
  std::size_t run_since_poll_ = 0;
  absl::btree_map<TimerKey, Callback> timers_;
  absl::flat_hash_map<TimerId, TimePoint> timer_times_;  // never iterated
  std::uint64_t last_timer_ = 0;
  absl::AnyInvocable<bool()> idle_poll_;
  SlowStepReport slow_step_report_;
  Duration slow_step_end_{};  // When the last slow step ended.
  SpinPolicy spin_;
  TimePoint expects_until_{}, yielded_at_{};
  absl::flat_hash_map<int, std::shared_ptr<Watch>> watches_;  // never iterated

  std::mutex inbox_mutex_;
  std::vector<Callback> inbox_;
  Callback notify_;  // guarded by inbox_mutex_
  std::atomic<bool> inbox_filled_ = false;
  std::atomic<bool> asleep_ = false;
  std::atomic<bool> stopping_ = false;
};

// The kernel's random numbers, so that none can be guessed from others. Not for several threads.
class RealRandom final : public Random {
 public:
  std::uint64_t next() override;

 private:
  std::uint64_t fetched_[32] = {};
  std::size_t left_ = 0;
};

// A fixed number of threads for blocking calls. Jobs start in the order in which they were
// submitted. The destructor waits for all jobs. Their completions are still posted to the executor,
// which outlives the pool.
class ThreadPool {
 public:
  ThreadPool(RealExecutor& executor, std::size_t threads);
  ~ThreadPool();
  ThreadPool(const ThreadPool&) = delete;
  ThreadPool& operator=(const ThreadPool&) = delete;

  // Runs `work` on a thread of the pool, then `done` (if any) on the executor.
  void submit(Callback work, Callback done);

  // `auto result = co_await pool.run([=] { … });` The work must own what it uses, because the
  // waiting coroutine may be destroyed meanwhile.
  template <class Work>
  auto run(Work work) -> Task<std::invoke_result_t<Work&>>;
  // Blocks until no job is left. Call it before destroying something that jobs may use.
  void wait_until_idle();

 private:
  struct Job {
    Callback work, done;
  };
  void serve();

  RealExecutor& executor_;
  std::mutex mutex_;
  std::condition_variable wake_, idle_;
  std::deque<Job> jobs_;
  std::size_t working_ = 0;  // threads
  bool stopping_ = false;
  std::vector<std::thread> threads_;
};

template <class Work>
auto ThreadPool::run(Work work) -> Task<std::invoke_result_t<Work&>> {
  using T = std::invoke_result_t<Work&>;
  Promise<T> promise(executor_);
  auto result = std::make_shared<std::optional<T>>();
  Future<T> future = promise.future();
  submit([result, work = std::move(work)]() mutable { result->emplace(work()); },
         [result, promise] { promise.set(std::move(**result)); });
  T value = co_await future;
  co_return value;
}

template <class T>
T RealExecutor::run_until_done(Task<T> task) {
  struct Run {
    static Task<void> keep(Task<T> inner, std::optional<T>* result) {
      result->emplace(co_await inner);
    }
  };
  std::optional<T> result;
  run_until_done(Run::keep(std::move(task), &result));
  return std::move(*result);
}

}  // namespace plumeria::os
