#include "runtime/os/loop/nested_executor.h"

#include "runtime/os/loop/library_threads.h"

namespace plumeria::os {
namespace {

// How often the standby thread looks whether the inner executor is still in the same turn.
constexpr Duration standby_interval = 10ms;

}  // namespace

NestedExecutor::NestedExecutor(RealExecutor& outer, RealExecutor& inner)
    : outer_(outer), inner_(inner), standby_(thread_without_signals([this] { stand_by(); })) {
  inner_.on_post_from_any_thread([this] {
    if (!is_scheduled_.exchange(true)) outer_.post_from_any_thread([this] { run_inner(); });
  });
}

NestedExecutor::~NestedExecutor() {
  inner_.on_post_from_any_thread(nullptr);
  {
    const std::lock_guard lock(mutex_);
    is_ending_ = true;
  }
  changed_.notify_all();
  standby_.join();
}

void NestedExecutor::post_to_inner(Callback callback) {
  // The caller is the outer executor, which therefore needs no wake-up.
  if (!is_scheduled_.exchange(true)) outer_.post([this] { run_inner(); });
  inner_.post_from_any_thread(std::move(callback));
}

// The standby thread never gets here, because is_scheduled_ stays set until it has stopped.
void NestedExecutor::run_inner() {
  const RealExecutor::Step step(outer_, "call of the store");
  {
    const std::lock_guard lock(mutex_);
    ++turns_;
    may_take_over_ = true;
    if (std::exchange(standby_sleeps_, false)) changed_.notify_all();
  }
  const TimePoint began = outer_.now();
  inner_.run_posted();
  pause_outer();
  outer_.poll_if_long_since(began);
  is_scheduled_ = false;
  if (inner_.has_posts_from_other_threads() && !is_scheduled_.exchange(true)) {
    outer_.post([this] { run_inner(); });
  }
}

void NestedExecutor::pause_outer() {
  std::unique_lock lock(mutex_);
  may_take_over_ = false;
  if (!standby_runs_) return;
  outer_.post_from_any_thread([this] { is_recalled_ = true; });
  changed_.wait(lock, [this] { return !standby_runs_; });
}

void NestedExecutor::stand_by() {
  std::unique_lock lock(mutex_);
  while (!is_ending_) {
    const std::uint64_t turn = turns_;
    if (changed_.wait_for(lock, standby_interval, [this] { return is_ending_; })) return;
    if (turns_ != turn) continue;
    if (!may_take_over_) {
      standby_sleeps_ = true;
      changed_.wait(lock, [this] { return !standby_sleeps_ || is_ending_; });
      continue;
    }
    standby_runs_ = true;
    lock.unlock();
    is_recalled_ = false;
    outer_.run_until(is_recalled_);
    lock.lock();
    standby_runs_ = false;
    changed_.notify_all();
  }
}

}  // namespace plumeria::os
