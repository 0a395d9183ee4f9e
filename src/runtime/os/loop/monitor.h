// An executor that lets a multi-threaded program use a clerk: everything runs under one mutex.
//
// The clerk is written for a single thread. Here that thread is whichever one holds the mutex. So a
// program thread can call the clerk directly, as long as the call does not wait, and taking a lock
// that the clerk already has costs no thread switch (40 to 80 us across two CPUs). Posted work runs
// on the loop's thread, which also serves the sockets and timers.
//
// Threads     The methods of Executor require a Guard. The others are called without one, and not
//             from the loop's thread.
// Ownership   Borrows the loop. Call stop() before destroying anything that the callbacks use.
#pragma once

#include <absl/container/btree_map.h>

#include <functional>
#include <memory>
#include <mutex>
#include <thread>
#include <vector>

#include "runtime/base/world.h"
#include "runtime/net/transport.h"
#include "runtime/os/loop/real_world.h"

namespace plumeria::os {

class Monitor final : public Executor {
 public:
  explicit Monitor(RealExecutor& loop) : loop_(loop) {}

  // Holds the mutex. On the loop's thread it runs all posted work before it releases the mutex.
  class Guard {
   public:
    explicit Guard(Monitor& monitor);
    ~Guard();
    Guard(const Guard&) = delete;
    Guard& operator=(const Guard&) = delete;

   private:
    Monitor& monitor_;
  };

  // Runs the loop on a thread of its own, which receives no signals.
  void start();
  // Returns when that thread has ended, if there is one.
  void stop();
  // Calls `begin` at once under a Guard, then waits without the mutex until `done` has been called.
  using Done = std::function<void()>;
  void run_and_wait(const std::function<void(Done done)>& begin);

  void post(Callback callback) override;
  void resume(std::coroutine_handle<> coroutine) override;
  TimerId at(TimePoint when, Callback callback) override;
  void cancel(TimerId timer) override;

 private:
  void run_loop();
  bool is_loop_thread() const { return std::this_thread::get_id() == loop_thread_; }
  void run_ready();
  bool run_due_timer();
  void ask_loop();

  RealExecutor& loop_;
  std::mutex mutex_;
  std::thread thread_;
  std::thread::id loop_thread_;  // its id, under the mutex
  std::vector<Callback> ready_;
  absl::btree_map<std::pair<TimePoint, TimerId>, Callback> timers_;
  absl::btree_map<TimerId, TimePoint> timer_times_;
  std::uint64_t last_timer_ = 0;
  TimerId armed_{};
  TimePoint armed_at_ = TimePoint::max();
  bool loop_is_asked_ = false;
};

// A transport whose handlers run under the monitor. Its users call it on the loop's thread only.
class GuardedTransport final : public net::Transport {
 public:
  GuardedTransport(Monitor& monitor, net::Transport& inner) : monitor_(monitor), inner_(inner) {}

  net::PeerId connect(std::string_view address) override { return inner_.connect(address); }
  void send(net::PeerId to, net::Channel channel, Bytes head, SharedBytes payload) override {
    inner_.send(to, channel, std::move(head), std::move(payload));
  }
  void on_message(net::Channel channel, MessageHandler handler) override;
  void on_split_message(net::Channel channel, SplitHandler handler) override;
  void on_connection(net::Channel channel, ConnectionHandler handler) override;
  std::size_t queued(net::PeerId peer) const override { return inner_.queued(peer); }
  std::optional<ReleaseNumber> release(net::PeerId peer) const override {
    return inner_.release(peer);
  }
  bool is_revoked_at(net::PeerId server) const override { return inner_.is_revoked_at(server); }
  void disconnect(net::PeerId peer, std::string_view reason) override {
    inner_.disconnect(peer, reason);
  }
  void forget(net::PeerId peer) override { inner_.forget(peer); }
  std::string last_error(net::PeerId peer) const override { return inner_.last_error(peer); }

 private:
  Monitor& monitor_;
  net::Transport& inner_;
};

}  // namespace plumeria::os
