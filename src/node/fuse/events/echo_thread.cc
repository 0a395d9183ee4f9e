#include "node/fuse/events/echo_thread.h"

#include <fcntl.h>
#include <sys/mount.h>
#include <unistd.h>

#include <cerrno>
#include <condition_variable>
#include <mutex>

namespace plumeria::fuse::events {
namespace {

// Without the right to clone it, this is the mount itself.
os::FileDescriptor open_clone_of_mount(const Device& device) {
  constexpr unsigned flags = OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_EMPTY_PATH;
  os::FileDescriptor root = device.open_root();
  if (const int clone = ::open_tree(root.get(), "", flags); clone >= 0) {
    root = os::FileDescriptor(clone);
  }
  return os::FileDescriptor(::openat(root.get(), ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC));
}

}  // namespace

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
  if (is_marked) root = open_clone_of_mount(connection.device());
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
