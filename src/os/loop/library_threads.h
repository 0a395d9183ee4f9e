// Threads of a library inside somebody else's program. They take none of the program's signals,
// and a thread of the program that waits for them can still be interrupted by one.
#pragma once

#include <condition_variable>
#include <deque>
#include <functional>
#include <mutex>
#include <thread>

namespace plumeria::os {

std::thread thread_without_signals(std::function<void()> run);

// Runs callbacks one after the other, in the order in which they were given, with no mutex held.
//
// Threads  post() and is_this_thread() from any; start() and stop() from one other at a time.
class CallbackThread {
 public:
  CallbackThread();
  ~CallbackThread();

  void start();
  // Returns when all that was posted has run. Does nothing if the thread does not run.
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

// Wakes threads that wait. Once rung it rings until take().
//
// Threads  Any; ring() also in the handler of a signal.
class Bell {
 public:
  Bell();
  ~Bell();
  Bell(const Bell&) = delete;
  Bell& operator=(const Bell&) = delete;
  // False if it could not be made; errno tells why.
  bool works() const { return descriptor_ >= 0; }

  void ring();
  // 0 when it rings; ECANCELED when `stop` (if any) rings first; EINTR after a signal's handler.
  int wait(const Bell* stop) const;
  // Waits whatever happens. The caller then sees all that was done before ring().
  void take();

 private:
  const int descriptor_;
};

}  // namespace plumeria::os
