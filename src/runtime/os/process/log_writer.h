// Keeps a blocked message log, on a stuck disk or a full pipe, from stopping the daemon.
//
// A thread of its own writes the lines. The caller waits for its line, so that the log is up to
// date when the daemon answers or dies. But once a line has taken too long, callers only queue
// theirs until the log has caught up. Lines beyond the queue's bound are dropped, and counted in
// the log.
//
// Threads    Any. The child of a fork must not use it.
// Ownership  The destructor does not wait for a write that is blocked.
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

  // `write` may block. Fails if the system refuses a thread.
  static Result<std::unique_ptr<LogWriter>> start(std::function<void(const Line&)> write);
  ~LogWriter();

  void add(Line line);

 private:
  struct State;
  explicit LogWriter(std::shared_ptr<State> state) : state_(std::move(state)) {}

  const std::shared_ptr<State> state_;  // shared with the thread
};

}  // namespace plumeria::os
