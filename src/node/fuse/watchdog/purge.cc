#include "node/fuse/watchdog/purge.h"

#include <sys/epoll.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <mutex>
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

std::vector<Range> pages_of(std::uint64_t node, const Purge::LockedPages& locked) {
  const auto found = locked.find(node);
  return found == locked.end() ? std::vector<Range>() : found->second;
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

  // Each thread has a `current` node id, which is 0 once the thread is left behind. It then takes
  // no further inode, so that it cannot be at one of which the executor does not know.
  std::optional<std::size_t> take(std::uint64_t& current) {
    const std::lock_guard lock(mutex);
    if (current == 0 || next == nodes.size()) return std::nullopt;
    current = nodes[next].node;
    return next++;
  }
  std::uint64_t leave_behind(std::uint64_t& current) {
    const std::lock_guard lock(mutex);
    return std::exchange(current, 0);
  }

  const std::vector<CachedNode> nodes;
  // If it is set, the pass ends as soon as the register has another deadline.
  const std::optional<TimePoint> deadline;
  std::vector<std::atomic<bool>> is_missing;  // for each of `nodes`: the kernel did not have it
  std::atomic<std::size_t> next = 0;
  std::mutex mutex;  // guards the changes of `next`, and each `current`
};

Task<void> Purge::beside_stalled_daemon(TimePoint deadline, std::function<bool()> is_dying) {
  must_end_ = [=, this] { return register_.deadline() != deadline || is_dying(); };
  const auto pass = std::make_shared<Pass>(register_.nodes(), deadline);
  const std::vector<Blocked> blocked = co_await invalidate(pass);
  for (const Blocked& file : blocked) co_await invalidate_behind_blocked_pages(file.node);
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
  while (!std::ranges::all_of(left_behind_, &BlockingCall::is_done) && executor_.now() < enough) {
    co_await sleep_until(executor_, executor_.now() + purge_look_interval);
  }
  const Status aborted = control.abort();
  for (const auto& call : left_behind_) (void)co_await ThreadPool::finish(call);
  while (!aborted && !may_leave()) co_await sleep_until(executor_, executor_.now() + stuck_timeout);
  executor_.unwatch(clone_);
  co_return aborted;
}

// The pass has no timeout, however large the cache is: it never waits for a page, and giving the
// mount up would take the same pass.
Task<Result<std::vector<CachedNode>>> Purge::around(KeptRequests kept, Duration timeout) {
  kept_ = std::move(kept);
  const auto pass = std::make_shared<Pass>(register_.nodes());
  TimePoint deadline = executor_.now() + timeout;
  must_end_ = [&, reached = std::size_t{0}]() mutable {
    const std::size_t next = pass->next;
    if (std::exchange(reached, next) != next) deadline = executor_.now() + timeout;
    return executor_.now() >= deadline;
  };
  std::vector<Blocked> blocked = co_await invalidate(pass);
  const auto is_done = [](const Blocked& file) {
    return std::ranges::any_of(file.calls, &BlockingCall::is_done);
  };
  while (!blocked.empty() && !must_end_()) {
    const TimePoint began = executor_.now();
    const LockedPages locked = kept_.locked_pages();
    for (Blocked& file : blocked) get_past_obstacle(file, pages_of(file.node, locked));
    // The executor needs most of its time for the requests, on which the threads are waiting.
    const TimePoint now = executor_.now();
    co_await sleep_until(executor_, now + std::max(purge_look_interval, 4 * (now - began)));
    std::erase_if(blocked, is_done);
  }
  if (blocked.empty() && pass->next == pass->nodes.size()) co_return pass->missing();
  co_return fail_because(Errc::busy, "the kernel's pages cannot be invalidated");
}

// A thread that has met the page of a new READ stays behind, and another one goes around that page.
void Purge::get_past_obstacle(Blocked& file, const std::vector<Range>& locked) {
  const Duration asleep = file.calls.back()->asleep_for(executor_.now());
  if (asleep > Duration() && locked != file.avoided) {
    file.avoided = locked;
    file.calls.push_back(threads_.start([device = clone_, node = file.node, locked] {
      return invalidate_node_around(device, node, locked);
    }));
  } else if (asleep > stuck_timeout) {
    kept_.refuse_truncations(file.node);
  }
}

// Invalidates the inodes of the pass. Returns those at which a thread was left behind.
Task<std::vector<Purge::Blocked>> Purge::invalidate(std::shared_ptr<Pass> pass) {
  std::vector<Blocked> blocked;
  while (pass->next < pass->nodes.size() && !must_end_()) {
    const auto locked = std::make_shared<const LockedPages>(kept_.locked_pages());
    const auto current = std::make_shared<std::uint64_t>(FUSE_ROOT_ID);
    BlockingCall::Work work = [pass, locked, current, device = clone_, &shared = register_] {
      while (const std::optional<std::size_t> index = pass->take(*current)) {
        if (pass->deadline && shared.deadline() != *pass->deadline) continue;
        const auto [node, may_show_pages] = pass->nodes[*index];
        const int error = may_show_pages
                              ? invalidate_node_around(device, node, pages_of(node, *locked))
                              : invalidate_node(device, node, attributes_only);
        pass->is_missing[*index] = error == ENOENT;
      }
      return 0;
    };
    Task<bool> running = run_unless_blocked(std::move(work));
    const bool is_done = co_await running;
    if (is_done) continue;
    const std::uint64_t node = pass->leave_behind(*current);
    blocked.push_back({node, {left_behind_.back()}, pages_of(node, *locked)});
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
  left_behind_.push_back(call);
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
