#include "node/fuse/watchdog/purge.h"

#include <sys/epoll.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <optional>
#include <tuple>

#include "node/fuse/page_size.h"
#include "node/fuse/protocol/wire.h"
#include "node/fuse/timeouts.h"

namespace plumeria::fuse {
namespace {

constexpr Duration purge_look_interval = 500us;
constexpr std::int64_t attributes_only = -1;

// Invalidates the attributes, and the pages from byte `offset` on. Returns an errno, or 0.
int invalidate_node(int device, std::uint64_t node, std::int64_t offset) {
  const struct {
    fuse_out_header header;
    fuse_notify_inval_inode_out body;
  } message{{.len = sizeof message, .error = FUSE_NOTIFY_INVAL_INODE},
            {.ino = node, .off = offset}};
  return ::write(device, &message, sizeof message) < 0 ? errno : 0;
}

}  // namespace

// One pass over a list of inodes. Its threads share it, and may outlast the Purge.
struct Purge::Pass {
  explicit Pass(std::vector<CachedNode> all, std::optional<TimePoint> its_deadline = {})
      : nodes(std::move(all)), deadline(its_deadline), is_missing(nodes.size()) {}

  std::vector<CachedNode> missing() const {
    std::vector<CachedNode> found;
    for (std::size_t i = 0; i < nodes.size(); ++i) {
      if (is_missing[i]) found.push_back(nodes[i]);
    }
    return found;
  }

  const std::vector<CachedNode> nodes;
  const std::optional<TimePoint> deadline;    // The pass ends when the register has another.
  std::vector<std::atomic<bool>> is_missing;  // for each of `nodes`: the kernel did not have it
  std::atomic<std::size_t> next = 0;
};

Task<void> Purge::beside_stalled_daemon(TimePoint deadline, std::function<bool()> is_dying) {
  must_end_ = [=, this] { return register_.deadline() != deadline || is_dying(); };
  const auto pass = std::make_shared<Pass>(register_.nodes(), deadline);
  const std::vector<std::uint64_t> blocked = co_await invalidate(pass);
  for (const std::uint64_t node : blocked) co_await invalidate_behind_blocked_pages(node);
}

// The kernel accepts no new notification after an abort. But those that are blocked go on then,
// because the abort ends every request, also those that a dying daemon still has.
Task<Status> Purge::and_abort(const ControlFiles& control, std::function<bool()> may_leave) {
  const TimePoint began = executor_.now();
  request_.resize(fs::io_size_max + FUSE_MIN_READ_BUFFER);
  (void)executor_.watch(clone_, EPOLLIN, [this] { refuse_request(); });
  const auto first = std::make_shared<Pass>(register_.nodes());
  (void)co_await invalidate(first);
  // The kernel makes an inode only when its caller takes the reply, which may still be in flight.
  const auto second = std::make_shared<Pass>(first->missing());
  if (!second->nodes.empty()) {
    co_await sleep_until(executor_, began + reply_timeout);
    (void)co_await invalidate(second);
  }
  // A thread may have been asleep for another reason, before its notification was accepted.
  const TimePoint enough = executor_.now() + reply_timeout;
  while (!std::ranges::all_of(blocked_calls_, &BlockingCall::is_done) && executor_.now() < enough) {
    co_await sleep_until(executor_, executor_.now() + purge_look_interval);
  }
  const Status aborted = control.abort();
  for (const auto& call : blocked_calls_) (void)co_await ThreadPool::finish(call);
  while (!aborted && !may_leave()) co_await sleep_until(executor_, executor_.now() + stuck_timeout);
  executor_.unwatch(clone_);
  co_return aborted;
}

// Returns the inodes at which a thread was left behind.
Task<std::vector<std::uint64_t>> Purge::invalidate(std::shared_ptr<Pass> pass) {
  std::vector<std::uint64_t> blocked;
  while (pass->next < pass->nodes.size() && !must_end_()) {
    // The node id that the thread is at. It is set to 0 when the thread is left behind, which then
    // takes no further inode, so that none is under way unnoticed when this function returns.
    const auto current = std::make_shared<std::atomic<std::uint64_t>>(FUSE_ROOT_ID);
    BlockingCall::Work work = [pass, current, device = clone_, &shared = register_] {
      for (std::size_t i = 0; *current != 0 && (i = pass->next++) < pass->nodes.size();) {
        if (pass->deadline && shared.deadline() != *pass->deadline) continue;
        const auto [node, may_show_pages] = pass->nodes[i];
        const bool is_last = current->exchange(node) == 0;
        const int error = invalidate_node(device, node, may_show_pages ? 0 : attributes_only);
        pass->is_missing[i] = error == ENOENT;
        if (is_last) break;
      }
      return 0;
    };
    Task<bool> running = run_unless_blocked(std::move(work));
    const bool is_done = co_await running;
    if (!is_done) blocked.push_back(current->exchange(0));
  }
  co_return blocked;
}

// The thread that was left behind has invalidated the pages up to the first one that blocks. A
// binary search finds the last such page, and thereby invalidates all that follow it.
Task<void> Purge::invalidate_behind_blocked_pages(std::uint64_t node) {
  std::uint64_t blocks_from = 0, is_clear_from = fs::file_size_max / page_size;  // page numbers
  while (blocks_from + 1 < is_clear_from && !must_end_()) {
    const std::uint64_t middle = (blocks_from + is_clear_from) / 2;
    Task<bool> running = run_unless_blocked([device = clone_, node, middle] {
      return invalidate_node(device, node, static_cast<std::int64_t>(middle * page_size));
    });
    const bool is_done = co_await running;
    (is_done ? is_clear_from : blocks_from) = middle;
  }
}

// Returns false if the call has fallen asleep in the kernel. It goes on when it is woken.
// The system may refuse further threads until a daemon answers, so that wait ends with the purge.
Task<bool> Purge::run_unless_blocked(BlockingCall::Work work) {
  const std::shared_ptr<BlockingCall> call = threads_.start(std::move(work));
  Alarm next_look(executor_, [&call] { call->ended().notify_all(); });
  do {
    next_look.set(executor_.now() + purge_look_interval);
    co_await call->ended().next();
    if (call->is_done()) co_return true;
  } while (call->thread() == 0 ? !must_end_() : call->asleep_for(executor_.now()) == Duration());
  blocked_calls_.push_back(call);
  co_return false;
}

// The executor calls it again for as long as there are more requests.
void Purge::refuse_request() {
  if (::read(clone_, request_.data(), request_.size()) < 0) {
    if (errno == ENODEV || errno == ECONNABORTED) executor_.unwatch(clone_);
    return;
  }
  const auto request = Arguments(request_).get<fuse_in_header>();
  if (!needs_reply(request.opcode)) return;
  const fuse_out_header reply{.len = sizeof reply, .error = -ENOTCONN, .unique = request.unique};
  std::ignore = ::write(clone_, &reply, sizeof reply);
}

}  // namespace plumeria::fuse
