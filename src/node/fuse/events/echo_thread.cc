#include "node/fuse/events/echo_thread.h"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <condition_variable>
#include <mutex>

namespace plumeria::fuse::events {

struct EchoThread::Mailbox {
  std::mutex mutex;  // guards all that follows
  std::condition_variable filled;
  Job job;
  std::optional<Promise<int>> result;
  bool is_closed = false;
};

EchoThread::EchoThread(Connection& connection, EchoGate& gate)
    : connection_(connection), mailbox_(std::make_shared<Mailbox>()) {
  caller_->call = connection.threads().start(
      [&connection, mailbox = mailbox_] { return serve(connection, *mailbox); });
  gate.add(caller_);
}

EchoThread::~EchoThread() { close_mailbox(); }

int EchoThread::serve(Connection& connection, Mailbox& mailbox) {
  EchoMarks& marks = connection.cache_register().echo_marks();
  const auto id = static_cast<std::uint32_t>(::gettid());
  const bool is_marked = marks.add(id);
  os::FileDescriptor root;
  if (is_marked) {
    // A descriptor with O_PATH cannot name the mount of a file handle.
    const os::FileDescriptor path = connection.device().open_private_root();
    root = os::FileDescriptor(::openat(path.get(), ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  }
  for (;;) {
    std::unique_lock lock(mailbox.mutex);
    mailbox.filled.wait(lock, [&mailbox] { return mailbox.result || mailbox.is_closed; });
    if (mailbox.is_closed) break;
    Job job = std::move(mailbox.job);
    Promise<int> result = *std::exchange(mailbox.result, std::nullopt);
    lock.unlock();
    const int error = root ? job(root) : ENXIO;
    connection.threads().post([promise = std::move(result), error] { promise.set(error); });
  }
  root.reset();
  if (is_marked) marks.remove(id);
  return 0;
}

Task<int> EchoThread::run(Job job, Pretences pretences) {
  const Promise<int> result(connection_.executor());
  auto future = result.future();
  caller_->pretences = std::move(pretences);
  caller_->began = connection_.now();
  {
    const std::lock_guard lock(mailbox_->mutex);
    mailbox_->job = std::move(job);
    mailbox_->result = result;
  }
  mailbox_->filled.notify_one();
  const int error = co_await future;
  caller_->pretences = nullptr;
  co_return error;
}

void EchoThread::close_mailbox() {
  {
    const std::lock_guard lock(mailbox_->mutex);
    mailbox_->is_closed = true;
  }
  mailbox_->filled.notify_one();
}

Task<void> EchoThread::finish() {
  close_mailbox();
  (void)co_await ThreadPool::finish(caller_->call);
}

}  // namespace plumeria::fuse::events
