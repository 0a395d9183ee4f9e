#include "runtime/os/http/executor_call.h"

#include <algorithm>
#include <chrono>
#include <condition_variable>
#include <mutex>
#include <utility>

namespace plumeria::os {
namespace {

using SteadyClock = std::chrono::steady_clock;

constexpr int pause_per_job_time = 20;
// The upper bound is for a job that only seemed long because its process was stopped.
constexpr Duration job_pause_min = 20ms, job_pause_max = 2s;

}  // namespace

struct ExecutorCall::State {
  void run_job() {
    if (is_closed) return;  // Only this thread changes it.
    const SteadyClock::time_point began = SteadyClock::now();
    job();
    const SteadyClock::time_point ended = SteadyClock::now();
    const Duration pause = pause_per_job_time * (ended - began);
    const std::lock_guard guard(mutex);
    next_run_at = ended + std::clamp(pause, job_pause_min, job_pause_max);
    is_queued = false;
    changed.notify_all();
  }

  Callback job;
  std::mutex mutex;  // guards the following
  std::condition_variable changed;
  SteadyClock::time_point next_run_at;
  bool is_queued = false, is_closed = false;
};

ExecutorCall::ExecutorCall(RealExecutor& executor, Callback job)
    : executor_(executor), state_(std::make_shared<State>()) {
  state_->job = std::move(job);
}

ExecutorCall::~ExecutorCall() { close(); }

bool ExecutorCall::run(Duration timeout) {
  State& state = *state_;
  std::unique_lock guard(state.mutex);
  if (state.is_queued) return false;
  if (state.changed.wait_until(guard, state.next_run_at, [&state] { return state.is_closed; })) {
    return false;
  }
  state.is_queued = true;
  executor_.post_from_any_thread([shared = state_] { shared->run_job(); });
  state.changed.wait_for(guard, timeout, [&state] { return !state.is_queued || state.is_closed; });
  return !state.is_queued;
}

void ExecutorCall::close() {
  const std::lock_guard guard(state_->mutex);
  state_->is_closed = true;
  state_->changed.notify_all();
}

}  // namespace plumeria::os
