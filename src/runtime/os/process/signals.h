// The termination signals (SIGTERM, SIGINT, SIGHUP). They have their ordinary effect until a
// process takes them as events, which it then handles when it is ready for them.
//
// Threads     hold() and watch() block the signals in the calling thread, and so in the threads
//             that it starts later. Threads that exist already must have them blocked, as those of
//             a ThreadPool have. The destructor unblocks nothing.
// Ownership   The executor passed to watch() outlives it.
#pragma once

#include <functional>
#include <optional>

#include "runtime/os/file/host_file.h"
#include "runtime/os/loop/real_world.h"

namespace plumeria::os {

class EndingSignals {
 public:
  EndingSignals();
  ~EndingSignals();
  EndingSignals(const EndingSignals&) = delete;
  EndingSignals& operator=(const EndingSignals&) = delete;

  // Blocks the signals, so that they wait for take().
  void hold();
  // Returns a pending signal, if there is one. Never waits.
  std::optional<int> take();
  // Blocks the signals, and calls `handler` on the executor for each one.
  void watch(RealExecutor& executor, std::function<void(int signal)> handler);
  // Unblocks the signals, which then have their ordinary effect.
  void let_through();

 private:
  FileDescriptor arrived_;
  RealExecutor* executor_ = nullptr;
};

// Has the kernel send `signal` to this process after `delay`, whatever the process is doing then.
// If no timer can be set, the signal is sent at once.
void raise_after(int signal, Duration delay);

// Makes SIGINT and SIGTERM end the process even if its parent has ignored or blocked them, as a
// shell does with SIGINT for the background jobs of a script.
void restore_ending_signals();
// From now on a write to a closed pipe or socket, or beyond RLIMIT_FSIZE, returns an error instead
// of killing the process.
void ignore_signals_of_writes();

}  // namespace plumeria::os
