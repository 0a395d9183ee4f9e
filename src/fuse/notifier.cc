#include "fuse/notifier.h"

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <atomic>

#include "base/check.h"
#include "base/log.h"
#include "fuse/thread_state.h"
#include "fuse/try_thread.h"
#include "fuse/wire.h"

namespace plumeria::fuse {

namespace {

constexpr Duration queue_stall_max = 1ms, extra_thread_idle_max = 1s, starvation_timeout = 100ms;

template <class Body>
Bytes message(std::int32_t code, const Body& body, std::string_view tail = {}) {
  // A notification is a reply to no request, with its code where the error would be.
  Bytes bytes(sizeof(fuse_out_header) + sizeof body + tail.size());
  fuse_out_header header{};
  header.len = static_cast<std::uint32_t>(bytes.size());
  header.error = code;
  std::memcpy(bytes.data(), &header, sizeof header);
  std::memcpy(bytes.data() + sizeof header, &body, sizeof body);
  if (!tail.empty())
    std::memcpy(bytes.data() + sizeof header + sizeof body, tail.data(), tail.size());
  return bytes;
}

}  // namespace

Bytes forget_inode(std::uint64_t inode, std::int64_t offset, std::int64_t length) {
  fuse_notify_inval_inode_out body{};
  body.ino = inode;
  body.off = offset;
  body.len = length;
  return message(FUSE_NOTIFY_INVAL_INODE, body);
}

Bytes forget_attributes(std::uint64_t inode) { return forget_inode(inode, -1, 0); }

Bytes new_epoch() {
  Bytes bytes(sizeof(fuse_out_header));
  fuse_out_header header{};
  header.len = sizeof header;
  header.error = notify_inc_epoch;
  std::memcpy(bytes.data(), &header, sizeof header);
  return bytes;
}

Bytes expire_entry(std::uint64_t parent, std::string_view name) {
  fuse_notify_inval_entry_out body{};
  body.parent = parent;
  body.namelen = static_cast<std::uint32_t>(name.size());
  body.flags = 1;  // FUSE_EXPIRE_ONLY
  return message(FUSE_NOTIFY_INVAL_ENTRY, body, std::string(name) + '\0');
}

Bytes make_longer(std::uint64_t inode, std::uint64_t size) {
  CHECK(size > 0);
  fuse_notify_store_out body{};
  body.nodeid = inode;
  body.offset = size - 1;
  body.size = 1;
  Bytes bytes = message(FUSE_NOTIFY_STORE, body);
  fuse_out_header header{};
  std::memcpy(&header, bytes.data(), sizeof header);
  header.len += body.size;
  std::memcpy(bytes.data(), &header, sizeof header);
  return bytes;
}

struct Notifier::Worker {
  std::thread thread;
  std::atomic<pid_t> id = 0;
  bool has_ended = false;                     // under the mutex
  std::unique_ptr<ProcFile> state, schedule;  // the executor's, opened at the first look
};

struct Notifier::Job {
  std::vector<Bytes> messages;
  Callback work;
  Callback finished;
  std::atomic<Worker*> worker = nullptr;
  std::shared_ptr<Worker> keeps_worker;  // A job may be looked at after its thread has ended.
  bool is_starved = false;               // the executor's: no thread could be made for it
  int error = 0;
  bool any_unknown = false;
  bool done = false;          // the executor's
  std::string last_schedule;  // at the last look
};

bool Notifier::done(const Job& job) { return job.done; }
int Notifier::error(const Job& job) { return job.error; }
bool Notifier::any_unknown(const Job& job) { return job.any_unknown; }
std::uint32_t Notifier::thread(const Job& job) {
  const Worker* worker = job.worker;
  return worker == nullptr ? 0 : static_cast<std::uint32_t>(worker->id.load());
}

Notifier::Notifier(os::RealExecutor& executor, Send send, std::size_t threads_kept)
    : executor_(executor),
      send_(std::move(send)),
      threads_kept_(threads_kept),
      next_look_(executor, [this] { look_at_queue(); }) {
  CHECK(threads_kept > 0);
}

Notifier::Notifier(os::RealExecutor& executor, const Device& device, std::size_t threads_kept)
    : Notifier(
          executor, [&device](ByteView message) { return device.notify(message); }, threads_kept) {}

Notifier::~Notifier() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  wake_.notify_all();
  for (auto& worker : workers_) worker->thread.join();
}

Notifier::JobPointer Notifier::start(std::vector<Bytes> messages, Callback finished) {
  auto job = std::make_shared<Job>();
  job->messages = std::move(messages);
  job->finished = std::move(finished);
  enqueue(job);
  return job;
}

Notifier::JobPointer Notifier::start(Callback work, Callback finished) {
  auto job = std::make_shared<Job>();
  job->work = std::move(work);
  job->finished = std::move(finished);
  enqueue(job);
  return job;
}

void Notifier::enqueue(const JobPointer& job) {
  ++*running_;
  {
    const std::lock_guard lock(mutex_);
    if (queue_.empty()) queue_moved_ = executor_.now();
    queue_.push_back(job);
  }
  look_at_queue();
  wake_.notify_one();
}

void Notifier::look_at_queue() {
  const std::lock_guard lock(mutex_);
  std::erase_if(workers_, [](const std::shared_ptr<Worker>& worker) {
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

void Notifier::add_worker() {
  auto worker = std::make_shared<Worker>();
  auto thread = try_thread([this, worker] { serve(worker); });
  if (thread) {
    worker->thread = std::move(*thread);
    workers_.push_back(std::move(worker));
    ++threads_;
    ++idle_;
    return;
  }
  if (!std::exchange(lacked_thread_, true)) {
    log_warning(thread.error().what + "; locks may be slow to go");
  }
  // Without any thread nothing waits for a reply, so the jobs can wait for their first one.
  if (threads_ == 0 || executor_.now() < queue_moved_ + starvation_timeout) return;
  for (const JobPointer& job : queue_) job->is_starved = true;
}

void Notifier::serve(const std::shared_ptr<Worker>& worker) {
  sigset_t all;
  sigfillset(&all);
  pthread_sigmask(SIG_BLOCK, &all, nullptr);
  pthread_setname_np(pthread_self(), "notify");
  worker->id = static_cast<pid_t>(::syscall(SYS_gettid));
  const auto is_wanted = [this] { return stopping_ || !queue_.empty(); };
  std::unique_lock lock(mutex_);
  for (;; ++idle_) {
    if (threads_ > threads_kept_) wake_.wait_for(lock, extra_thread_idle_max, is_wanted);
    if (threads_ <= threads_kept_) wake_.wait(lock, is_wanted);
    --idle_;
    if (queue_.empty()) {
      --threads_;
      worker->has_ended = true;
      return;
    }
    const JobPointer job = std::move(queue_.front());
    queue_.pop_front();
    queue_moved_ = executor_.now();
    lock.unlock();
    job->keeps_worker = worker;
    job->worker = worker.get();
    if (job->work) job->work();
    for (const Bytes& bytes : job->messages) {
      const int error = send_(bytes);
      if (error == ENOENT) {
        job->any_unknown = true;
      } else if (error != 0 && job->error == 0) {
        job->error = error;
      }
    }
    executor_.post_from_any_thread([count = running_, job] {
      job->done = true;
      --*count;
      // It may own what owns the job.
      std::exchange(job->finished, nullptr)();
    });
    lock.lock();
  }
}

bool Notifier::sleeps_without_progress(Job& job) {
  if (job.done) return false;
  Worker* worker = job.worker;
  if (worker == nullptr) return job.is_starved;
  if (worker->state == nullptr) {
    const auto thread = static_cast<std::uint32_t>(worker->id);
    worker->state = std::make_unique<ProcFile>(thread, "stat");
    worker->schedule = std::make_unique<ProcFile>(thread, "schedstat");
  }
  const char state = state_in(worker->state->read());
  const bool asleep = state == '\0' || state == 'D' || state == 'S';
  const std::string_view schedule = worker->schedule->read();
  const bool same = job.last_schedule == schedule;
  job.last_schedule = schedule;
  return asleep && same;
}

}  // namespace plumeria::fuse
