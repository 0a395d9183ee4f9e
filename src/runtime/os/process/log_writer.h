// Writes the daemon's messages on a thread of its own, so that a blocked message log does not stop
// the daemon. The log can block if it is a file on a stuck disk, or a pipe that nobody reads.
//
// Normally add() waits until its line has been written, so that the log is up to date when the
// daemon answers a request or dies. If that takes more than 250 ms, add() returns, and later calls
// only queue their lines, until the thread has emptied the queue. While the queue has
// queued_lines_max lines, further ones are dropped. A line in the log later says how many were.
//
// Threads    Any thread may call add(). The child of a fork must not, because it lacks the thread
//            that writes.
// Ownership  The destructor waits up to 250 ms for the queued lines. If the log is blocked for
//            longer, the thread outlives the object, and goes on calling `write`.
#pragma once

#include <chrono>
#include <functional>
#include <memory>
#include <string>

#include "runtime/base/log/log.h"
#include "runtime/base/result.h"

namespace plumeria::os {

class LogWriter {
 public:
  struct Line {
    std::chrono::system_clock::time_point time;
    Severity severity{};
    std::string text;
  };
  static constexpr std::size_t queued_lines_max = 1000;

  // Starts the thread, which calls `write` for each line. `write` may block. Fails if the system
  // cannot create a thread.
  static Result<std::unique_ptr<LogWriter>> start(std::function<void(const Line&)> write);
  ~LogWriter();

  void add(Line line);

 private:
  struct State;
  explicit LogWriter(std::shared_ptr<State> state) : state_(std::move(state)) {}

  const std::shared_ptr<State> state_;  // shared with the thread
};

}  // namespace plumeria::os
