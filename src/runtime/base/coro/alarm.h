// One timer that rings at the earliest of the times that it was set to.
//
// Ownership  Borrows the executor.
// Threads    The executor's.
#pragma once

#include <utility>

#include "runtime/base/world.h"

namespace plumeria {

class Alarm {
 public:
  Alarm(Executor& executor, Callback ring) : executor_(executor), ring_(std::move(ring)) {}
  ~Alarm() { cancel(); }
  Alarm(const Alarm&) = delete;
  Alarm& operator=(const Alarm&) = delete;

  // Makes the alarm ring at `at` or earlier. TimePoint::max() changes nothing. After it has rung it
  // has to be set again.
  void set(TimePoint at) {
    if (at >= at_) return;
    cancel();
    at_ = at;
    timer_ = executor_.at(at, [this] {
      timer_ = TimerId::none;
      at_ = TimePoint::max();
      ring_();
    });
  }
  void cancel() {
    if (timer_ != TimerId::none) executor_.cancel(std::exchange(timer_, TimerId::none));
    at_ = TimePoint::max();
  }

 private:
  Executor& executor_;
  Callback ring_;
  TimerId timer_{};
  TimePoint at_ = TimePoint::max();
};

}  // namespace plumeria
