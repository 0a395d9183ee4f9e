// The signals that ask a process to end (SIGTERM, SIGINT, SIGHUP), as events that it takes when it
// is ready for them.
//
// Threads    Made before any other thread: the signals are blocked in the thread that makes it and
//            in all that this one starts. They stay so after its end.
// Ownership  The executor of watch() outlives it.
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

  // One that has arrived, if any. Never waits.
  std::optional<int> take();
  // Calls `handler` on the executor for each one.
  void watch(RealExecutor& executor, std::function<void(int signal)> handler);
  // From now on they have their ordinary effect.
  void let_through();

 private:
  FileDescriptor arrived_;
  RealExecutor* executor_ = nullptr;
};

// From now on a write that nobody will read, or beyond RLIMIT_FSIZE, is an error, and does not end
// the process.
void ignore_signals_of_writes();

}  // namespace plumeria::os
