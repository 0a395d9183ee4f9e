// Threads for system calls that may sleep in the kernel until the daemon has answered a request.
//
// Replies wait for such calls, and the calls wait for replies. With a fixed number of threads that
// is a deadlock as soon as all of them sleep (docs/design/kernel.md, "Threads"). So the pool has no
// limit, and no call depends on the end of another one.
//
// Threads    Up to `threads_kept` are started as soon as there are calls for them, and stay. While
//            calls are queued and no thread takes any, one more is started every millisecond; those
//            end after a second without work. Everything but the calls themselves happens on the
//            executor's thread.
// Files      Each thread has its own table of file descriptors (os/process/descriptor_table.h), so
//            that a blocked thread does not keep the files of a dead process open. A call may use
//            only the `descriptors` of the constructor and those that it opens, and must not log.
// Ownership  Borrows the executor. The destructor waits for running calls, and a blocked thread
//            cannot be killed: abort the connection first (fuse/connection/device.h).
#pragma once

#include <absl/functional/any_invocable.h>

#include <atomic>
#include <condition_variable>
#include <deque>
#include <list>
#include <memory>
#include <mutex>
#include <thread>
#include <vector>

#include "runtime/base/coro/alarm.h"
#include "runtime/base/coro/async.h"
#include "runtime/os/file/host_file.h"
#include "runtime/os/loop/real_world.h"

namespace plumeria::fuse {

class BlockingCall {
 public:
  using Work = absl::AnyInvocable<int()>;  // returns an errno, or 0
  BlockingCall(Executor& executor, Work work) : work_(std::move(work)), ended_(executor) {}

  bool is_done() const { return is_done_; }
  int error() const { return error_; }              // Requires: is_done().
  std::uint32_t thread() const { return thread_; }  // 0: none has taken it yet
  Event& ended() { return ended_; }
  // Whether it has not begun, because the system refuses a thread.
  bool is_starved() const { return is_starved_ && !is_done_ && thread_ == 0; }
  // Looks at its thread, and returns for how long all looks have found it asleep without having
  // run in between. A call for which the system refuses a thread counts as asleep.
  Duration asleep_for(TimePoint now);
  // Like asleep_for(), but it counts only sleep on a lock in the kernel, and not the wait for a
  // reply from the daemon.
  Duration blocked_for(TimePoint now);

 private:
  friend class ThreadPool;

  Work work_;
  int error_ = 0;
  std::atomic<std::uint32_t> thread_ = 0;
  // The rest belongs to the executor's thread.
  Event ended_;
  std::list<BlockingCall*>::iterator place_;  // in ThreadPool::unfinished_
  bool is_done_ = false, is_starved_ = false, awaits_reply_ = false;
  std::optional<TimePoint> asleep_since_;
  std::optional<Duration> cpu_time_;
};

class ThreadPool {
 public:
  ThreadPool(os::RealExecutor& executor, std::size_t threads_kept, std::vector<int> descriptors);
  ~ThreadPool();
  ThreadPool(const ThreadPool&) = delete;
  ThreadPool& operator=(const ThreadPool&) = delete;

  std::shared_ptr<BlockingCall> start(BlockingCall::Work work);
  // Returns the call's error() when it is done.
  static Task<int> finish(std::shared_ptr<BlockingCall> call);
  // For a call that is running: has the executor run `callback`, unless the pool is gone by then.
  void post(Callback callback);
  // Waits for the running calls and ends all threads, which closes their descriptors. Threads that
  // are started afterwards get none of the constructor's.
  void close_descriptors();

  std::uint64_t started() const { return started_; }  // calls, since the beginning
  bool is_idle() const { return unfinished_.empty(); }
  // Whether this thread is making one of the calls.
  bool has_thread(std::uint32_t thread) const;
  // Whether any call has been blocked_for() so long.
  bool is_any_blocked(Duration time);

 private:
  struct Worker {
    std::thread thread;
    bool has_ended = false;  // guarded by `mutex_`
  };
  void look_at_queue();
  void add_worker();  // Requires: `mutex_` is held.
  void serve(Worker& worker);
  void report_end(std::shared_ptr<BlockingCall> call);

  os::RealExecutor& executor_;
  const std::size_t threads_kept_;
  const os::FileDescriptor wake_executor_;  // an eventfd
  std::vector<int> descriptors_;            // It changes only while there is no thread.
  // Ends of calls that the executor gets after the destructor find it expired.
  const std::shared_ptr<bool> alive_ = std::make_shared<bool>();
  bool has_lacked_thread_ = false;
  Alarm next_look_;
  std::uint64_t started_ = 0;
  std::list<BlockingCall*> unfinished_;
  std::vector<std::unique_ptr<Worker>> workers_;

  std::mutex mutex_;  // guards all that follows
  std::condition_variable wake_;
  std::deque<std::shared_ptr<BlockingCall>> queue_;
  TimePoint queue_moved_;  // when a call was last taken, or came to an empty queue
  std::size_t threads_ = 0;
  std::size_t idle_ = 0;  // threads without a call, also those that are still starting
  bool stopping_ = false;
};

}  // namespace plumeria::fuse
