#include "runtime/os/loop/library_threads.h"

#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <cerrno>
#include <cstdint>
#include <utility>

#include "runtime/base/check.h"
#include "runtime/os/loop/blocked_signals.h"

namespace plumeria::os {

std::thread thread_without_signals(std::function<void()> run) {
  const BlockedSignals blocked;
  return std::thread(std::move(run));
}

CallbackThread::CallbackThread() = default;

CallbackThread::~CallbackThread() { stop(); }

bool CallbackThread::is_this_thread() const {
  return std::this_thread::get_id() == thread_.get_id();
}

void CallbackThread::start() {
  thread_ = thread_without_signals([this] { run(); });
}

void CallbackThread::stop() {
  if (!thread_.joinable()) return;
  {
    const std::lock_guard lock(mutex_);
    is_stopping_ = true;
  }
  changed_.notify_one();
  thread_.join();
}

void CallbackThread::post(std::function<void()> callback) {
  {
    const std::lock_guard lock(mutex_);
    callbacks_.push_back(std::move(callback));
  }
  changed_.notify_one();
}

void CallbackThread::run() {
  std::unique_lock lock(mutex_);
  for (;;) {
    changed_.wait(lock, [this] { return !callbacks_.empty() || is_stopping_; });
    if (callbacks_.empty()) return;
    std::function<void()> callback = std::move(callbacks_.front());
    callbacks_.pop_front();
    lock.unlock();
    callback();
    callback = nullptr;  // Destructors of its captures may call post().
    lock.lock();
  }
}

Bell::Bell() : descriptor_(::eventfd(0, EFD_CLOEXEC)) {}

Bell::~Bell() {
  if (works()) ::close(descriptor_);
}

void Bell::ring() {
  const std::uint64_t one = 1;
  CHECK(::write(descriptor_, &one, sizeof one) == sizeof one);
}

int Bell::wait(const Bell* stop) const {
  pollfd watched[] = {{descriptor_, POLLIN, 0},
                      {stop != nullptr ? stop->descriptor_ : -1, POLLIN, 0}};
  if (::poll(watched, 2, -1) < 0) return errno;
  return watched[0].revents != 0 ? 0 : ECANCELED;
}

void Bell::take() {
  std::uint64_t count = 0;
  while (::read(descriptor_, &count, sizeof count) < 0) CHECK(errno == EINTR);
}

}  // namespace plumeria::os
