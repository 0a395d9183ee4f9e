#include "runtime/os/process/log_writer.h"

#include <absl/strings/str_cat.h>

#include <condition_variable>
#include <deque>
#include <mutex>
#include <utility>

#include "runtime/os/loop/blocked_signals.h"
#include "runtime/os/loop/try_thread.h"

namespace plumeria::os {
namespace {

constexpr std::chrono::milliseconds line_timeout{250};

}  // namespace

struct LogWriter::State {
  void run() {
    std::unique_lock lock(mutex);
    while (true) {
      changed.wait(lock, [this] { return is_ending || !queue.empty(); });
      if (queue.empty()) return;
      const Line& line = queue.front();  // Adding to a deque keeps references valid.
      lock.unlock();
      write(line);
      lock.lock();
      queue.pop_front();
      ++written;
      if (queue.empty() && dropped > 0) {
        queue.push_back({std::chrono::system_clock::now(), Severity::warning,
                         absl::StrCat(std::exchange(dropped, 0),
                                      " messages were dropped, because this log was blocked")});
      }
      if (queue.empty()) is_behind = false;
      changed.notify_all();
    }
  }

  std::function<void(const Line&)> write;
  std::mutex mutex;  // guards all that follows
  std::condition_variable changed;
  std::deque<Line> queue;  // The first line stays in the queue while it is being written.
  std::uint64_t written = 0, dropped = 0;
  bool is_behind = false, is_ending = false;
};

Result<std::unique_ptr<LogWriter>> LogWriter::start(std::function<void(const Line&)> write) {
  const auto state = std::make_shared<State>();
  state->write = std::move(write);
  const BlockedSignals blocked;
  TRY(std::thread thread, try_thread([state] { state->run(); }));
  thread.detach();
  return std::unique_ptr<LogWriter>(new LogWriter(state));
}

LogWriter::~LogWriter() {
  std::unique_lock lock(state_->mutex);
  state_->is_ending = true;
  state_->changed.notify_all();
  state_->changed.wait_for(lock, line_timeout, [this] { return state_->queue.empty(); });
}

void LogWriter::add(Line line) {
  State& state = *state_;
  std::unique_lock lock(state.mutex);
  if (state.queue.size() >= queued_lines_max) {
    ++state.dropped;
    return;
  }
  state.queue.push_back(std::move(line));
  state.changed.notify_all();
  if (state.is_behind) return;
  const std::uint64_t own = state.written + state.queue.size();
  if (!state.changed.wait_for(lock, line_timeout, [&] { return state.written >= own; })) {
    state.is_behind = true;
  }
}

}  // namespace plumeria::os
