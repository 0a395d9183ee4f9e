// An executor that runs its work on another one, and can be stopped while that one goes on.
//
// Objects with timers and background tasks may be destroyed only once nothing can resume them
// (base/coro/task.h). Those that were given a ScopedExecutor may be destroyed after its stop(),
// provided that none of their tasks waits for something outside, such as a disk.
//
// Ownership  Borrows the outer executor. Owns the callbacks that have not run yet.
// Threads    The outer executor's.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <utility>

#include "runtime/base/world.h"

namespace plumeria {

class ScopedExecutor final : public Executor {
 public:
  explicit ScopedExecutor(Executor& outer) : outer_(outer) {}
  ~ScopedExecutor() override { stop(); }
  ScopedExecutor(const ScopedExecutor&) = delete;
  ScopedExecutor& operator=(const ScopedExecutor&) = delete;

  // Drops all that is posted or timed, now or later.
  void stop() {
    running_.reset();
    for (const auto& [id, timer] : std::exchange(timers_, {})) outer_.cancel(timer.outer);
    posted_.clear();
  }

  void post(Callback callback) override {
    if (!running_) return;
    posted_.push_back(std::move(callback));
    outer_.post([this, running = std::weak_ptr<bool>(running_)] {
      if (running.expired()) return;
      Callback next = std::move(posted_.front());
      posted_.pop_front();
      next();
    });
  }
  void resume(std::coroutine_handle<> coroutine) override {
    post([coroutine] { coroutine.resume(); });
  }
  TimerId at(TimePoint when, Callback callback) override {
    const TimerId id{++timers_made_};
    if (!running_) return id;
    const TimerId outer = outer_.at(when, [this, id] { timers_.extract(id).mapped().callback(); });
    timers_.emplace(id, Timer{outer, std::move(callback)});
    return id;
  }
  void cancel(TimerId id) override {
    if (const auto timer = timers_.extract(id)) outer_.cancel(timer.mapped().outer);
  }

 private:
  struct Timer {
    TimerId outer{};
    Callback callback;
  };

  Executor& outer_;
  std::shared_ptr<bool> running_ = std::make_shared<bool>(true);  // null after stop()
  std::deque<Callback> posted_;
  std::map<TimerId, Timer> timers_;
  std::uint64_t timers_made_ = 0;
};

}  // namespace plumeria
