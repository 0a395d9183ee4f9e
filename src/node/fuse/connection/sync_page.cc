#include "node/fuse/connection/sync_page.h"

#include <sys/epoll.h>
#include <unistd.h>

#include <cerrno>
#include <utility>

#include "node/fuse/timeouts.h"
#include "runtime/base/log/log.h"

namespace plumeria::fuse {

SyncPage::SyncPage(Connection& connection, std::function<Task<Status>()> sync)
    : connection_(connection),
      loop_(connection.device().sync_loop()),
      sync_(std::move(sync)),
      threads_(connection.executor(), /*threads_kept=*/1, {loop_.block_device()}) {
  loop_.resend();
  const Status watched =
      connection_.executor().watch(loop_.connection(), EPOLLIN, [this] { read_request(); });
  CHECK(watched.has_value());
  // If that WRITE has been answered, the kernel ignores the second answer.
  if (const std::uint64_t last = loop_.mark()) tasks_.spawn(serve(last, /*is_marked=*/true));
}

void SyncPage::read_request() {
  const Result<std::uint64_t> request = loop_.read_request();
  if (!request) {
    log_error("sync(2) no longer reaches this mount: " + request.error().message());
    return connection_.executor().unwatch(loop_.connection());
  }
  if (*request != 0) tasks_.spawn(serve(*request, /*is_marked=*/false));
}

Task<void> SyncPage::serve(std::uint64_t request, bool is_marked) {
  unanswered_.insert(request);
  if (is_unmounted_ || connection_.has_ended()) co_return ended();
  int error = 0;
  if (!is_marked) error = co_await set_mark(request);
  if (error != 0) log_error(system_error("cannot write to the loop device", error).message());
  co_await connection_.until_thawed();
  if (!unanswered_.contains(request)) co_return;
  const Status synced = co_await sync_();
  answer(request, synced && error == 0 ? 0 : EIO);
}

// The kernel can lock the page and wait for its write-back, in order to move it in memory. Only the
// answer ends that wait, and it cannot be a success, because the invariant does not hold meanwhile.
Task<int> SyncPage::set_mark(std::uint64_t request) {
  const auto call = threads_.start([this, request] { return loop_.set_mark(request); });
  const auto is_over = [&] {
    return call->is_done() || call->asleep_for(connection_.now()) >= history_timeout;
  };
  (void)co_await connection_.poll(for_ever, is_over, &call->ended());
  if (call->is_done()) co_return call->error();
  co_return connection_.has_ended() ? 0 : EDEADLK;
}

void SyncPage::answer(std::uint64_t request, int error) {
  if (unanswered_.erase(request) > 0) loop_.answer_write(request, error);
}

void SyncPage::unmounted() {
  is_unmounted_ = true;
  ended();
  tasks_.spawn(clean());
}

// Keeps the daemon until the page is clean. The kernel would log a failed write otherwise.
Task<void> SyncPage::clean() {
  const auto call = threads_.start([fd = loop_.block_device()] { return ::fsync(fd); });
  (void)co_await ThreadPool::finish(call);
}

void SyncPage::ended() {
  while (!unanswered_.empty()) answer(*unanswered_.begin(), is_unmounted_ ? 0 : EIO);
}

// It waits for the thread, so that a successor finds the mark of each WRITE that was read here.
void SyncPage::leave() {
  if (std::exchange(has_left_, true)) return;
  connection_.executor().unwatch(loop_.connection());
  unanswered_.clear();
  threads_.close_descriptors();
}

}  // namespace plumeria::fuse
