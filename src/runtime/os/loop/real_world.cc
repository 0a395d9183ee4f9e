#include "runtime/os/loop/real_world.h"

#include <absl/strings/str_cat.h>
#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <sys/epoll.h>
#include <sys/random.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

#include <asio/executor_work_guard.hpp>
#include <asio/io_context.hpp>
#include <asio/posix/stream_descriptor.hpp>
#include <asio/post.hpp>
#include <bit>
#include <cstring>
#include <span>

#include "runtime/base/check.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/fault.h"
#include "runtime/os/loop/blocked_signals.h"

namespace plumeria::os {

namespace {

// This many events run before file descriptors, timers and other threads get a turn. That makes the
// system call for polling cheap beside the events, and starves nobody.
constexpr std::size_t events_per_poll = 32;
constexpr int descriptors_per_poll = 16;
// One call for a descriptor, or of the idle poll, may handle many requests. If it takes this long,
// the other sources of work come next.
constexpr Duration long_turn = 100us;
constexpr Duration spin_time = 50us;
// While spinning, one poll in this many checks all file descriptors, which costs as much as the
// idle poll. It is the first one, because the caller that was just answered cannot be back yet.
constexpr int looks_per_poll = 16;

timespec read_clock(clockid_t clock) {
  timespec time{};
  CHECK(clock_gettime(clock, &time) == 0);
  return time;
}

// Exact to some milliseconds, and several times cheaper to read than the other clocks.
Duration coarse_time() {
  const timespec time = read_clock(CLOCK_MONOTONIC_COARSE);
  return std::chrono::seconds(time.tv_sec) + std::chrono::nanoseconds(time.tv_nsec);
}

}  // namespace

// Asio handles the sockets and the sleeping. Its timers have only millisecond resolution here, so a
// timerfd wakes the loop instead.
struct RealExecutor::Reactor {
  Reactor() : work(asio::make_work_guard(io)), timer(io) {
    const int fd = timerfd_create(CLOCK_BOOTTIME, TFD_NONBLOCK | TFD_CLOEXEC);
    CHECK(fd >= 0);
    timer.assign(fd);
    await_timer();
  }

  void await_timer() {
    timer.async_wait(asio::posix::stream_descriptor::wait_read, [this](asio::error_code error) {
      if (error) return;
      std::uint64_t expirations = 0;
      (void)!::read(timer.native_handle(), &expirations, sizeof expirations);
      armed = TimePoint::max();
      await_timer();
    });
  }

  // Wakes the loop at `when` or before (a timer cancelled meanwhile wakes it for nothing).
  void wake_at(TimePoint when) {
    if (armed <= when) return;
    const auto since_boot = std::max(when.time_since_epoch(), Duration(1));
    itimerspec spec{};
    spec.it_value.tv_sec = since_boot / 1s;
    spec.it_value.tv_nsec = (since_boot % 1s).count();
    CHECK(timerfd_settime(timer.native_handle(), TFD_TIMER_ABSTIME, &spec, nullptr) == 0);
    armed = when;
  }

  asio::io_context io{1};
  asio::executor_work_guard<asio::io_context::executor_type> work;
  asio::posix::stream_descriptor timer;
  TimePoint armed = TimePoint::max();
};

struct RealExecutor::Watch {
  Watch(asio::io_context& io, Callback callback) : descriptor(io), ready(std::move(callback)) {}
  ~Watch() {
    if (descriptor.is_open()) descriptor.release();
  }
  asio::posix::stream_descriptor descriptor;
  Callback ready;
};

RealExecutor::RealExecutor() : reactor_(std::make_unique<Reactor>()) {}

RealExecutor::~RealExecutor() {
  watches_.clear();
  // Callbacks may own objects whose destructors post or cancel, so drop them while the executor is
  // still intact.
  while (!ready_.empty() || !batch_.empty() || !timers_.empty()) {
    const auto ready = std::exchange(ready_, {});
    const auto batch = std::exchange(batch_, {});
    const auto timers = std::exchange(timers_, {});
  }
}

void RealExecutor::post(Callback callback) { ready_.push_back({nullptr, std::move(callback)}); }

void RealExecutor::resume(std::coroutine_handle<> coroutine) { ready_.push_back({coroutine, {}}); }

TimerId RealExecutor::at(TimePoint when, Callback callback) {
  const TimerId id{++last_timer_};
  timers_.emplace(TimerKey(when, id), std::move(callback));
  timer_times_.emplace(id, when);
  return id;
}

void RealExecutor::cancel(TimerId timer) {
  const auto found = timer_times_.find(timer);
  if (found == timer_times_.end()) return;
  const auto entry = timers_.find(TimerKey(found->second, timer));
  CHECK(entry != timers_.end());
  const Callback dropped = std::move(entry->second);  // Its destructor may call us again.
  timers_.erase(entry);
  timer_times_.erase(found);
}

TimePoint RealExecutor::now() const {
  const timespec time = read_clock(CLOCK_BOOTTIME);
  return TimePoint(std::chrono::seconds(time.tv_sec) + std::chrono::nanoseconds(time.tv_nsec));
}

WallTime RealExecutor::wall() const {
  const timespec time = read_clock(CLOCK_REALTIME);
  return WallTime{time.tv_sec * 1'000'000'000 + time.tv_nsec};
}

void RealExecutor::run() {
  run_until(false);
  stopping_.exchange(false);
}

void RealExecutor::run_until(const bool& done) {
  while (!done && !stopping_.load(std::memory_order_relaxed)) {
    if (batch_at_ == batch_.size()) {
      batch_.clear();
      batch_at_ = 0;
      batch_.swap(ready_);
    }
    if (batch_.empty()) {
      take_inbox();
      run_due_timers();
      const TimePoint began = now();
      if (ready_.empty() && !find_work() && ready_.empty()) {
        sleep();
        run_since_poll_ = 0;
      } else if (++run_since_poll_ >= events_per_poll || now() - began > long_turn) {
        run_since_poll_ = 0;
        poll_descriptors();
      }
    } else if (run_since_poll_ >= events_per_poll) {
      run_since_poll_ = 0;
      take_inbox();
      run_due_timers();
      poll_descriptors();
    } else {
      ++run_since_poll_;
      run_next();
    }
  }
}

RealExecutor::Step::Step(RealExecutor& executor, const char* kind)
    : executor_(executor),
      kind_(kind),
      began_(executor.slow_step_report_ ? coarse_time() : Duration::max()) {}

RealExecutor::Step::~Step() {
  if (began_ == Duration::max()) return;
  const Duration end = coarse_time(), took = end - std::max(began_, executor_.slow_step_end_);
  if (took <= slow_step) return;
  executor_.slow_step_end_ = end;
  executor_.slow_step_report_(kind_, took);
}

void RealExecutor::run_next() {
  Item item = std::move(batch_[batch_at_++]);
  const Step step(*this, item.coroutine ? "task" : "callback");
  if (planted(Fault::turns_marked)) (void)::getppid();
  if (item.coroutine) {
    item.coroutine.resume();
  } else {
    item.callback();
  }
}

void RealExecutor::run_posted() {
  do {
    while (batch_at_ < batch_.size()) run_next();
    take_inbox();
    batch_.clear();
    batch_at_ = 0;
    batch_.swap(ready_);
  } while (!batch_.empty());
}

void RealExecutor::poll_if_long_since(TimePoint began) {
  if (now() - began > long_turn) run_since_poll_ = events_per_poll;
}

void RealExecutor::run_until_done(Task<void> task) {
  struct Run {
    static Task<void> one(Task<void> inner, RealExecutor* executor, bool* done) {
      co_await inner;
      *done = true;
      executor->stop();
    }
  };
  bool done = false;
  TaskScope scope;
  scope.spawn(Run::one(std::move(task), this, &done));
  while (!done) run();
  stopping_ = false;
}

void RealExecutor::take_inbox() {
  if (!inbox_filled_.load(std::memory_order_acquire)) return;
  std::vector<Callback> taken;
  {
    const std::lock_guard lock(inbox_mutex_);
    taken.swap(inbox_);
    inbox_filled_ = false;
  }
  for (Callback& callback : taken) post(std::move(callback));
}

void RealExecutor::run_due_timers() {
  if (timers_.empty()) return;
  const TimePoint due = now();
  while (!timers_.empty() && timers_.begin()->first.first <= due) {
    Callback callback = std::move(timers_.begin()->second);
    timer_times_.erase(timers_.begin()->first.second);
    timers_.erase(timers_.begin());
    const Step step(*this, "timer");
    callback();
    if (stopping_.load(std::memory_order_relaxed)) return;
  }
}

void RealExecutor::poll_descriptors() {
  const TimePoint enough = now() + long_turn;
  for (int i = 0; i < descriptors_per_poll; ++i) {
    if (reactor_->io.poll_one() == 0 || now() > enough) return;
  }
}

bool RealExecutor::find_work() {
  const TimePoint start = now();
  TimePoint until = expects_until_;
  if (!timers_.empty()) until = std::min(until, timers_.begin()->first.first);
  if (!idle_poll_ || until <= start || !spin_.wants(start)) return false;
  if (idle_poll_()) return true;  // Work found at once is not a spin, and does not count as one.
  // Yield now and then. A thread that never sleeps keeps its CPU for milliseconds, even from the
  // thread that syncs the disk.
  if (start - yielded_at_ > long_turn) {
    yielded_at_ = start;
    std::this_thread::yield();
  }
  bool found = false;
  TimePoint last = start;
  for (int look = 1; !found && last < until; ++look) {
    if (!idle_poll_ || !ready_.empty() || inbox_filled_ || stopping_) return true;
    last = now();  // Taken first, so that the work found does not count as spinning.
    found = look % looks_per_poll == 1 ? reactor_->io.poll_one() > 0 : idle_poll_();
  }
  spin_.spun(start, last, found);
  return found;
}

void RealExecutor::sleep() {
  // From here on other threads wake the loop. Check again for what they did before.
  asleep_ = true;
  if (!inbox_filled_ && !stopping_) {
    if (!timers_.empty()) reactor_->wake_at(timers_.begin()->first.first);
    reactor_->io.run_one();
  }
  asleep_ = false;
}

void RealExecutor::wake() {
  if (asleep_.exchange(false)) asio::post(reactor_->io, [] {});
}

void RealExecutor::stop() {
  stopping_ = true;
  wake();
}

void RealExecutor::post_from_any_thread(Callback callback) {
  if (post_without_waking(std::move(callback))) wake();
}

bool RealExecutor::post_without_waking(Callback callback) {
  const std::lock_guard lock(inbox_mutex_);
  inbox_.push_back(std::move(callback));
  inbox_filled_ = true;
  if (notify_) notify_();
  return asleep_;
}

void RealExecutor::on_post_from_any_thread(Callback notify) {
  const std::lock_guard lock(inbox_mutex_);
  notify_ = std::move(notify);
}

Status RealExecutor::watch(int fd, std::uint32_t events, Callback ready) {
  CHECK(!watches_.contains(fd));
  auto watch = std::make_shared<Watch>(reactor_->io, std::move(ready));
  asio::error_code error;
  watch->descriptor.assign(fd, error);
  if (error) {
    return fail(Errc::io,
                absl::StrCat("cannot watch file descriptor ", fd, " (", error.message(), ")"));
  }
  watches_.emplace(fd, watch);
  if (events & EPOLLIN) arm(watch, true);
  if (events & EPOLLOUT) arm(watch, false);
  return {};
}

void RealExecutor::arm(const std::shared_ptr<Watch>& watch, bool for_reading) {
  const auto type = for_reading ? asio::posix::stream_descriptor::wait_read
                                : asio::posix::stream_descriptor::wait_write;
  const std::weak_ptr<Watch> weak = watch;
  watch->descriptor.async_wait(type, [this, weak, for_reading](asio::error_code error) {
    const std::shared_ptr<Watch> watched = weak.lock();  // It may remove itself.
    if (error || !watched || !watched->descriptor.is_open()) return;
    const Step step(*this, "descriptor");
    watched->ready();
    if (watched->descriptor.is_open()) arm(watched, for_reading);
  });
}

void RealExecutor::unwatch(int fd) {
  const auto found = watches_.find(fd);
  if (found == watches_.end()) return;
  const std::shared_ptr<Watch> watch = found->second;
  watches_.erase(found);
  watch->descriptor.release();
}

void RealExecutor::set_idle_poll(absl::AnyInvocable<bool()> poll) { idle_poll_ = std::move(poll); }

void RealExecutor::expect_work() { expects_until_ = now() + spin_time; }

asio::io_context& RealExecutor::io_context() { return reactor_->io; }

std::uint64_t RealRandom::next() {
  while (left_ == 0) {
    const ssize_t got = getrandom(fetched_, sizeof fetched_, 0);
    CHECK(got > 0 || errno == EINTR);
    if (got > 0) left_ = static_cast<std::size_t>(got) / sizeof(std::uint64_t);
  }
  return fetched_[--left_];
}

ThreadPool::ThreadPool(RealExecutor& executor, std::size_t threads) : executor_(executor) {
  CHECK(threads > 0);
  // Only the main thread handles signals.
  const BlockedSignals blocked;
  for (std::size_t i = 0; i < threads; ++i) threads_.emplace_back([this] { serve(); });
}

ThreadPool::~ThreadPool() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  wake_.notify_all();
  for (std::thread& thread : threads_) thread.join();
}

void ThreadPool::submit(Callback work, Callback done) {
  {
    const std::lock_guard lock(mutex_);
    CHECK(!stopping_);
    jobs_.push_back({std::move(work), std::move(done)});
  }
  wake_.notify_one();
}

void ThreadPool::serve() {
  std::unique_lock lock(mutex_);
  while (true) {
    wake_.wait(lock, [&] { return stopping_ || !jobs_.empty(); });
    if (jobs_.empty()) return;
    Job job = std::move(jobs_.front());
    jobs_.pop_front();
    ++working_;
    lock.unlock();
    if (planted(Fault::turns_marked)) (void)::getppid();
    job.work();
    job.work = nullptr;
    if (job.done) executor_.post_from_any_thread(std::move(job.done));
    lock.lock();
    if (--working_ == 0 && jobs_.empty()) idle_.notify_all();
  }
}

void ThreadPool::wait_until_idle() {
  std::unique_lock lock(mutex_);
  idle_.wait(lock, [&] { return working_ == 0 && jobs_.empty(); });
}

}  // namespace plumeria::os
