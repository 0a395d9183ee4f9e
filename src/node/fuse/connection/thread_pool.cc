#include "node/fuse/connection/thread_pool.h"

#include <pthread.h>
#include <signal.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <algorithm>

#include "node/fuse/connection/thread_state.h"
#include "node/fuse/timeouts.h"
#include "runtime/base/check.h"
#include "runtime/base/log/log.h"
#include "runtime/os/loop/try_thread.h"
#include "runtime/os/process/descriptor_table.h"

namespace plumeria::fuse {
namespace {

constexpr Duration queue_stall_max = 1ms, extra_thread_idle_max = 1s;

}  // namespace

Duration BlockingCall::asleep_for(TimePoint now) {
  bool is_asleep = is_starved_;
  if (const std::uint32_t id = thread_; id != 0) {
    const ThreadState state = state_of(id).value_or(ThreadState());
    is_asleep = state.activity != ThreadState::Activity::runnable;
    awaits_reply_ = state.activity == ThreadState::Activity::idle;
    if (std::exchange(cpu_time_, state.cpu_time) != state.cpu_time) asleep_since_.reset();
  }
  if (!is_asleep || is_done_) {
    asleep_since_.reset();
    return {};
  }
  if (!asleep_since_) asleep_since_ = now;
  return now - *asleep_since_;
}

Duration BlockingCall::blocked_for(TimePoint now) {
  const Duration asleep = asleep_for(now);
  return awaits_reply_ ? Duration() : asleep;
}

ThreadPool::ThreadPool(os::RealExecutor& executor, std::size_t threads_kept,
                       std::vector<int> descriptors)
    : executor_(executor),
      threads_kept_(threads_kept),
      wake_executor_(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)),
      descriptors_(std::move(descriptors)),
      next_look_(executor, [this] { look_at_queue(); }) {
  CHECK(threads_kept > 0);
  descriptors_.push_back(wake_executor_.get());
  const Status watched = executor_.watch(wake_executor_.get(), EPOLLIN, [this] {
    eventfd_t count = 0;
    ::eventfd_read(wake_executor_.get(), &count);
  });
  CHECK(watched.has_value());
}

ThreadPool::~ThreadPool() {
  close_descriptors();
  executor_.unwatch(wake_executor_.get());
}

void ThreadPool::close_descriptors() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  wake_.notify_all();
  for (auto& worker : workers_) worker->thread.join();
  workers_.clear();
  stopping_ = false;
  descriptors_ = {wake_executor_.get()};
}

std::shared_ptr<BlockingCall> ThreadPool::start(BlockingCall::Work work) {
  auto call = std::make_shared<BlockingCall>(executor_, std::move(work));
  ++started_;
  call->place_ = unfinished_.insert(unfinished_.end(), call.get());
  {
    const std::lock_guard lock(mutex_);
    if (queue_.empty()) queue_moved_ = executor_.now();
    queue_.push_back(call);
  }
  look_at_queue();
  wake_.notify_one();
  return call;
}

Task<int> ThreadPool::finish(std::shared_ptr<BlockingCall> call) {
  while (!call->is_done()) co_await call->ended().next();
  co_return call->error();
}

bool ThreadPool::has_thread(std::uint32_t thread) const {
  return thread != 0 && std::ranges::count(unfinished_, thread, &BlockingCall::thread) > 0;
}

bool ThreadPool::is_any_blocked(Duration time) {
  return std::ranges::any_of(
      unfinished_, [&](BlockingCall* call) { return call->blocked_for(executor_.now()) >= time; });
}

void ThreadPool::look_at_queue() {
  const std::lock_guard lock(mutex_);
  std::erase_if(workers_, [](const std::unique_ptr<Worker>& worker) {
    if (worker->has_ended) worker->thread.join();
    return worker->has_ended;
  });
  if (queue_.size() > idle_) {
    const bool is_stalled = idle_ == 0 && executor_.now() >= queue_moved_ + queue_stall_max;
    if (threads_ < threads_kept_ || is_stalled) add_worker();
  }
  if (queue_.size() > idle_) {
    next_look_.set(executor_.now() + queue_stall_max);
  } else if (workers_.size() > threads_kept_) {
    next_look_.set(executor_.now() + extra_thread_idle_max);  // to join those that end
  }
}

void ThreadPool::add_worker() {
  auto worker = std::make_unique<Worker>();
  auto thread = os::try_thread([this, &its = *worker] { serve(its); });
  if (thread) {
    worker->thread = std::move(*thread);
    workers_.push_back(std::move(worker));
    ++threads_;
    ++idle_;
    return;
  }
  if (!std::exchange(has_lacked_thread_, true)) {
    log_warning(thread.error().what + "; revokes may be slow");
  }
  // Without any thread nothing waits for a reply, so the calls can wait for their first one.
  if (threads_ == 0 || executor_.now() < queue_moved_ + reply_timeout) return;
  for (const auto& call : queue_) call->is_starved_ = true;
}

void ThreadPool::serve(Worker& worker) {
  sigset_t all;
  sigfillset(&all);
  pthread_sigmask(SIG_BLOCK, &all, nullptr);
  pthread_setname_np(pthread_self(), "notify");
  os::keep_only_descriptors(descriptors_);
  const auto id = static_cast<std::uint32_t>(::gettid());
  const auto is_wanted = [this] { return stopping_ || !queue_.empty(); };
  std::unique_lock lock(mutex_);
  for (;; ++idle_) {
    if (threads_ > threads_kept_) wake_.wait_for(lock, extra_thread_idle_max, is_wanted);
    if (threads_ <= threads_kept_) wake_.wait(lock, is_wanted);
    --idle_;
    if (queue_.empty()) {
      --threads_;
      worker.has_ended = true;
      return;
    }
    std::shared_ptr<BlockingCall> call = std::move(queue_.front());
    queue_.pop_front();
    queue_moved_ = executor_.now();
    lock.unlock();
    call->thread_ = id;
    call->error_ = call->work_();
    call->thread_ = 0;  // The next requests of this thread belong to another call.
    report_end(std::move(call));
    lock.lock();
  }
}

void ThreadPool::report_end(std::shared_ptr<BlockingCall> call) {
  post([this, ended = std::move(call)] {
    unfinished_.erase(ended->place_);
    ended->is_done_ = true;
    ended->work_ = nullptr;
    ended->ended_.notify_all();
  });
}

void ThreadPool::post(Callback callback) {
  Callback guarded = [guard = std::weak_ptr(alive_), run = std::move(callback)]() mutable {
    if (!guard.expired()) run();
  };
  if (executor_.post_without_waking(std::move(guarded))) ::eventfd_write(wake_executor_.get(), 1);
}

}  // namespace plumeria::fuse
