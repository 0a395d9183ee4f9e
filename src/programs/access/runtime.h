// What a command or daemon runs on: an executor, random numbers, a thread pool for blocking calls,
// and signals.
//
// Signals    SIGINT and SIGTERM end a command wherever it waits; it need not do anything for that.
//            A command that has something to finish first calls wind_up_at_signal(), which bounds
//            the time for it. Only a daemon, or a command that ends at once, uses on_signal().
// Ownership  The Runtime outlives everything that uses its world().
// Threads    Tasks and signal handlers run on the thread that runs `executor`.
#pragma once

#include <functional>
#include <utility>

#include "runtime/base/coro/task.h"
#include "runtime/base/world.h"
#include "runtime/os/loop/real_world.h"
#include "runtime/os/process/signals.h"

namespace plumeria::access {

class Runtime {
 public:
  Runtime();
  Runtime(const Runtime&) = delete;
  Runtime& operator=(const Runtime&) = delete;

  World world() { return World{executor, random, executor}; }
  // Runs the executor until `task` has ended. It must not be called from a task.
  template <class T>
  T run(Task<T> task) {
    return executor.run_until_done(std::move(task));
  }
  // Calls `handler` on the executor for each SIGTERM, SIGINT and SIGHUP that arrives from now on,
  // and so only while the executor runs. It replaces an earlier handler. Call it before starting a
  // thread that does not block signals.
  void on_signal(std::function<void(int signal)> handler);
  // Like on_signal(), but the first signal calls end_soon() before it calls `handler`.
  void wind_up_at_signal(std::function<void()> handler);
  // Ends the process by `signal` after two seconds, or by the next signal if that comes sooner.
  void end_soon(int signal);

  os::RealExecutor executor;
  os::RealRandom random;
  os::EndingSignals signals;
  os::ThreadPool pool;

 private:
  std::function<void(int signal)> signal_handler_;
};

}  // namespace plumeria::access
