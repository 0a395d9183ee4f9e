// Tells the kernel to forget, on threads of its own, because the kernel may sleep until requests of
// the same file are answered.
//
// A job is a list of notifications, written one after the other by one thread. Whoever waits for it
// looks from time to time whether its thread sleeps in the kernel without progress: then some
// request must be answered before it can go on.
//
// Replies wait for jobs, and jobs wait in the kernel for replies. With a fixed number of threads
// that is a deadlock as soon as all of them sleep, so no job depends on the end of another one.
//
// Threads     Up to `threads_kept` are started as soon as there are jobs for them, and stay. While
//             jobs are queued and no thread takes any, one more is started every millisecond; those
//             end after a second without work. Everything but the jobs themselves happens on the
//             executor's thread. A blocked thread cannot be killed (fuse/device.h).
// Ownership   Borrows the device and the executor. The destructor waits for running jobs: abort the
//             connection first if they may be blocked.
#pragma once

#include <condition_variable>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <thread>
#include <vector>

#include "base/alarm.h"
#include "base/async.h"
#include "base/bytes.h"
#include "fuse/device.h"
#include "os/loop/real_world.h"

namespace plumeria::fuse {

// Messages to the kernel.
Bytes forget_inode(std::uint64_t inode, std::int64_t offset, std::int64_t length);
Bytes forget_attributes(std::uint64_t inode);
Bytes new_epoch();
// The file has at least `size` bytes, whatever the kernel believed. Its pages stay as they are: the
// message announces a byte that Device::notify() does not have.
Bytes make_longer(std::uint64_t inode, std::uint64_t size);
// The name is checked at its next use. Waits for whoever has the directory locked in the kernel.
Bytes expire_entry(std::uint64_t parent, std::string_view name);

class Notifier {
 public:
  struct Job;
  using JobPointer = std::shared_ptr<Job>;

  // Writes one notification, on any thread. Returns an errno, or 0.
  using Send = std::function<int(ByteView)>;

  Notifier(os::RealExecutor& executor, Send send, std::size_t threads_kept);
  Notifier(os::RealExecutor& executor, const Device& device, std::size_t threads_kept);
  ~Notifier();
  Notifier(const Notifier&) = delete;
  Notifier& operator=(const Notifier&) = delete;

  // `finished` is called on the executor.
  JobPointer start(std::vector<Bytes> messages, Callback finished);
  // Any work that may sleep in the kernel as an invalidation does.
  JobPointer start(Callback work, Callback finished);

  static bool done(const Job& job);
  // The first errno but ENOENT (0: none); whether the kernel knew the inode of each message.
  static int error(const Job& job);
  static bool any_unknown(const Job& job);
  // The thread that works on it; 0: none yet.
  static std::uint32_t thread(const Job& job);

  // Whether the job's thread sleeps in the kernel, and has not run since the last look at it. A job
  // that is queued behind blocked threads counts as sleeping if the system refuses another thread.
  static bool sleeps_without_progress(Job& job);

  std::size_t running() const { return *running_; }

 private:
  struct Worker;
  void enqueue(const JobPointer& job);
  void look_at_queue();
  void add_worker();  // Requires: `mutex_` is held.
  void serve(const std::shared_ptr<Worker>& worker);

  os::RealExecutor& executor_;
  const Send send_;
  const std::size_t threads_kept_;
  bool lacked_thread_ = false;  // ever
  Alarm next_look_;
  std::vector<std::shared_ptr<Worker>> workers_;
  std::shared_ptr<std::size_t> running_ = std::make_shared<std::size_t>(0);

  std::mutex mutex_;  // guards all that follows
  std::condition_variable wake_;
  std::deque<JobPointer> queue_;
  TimePoint queue_moved_;  // when a job was last taken, or came to an empty queue
  std::size_t threads_ = 0;
  std::size_t idle_ = 0;  // threads without a job, also those that are still starting
  bool stopping_ = false;
};

}  // namespace plumeria::fuse
