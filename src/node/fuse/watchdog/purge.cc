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

// Invalidates the attributes, and the pages of `length` bytes from `offset` on. A length of 0 means
// all the rest. Returns an errno, or 0.
int invalidate_node(int device, std::uint64_t node, std::int64_t offset, std::int64_t length = 0) {
  const struct {
    fuse_out_header header;
    fuse_notify_inval_inode_out body;
  } message{{.len = sizeof message, .error = FUSE_NOTIFY_INVAL_INODE},
            {.ino = node, .off = offset, .len = length}};
  return ::write(device, &message, sizeof message) < 0 ? errno : 0;
}

// `avoided` is sorted by the starts of its ranges.
int invalidate_node_around(int device, std::uint64_t node, const std::vector<Range>& avoided) {
  std::uint64_t from = 0;
  for (const Range range : avoided) {
    if (range.begin > from) {
      invalidate_node(device, node, static_cast<std::int64_t>(from),
                      static_cast<std::int64_t>(range.begin - from));
    }
    from = std::max(from, range.end);
  }
  const bool has_rest = from <= fs::file_size_max;
  return invalidate_node(device, node,
                         has_rest ? static_cast<std::int64_t>(from) : attributes_only);
}

}  // namespace

// One pass over a list of inodes. The threads that work on it share it, and may outlast the Purge.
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
  // If it is set, the pass ends as soon as the register has another deadline.
  const std::optional<TimePoint> deadline;
  std::vector<std::atomic<bool>> is_missing;  // for each of `nodes`: the kernel did not have it
  std::atomic<std::size_t> next = 0;
};

Task<void> Purge::beside_stalled_daemon(TimePoint deadline, std::function<bool()> is_dying) {
  must_end_ = [=, this] { return register_.deadline() != deadline || is_dying(); };
  const auto pass = std::make_shared<Pass>(register_.nodes(), deadline);
  const std::vector<std::uint64_t> blocked = co_await invalidate(pass);
  for (const std::uint64_t node : blocked) co_await invalidate_behind_blocked_pages(node);
}

// The abort must come after the purge, because the kernel accepts no new notification after an
// abort. A notification that is already blocked does go on: the abort ends every request, including
// those that a dying daemon has read, and so unlocks their pages.
Task<Status> Purge::and_abort(const ControlFiles& control, std::function<bool()> may_leave) {
  const TimePoint began = executor_.now();
  request_.resize(fs::io_size_max + FUSE_MIN_READ_BUFFER);
  (void)executor_.watch(clone_, EPOLLIN, [this] { refuse_request(); });
  const auto first = std::make_shared<Pass>(register_.nodes());
  (void)co_await invalidate(first);
  // The kernel creates an inode only when the caller takes the reply. If that reply was still in
  // flight, the first pass has missed the inode. So the missing ones are tried again a little
  // later.
  const auto second = std::make_shared<Pass>(first->missing());
  if (!second->nodes.empty()) {
    co_await sleep_until(executor_, began + reply_timeout);
    (void)co_await invalidate(second);
  }
  // A thread may have been left behind while it slept for some other reason, before the kernel had
  // accepted its notification. The abort would make that notification fail, so it gets some time.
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

Task<Result<std::vector<CachedNode>>> Purge::around(const KeptRequests* kept, TimePoint deadline) {
  must_end_ = [=, this] { return executor_.now() >= deadline; };
  const auto pass = std::make_shared<Pass>(register_.nodes());
  const std::vector<std::uint64_t> blocked = co_await invalidate(pass);
  for (const std::uint64_t node : blocked) co_await invalidate_around(node, kept);
  if (must_end_()) co_return fail_because(Errc::busy, "the kernel's pages cannot be invalidated");
  co_return pass->missing();
}

// A thread that meets the page of a new READ stays behind, and another one goes around that page.
// No READ is answered, so each reader can cause that only a few times.
Task<void> Purge::invalidate_around(std::uint64_t node, const KeptRequests* kept) {
  std::shared_ptr<BlockingCall> call;
  std::vector<Range> avoided;
  while (!must_end_() && (call == nullptr || !call->is_done())) {
    std::vector<Range> locked = kept->locked_pages(node);
    if (call == nullptr || locked != avoided) {
      avoided = std::move(locked);
      call = threads_.start([device = clone_, node, avoided] {
        return invalidate_node_around(device, node, avoided);
      });
    } else if (call->asleep_for(executor_.now()) > stuck_timeout) {
      kept->refuse_truncations(node);
    }
    co_await sleep_until(executor_, executor_.now() + purge_look_interval);
  }
}

// Invalidates the inodes of the pass. Returns the node ids at which a thread was left behind.
Task<std::vector<std::uint64_t>> Purge::invalidate(std::shared_ptr<Pass> pass) {
  std::vector<std::uint64_t> blocked;
  while (pass->next < pass->nodes.size() && !must_end_()) {
    // The node id that the thread is working on. The executor sets it to 0 when it leaves the
    // thread behind. The thread then stops taking inodes from the list, so that it cannot still be
    // working through them, unnoticed, after this function has returned.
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

// The thread that was left behind has invalidated the file up to the first page that blocks. This
// function invalidates what lies behind the last page that blocks. It finds that page by a binary
// search: an invalidation from some offset to the end of the file completes only if no page in that
// part blocks.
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

// Runs `work` in the thread pool. Returns true when it is done, and false as soon as its thread is
// seen asleep in the kernel; the work then goes on whenever the thread is woken. If the system
// refuses a new thread, which may last until a daemon answers again, the wait ends with the purge.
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

// Reads one request, and fails it with ENOTCONN. The executor calls this function again for as long
// as the device has more requests.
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
