// Threads for a library that runs inside another program. They receive none of the program's
// signals, and a program thread that waits for them can still be interrupted by a signal.
#pragma once

#include <condition_variable>
#include <deque>
#include <functional>
#include <mutex>
#include <thread>

namespace plumeria::os {

std::thread thread_without_signals(std::function<void()> run);

// Runs callbacks one at a time, in the order in which they were posted, with no mutex held.
//
// Threads     post() and is_this_thread() may be called from any thread. start() and stop() come
//             from one other thread at a time.
class CallbackThread {
 public:
  CallbackThread();
  ~CallbackThread();

  void start();
  // Returns when all posted callbacks have run. Does nothing if the thread is not running.
  void stop();
  void post(std::function<void()> callback);
  bool is_this_thread() const;

 private:
  void run();

  std::mutex mutex_;
  std::condition_variable changed_;
  std::deque<std::function<void()>> callbacks_;
  bool is_stopping_ = false;
  std::thread thread_;
};

// Wakes waiting threads. Once rung, the bell keeps ringing until take().
//
// Threads     Any. ring() may also be called from a signal handler.
class Bell {
 public:
  Bell();
  ~Bell();
  Bell(const Bell&) = delete;
  Bell& operator=(const Bell&) = delete;
  // False if the descriptor could not be created; errno has the reason.
  bool works() const { return descriptor_ >= 0; }

  void ring();
  // Returns 0 when the bell rings, ECANCELED if `stop` (which may be null) rings first, and EINTR
  // after a signal handler has run. The bell keeps ringing.
  int wait(const Bell* stop) const;
  // Waits for the bell in spite of signals, and silences it. The caller then sees everything done
  // before ring().
  void take();

 private:
  const int descriptor_;
};

}  // namespace plumeria::os
