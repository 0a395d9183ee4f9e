// Delivers the termination signals (SIGTERM, SIGINT, SIGHUP) as events, which the process handles
// when it is ready for them.
//
// Threads     Construct it before any other thread. It blocks the signals in the calling thread and
//             in all threads started from it. They stay blocked after its destruction.
// Ownership   The executor passed to watch() outlives it.
#pragma once

#include <functional>
#include <optional>

#include "os/file/host_file.h"
#include "os/loop/real_world.h"

namespace plumeria::os {

class EndingSignals {
 public:
  EndingSignals();
  ~EndingSignals();
  EndingSignals(const EndingSignals&) = delete;
  EndingSignals& operator=(const EndingSignals&) = delete;

  // Returns a pending signal, if there is one. Never waits.
  std::optional<int> take();
  // Calls `handler` on the executor for each one.
  void watch(RealExecutor& executor, std::function<void(int signal)> handler);
  // Unblocks the signals, which then have their ordinary effect.
  void let_through();

 private:
  FileDescriptor arrived_;
  RealExecutor* executor_ = nullptr;
};

// From now on a write to a closed pipe or socket, or beyond RLIMIT_FSIZE, returns an error instead
// of killing the process.
void ignore_signals_of_writes();

}  // namespace plumeria::os
