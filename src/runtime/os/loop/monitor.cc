#include "runtime/os/loop/monitor.h"

#include <future>
#include <utility>

#include "runtime/os/loop/library_threads.h"

namespace plumeria::os {

Monitor::Guard::Guard(Monitor& monitor) : monitor_(monitor) { monitor.mutex_.lock(); }

Monitor::Guard::~Guard() {
  if (monitor_.is_loop_thread()) {
    monitor_.run_ready();
  } else if (!monitor_.ready_.empty() ||
             (!monitor_.timers_.empty() &&
              monitor_.timers_.begin()->first.first < monitor_.armed_at_)) {
    monitor_.ask_loop();
  }
  monitor_.mutex_.unlock();
}

void Monitor::start() {
  thread_ = thread_without_signals([this] { run_loop(); });
}

void Monitor::stop() {
  if (!thread_.joinable()) return;
  loop_.stop();
  thread_.join();
}

void Monitor::run_and_wait(const std::function<void(Done done)>& begin) {
  std::promise<void> answered;
  {
    const Guard guard(*this);
    begin([&answered] { answered.set_value(); });
  }
  answered.get_future().wait();
}

void Monitor::run_loop() {
  {
    const std::lock_guard lock(mutex_);
    loop_thread_ = std::this_thread::get_id();
  }
  {
    const Guard guard(*this);
  }  // runs what was posted earlier
  loop_.run();
}

void Monitor::ask_loop() {
  if (std::exchange(loop_is_asked_, true)) return;
  loop_.post_from_any_thread([this] {
    const Guard guard(*this);
    loop_is_asked_ = false;
  });
}

// On the loop's thread: runs everything that is posted or due, then sets the loop's timer for the
// next deadline.
void Monitor::run_ready() {
  do {
    while (!ready_.empty()) {
      for (Callback& callback : std::exchange(ready_, {})) callback();
    }
  } while (run_due_timer());
  const TimePoint next = timers_.empty() ? TimePoint::max() : timers_.begin()->first.first;
  if (next >= armed_at_) return;  // The loop wakes up early enough anyway.
  if (armed_ != TimerId::none) loop_.cancel(armed_);
  armed_at_ = next;
  armed_ = loop_.at(next, [this] {
    const Guard guard(*this);
    armed_ = TimerId::none;
    armed_at_ = TimePoint::max();
  });
}

bool Monitor::run_due_timer() {
  if (timers_.empty() || timers_.begin()->first.first > loop_.now()) return false;
  Callback callback = std::move(timers_.begin()->second);
  timer_times_.erase(timers_.begin()->first.second);
  timers_.erase(timers_.begin());
  callback();
  return true;
}

void Monitor::post(Callback callback) { ready_.push_back(std::move(callback)); }

void Monitor::resume(std::coroutine_handle<> coroutine) {
  ready_.push_back([coroutine] { coroutine.resume(); });
}

TimerId Monitor::at(TimePoint when, Callback callback) {
  const TimerId id{++last_timer_};
  timers_.emplace(std::pair(when, id), std::move(callback));
  timer_times_.emplace(id, when);
  return id;
}

void Monitor::cancel(TimerId timer) {
  const auto found = timer_times_.find(timer);
  if (found == timer_times_.end()) return;
  timers_.erase({found->second, timer});
  timer_times_.erase(found);
}

void GuardedTransport::on_message(net::Channel channel, MessageHandler handler) {
  if (!handler) return inner_.on_message(channel, {});
  inner_.on_message(
      channel, [this, handler = std::move(handler)](net::PeerId from, ByteView message) mutable {
        const Monitor::Guard guard(monitor_);
        handler(from, message);
      });
}

void GuardedTransport::on_split_message(net::Channel channel, SplitHandler handler) {
  inner_.on_split_message(channel, [this, handler = std::move(handler)](
                                       net::PeerId from, ByteView head, Bytes payload) mutable {
    const Monitor::Guard guard(monitor_);
    handler(from, head, std::move(payload));
  });
}

void GuardedTransport::on_connection(net::Channel channel, ConnectionHandler handler) {
  if (!handler) return inner_.on_connection(channel, {});
  inner_.on_connection(
      channel, [this, handler = std::move(handler)](net::PeerId peer, bool connected) mutable {
        const Monitor::Guard guard(monitor_);
        handler(peer, connected);
      });
}

}  // namespace plumeria::os
