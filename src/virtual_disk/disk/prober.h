// Finds out in the background whether this process reaches every part of a disk.
//
// Ownership  It may be destroyed when no probe runs, or the executor has stopped.
// Threads    Every call comes from the executor.
#pragma once

#include <functional>
#include <utility>

#include "runtime/base/coro/async.h"
#include "runtime/base/result.h"
#include "runtime/base/world.h"

namespace plumeria::disk {

class Prober {
 public:
  // `probe` calls VirtualDisk::probe() or probe_fence().
  Prober(Clock& clock, std::function<Task<Status>()> probe)
      : clock_(clock), probe_(std::move(probe)) {}

  // Begins a probe, unless one is running or has begun within `interval`.
  void start(Duration interval) {
    const TimePoint now = clock_.now();
    if (is_running_ || now < begun_at_ + interval) return;
    is_running_ = true;
    begun_at_ = now;
    tasks_.spawn(run());
  }
  // How long the running probe has taken so far; zero if none runs.
  Duration age() const { return is_running_ ? clock_.now() - begun_at_ : Duration(); }
  // When the last probe that succeeded began; TimePoint::min() if there is none.
  TimePoint reached_at() const { return reached_at_; }

 private:
  Task<void> run() {
    const Status probed = co_await probe_();
    if (probed) reached_at_ = begun_at_;
    is_running_ = false;
  }

  Clock& clock_;
  const std::function<Task<Status>()> probe_;
  TimePoint begun_at_ = TimePoint::min(), reached_at_ = TimePoint::min();
  bool is_running_ = false;
  TaskScope tasks_;
};

}  // namespace plumeria::disk
