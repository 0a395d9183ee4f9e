#include "node/fuse/takeover/pause.h"

#include <algorithm>

#include "node/fuse/handlers/dispatcher.h"
#include "node/fuse/timeouts.h"

namespace plumeria::fuse {
namespace {

// Whether an invalidation of the file's pages may have to wait for this request. That is true of a
// READ or WRITE that goes through the page cache, and of a truncation. The kernel names a lock
// owner only in direct reads and writes.
bool may_block_pages(std::uint32_t opcode, Arguments arguments) {
  switch (opcode) {
    case FUSE_READ:
      return (arguments.get<fuse_read_in>().read_flags & FUSE_READ_LOCKOWNER) == 0;
    case FUSE_WRITE:
      return (arguments.get<fuse_write_in>().write_flags & FUSE_WRITE_LOCKOWNER) == 0;
    case FUSE_SETATTR:
      return (arguments.get<fuse_setattr_in>().valid & FATTR_SIZE) != 0;
    default:
      return false;
  }
}

// Whether the request's handler calls Replies::may_take_effect() before it changes anything. If
// such a request is still killable, it is known to have changed nothing.
bool asks_before_effect(const Replies::Unanswered& request) {
  if (request.opcode == FUSE_WRITE) return !may_block_pages(FUSE_WRITE, request.arguments());
  constexpr std::uint32_t others[] = {FUSE_FLUSH,    FUSE_RELEASE, FUSE_RELEASEDIR,
                                      FUSE_SETLK,    FUSE_SETLKW,  FUSE_FSYNC,
                                      FUSE_FSYNCDIR, FUSE_SYNCFS,  FUSE_IOCTL};
  return std::ranges::count(others, request.opcode) == 0;
}

}  // namespace

Task<Status> Pause::until(std::function<bool()> is_done) {
  for (;; co_await connection_.pause(kernel_.now())) {
    co_await connection_.drain_waiting();
    if (is_resumed_ || connection_.has_ended()) break;
    if (is_done()) co_return Status();
  }
  co_return fail_because(Errc::shut_down, "the mount has ended");
}

// The changes are made durable before any lock is given back. If the disk refuses some data, this
// step fails while they are still in memory; giving their lock back would lose them.
Task<Status> Pause::prepare() {
  kernel_.is_leaving = true;
  const auto are_taken = [this, sent_by = kernel_.now()] {
    return !kernel_.in_flight.any_sent_by(kernel_.now(), sent_by);
  };
  CO_TRY_STATUS(co_await until(are_taken));
  co_await cache_.lease.invalidate_attributes(cache_.attributes.cached());
  co_await cache_.flush_mappings();
  CO_TRY_STATUS(co_await mount_.make_durable());

  // Dropping gigabytes of pages takes seconds, so it is done now, while calls are still served.
  // freeze() then has to drop only the pages that were read in between.
  std::vector<fs::InodeNumber> files = kernel_.handles.open_files();
  std::erase_if(files, [this](fs::InodeNumber inode) { return !give_pages_back(inode); });
  const auto are_dropped = [&] {
    std::erase_if(files, [this](fs::InodeNumber inode) { return !cache_.gates[inode].holding(); });
    return files.empty();
  };
  co_return co_await until(are_dropped);
}

// Revokes must go on during make_durable(), because it may depend on them. But a revoke can answer
// a WRITE that was kept at a gate, and that is a new change. So the loop repeats until no reply has
// been sent between the start of make_durable() and the next standstill.
Task<Status> Pause::freeze() {
  CHECK(!is_resumed_);
  dispatcher_.pause(std::bind_front(&Pause::holds_back, this));
  const auto is_still = [this] { return advance(); };
  for (std::optional<std::uint64_t> durable_at;;) {
    CO_TRY_STATUS(co_await until(is_still));
    if (durable_at == connection_.replies().sent()) break;
    durable_at = connection_.replies().sent();
    CO_TRY_STATUS(co_await mount_.make_durable());
  }
  connection_.freeze();
  co_return Status();
}

bool Pause::is_intact() const {
  const auto is_running = [this](const auto& entry) {
    return progress_of(entry.first, entry.second) == Progress::running;
  };
  return activity() == last_activity_ &&
         std::ranges::none_of(connection_.replies().unanswered(), is_running);
}

void Pause::resume() {
  if (std::exchange(is_resumed_, true)) return;
  kernel_.is_leaving = false;
  connection_.thaw();
  while (!closed_gates_.empty()) open_gate(*closed_gates_.begin());
  dispatcher_.resume();
}

// Whether the request's handler must not be started during the pause. Requests of the daemon's own
// threads are always started. So is a request that may block the pages of an open file: it then
// waits at the file's gate, where a revoke can answer it if the invalidation needs that.
bool Pause::holds_back(const Request& request, Arguments arguments) const {
  if (connection_.threads().has_thread(request.thread)) return false;
  return !may_block_pages(request.opcode, arguments) || !kernel_.handles.is_open(request.inode) ||
         is_in_snapshots(request.inode);
}

Pause::Progress Pause::progress_of(std::uint64_t unique, const Replies::Unanswered& request) const {
  if (dispatcher_.holds_back(unique)) return Progress::held_back;
  if (dispatcher_.has_suspended(unique)) return Progress::waiting;
  if (cache_.gates.keeps(unique) && closed_gates_.contains(request.inode) &&
      may_block_pages(request.opcode, request.arguments())) {
    return Progress::waiting;
  }
  const bool is_stalled = request.is_killable && asks_before_effect(request) &&
                          kernel_.now() - request.since >= stalled_call_timeout;
  return is_stalled ? Progress::stalled : Progress::running;
}

// If the kernel may have pages of this open file, begins to release the file's lock, which
// invalidates them. Returns true if the kernel may have pages and the lock is still held.
bool Pause::give_pages_back(fs::InodeNumber inode) {
  const PageGate* gate = cache_.gates.find(inode);
  const bool may_have_pages =
      (gate != nullptr && gate->may_have_pages()) || kernel_.handles.has_cached_writer(inode);
  return may_have_pages && mount_.give_back(inode);
}

// Closes the gates of the open files, and has their pages dropped. A gate stays open while a
// running request needs its file (`in_use`), or while the file's pages are being discarded. Returns
// true once every open file has a closed gate and no pages.
bool Pause::close_gates(const std::set<fs::InodeNumber>& in_use) {
  for (const fs::InodeNumber inode : in_use) open_gate(inode);
  bool is_done = true;
  for (const fs::InodeNumber inode : kernel_.handles.open_files()) {
    if (in_use.contains(inode) || cache_.pages.is_discarding(inode)) {
      open_gate(inode);
      is_done = false;
      continue;
    }
    if (closed_gates_.insert(inode).second) cache_.pages.hold(inode);
    if (give_pages_back(inode)) is_done = false;
  }
  return is_done;
}

void Pause::open_gate(fs::InodeNumber inode) {
  if (closed_gates_.erase(inode) > 0) cache_.pages.release(inode);
}

// Resolves a deadlock of the pause: a thread of the daemon sleeps on a lock in the kernel, and the
// holder of that lock is a caller whose request the pause holds back. Nothing tells which caller
// that is. So each call of this function lets the oldest such request through, until the thread is
// free. The timeout is longer during a revoke, whose threads are mostly waiting for the store.
void Pause::unblock() {
  const Duration timeout = kernel_.drops > 0 ? reply_timeout : stuck_timeout;
  if (!connection_.threads().is_any_blocked(timeout) &&
      !connection_.reply_threads().is_any_blocked(timeout) &&
      !cache_.dentries.is_any_move_blocked()) {
    return;
  }
  std::pair<std::uint64_t, fs::InodeNumber> oldest{UINT64_MAX, no_inode};
  for (const auto& [unique, request] : connection_.replies().unanswered()) {
    const bool is_kept = cache_.gates.keeps(unique) && !cache_.gates[request.inode].dropping();
    if (is_kept || (dispatcher_.holds_back(unique) && request.opcode != FUSE_SETLKW)) {
      oldest = std::min(oldest, {unique, request.inode});
    }
  }
  open_gate(oldest.second);
  dispatcher_.let_through(oldest.first);
}

// A number that grows whenever the daemon sends a reply or starts a call in the thread pool.
std::uint64_t Pause::activity() const {
  return connection_.replies().sent() + connection_.threads().started();
}

// Takes one step towards the standstill, and returns whether the standstill has been reached.
bool Pause::advance() {
  const TimePoint now = kernel_.now();
  if (std::exchange(last_activity_, activity()) != activity()) still_since_ = now;
  std::size_t waiting = 0, running = 0;
  std::set<fs::InodeNumber> in_use;
  for (const auto& [unique, request] : connection_.replies().unanswered()) {
    // A thread that stores a reply into a mapping has faulted.
    if (connection_.reply_threads().has_thread(request.thread)) in_use.insert(request.inode);
    const Progress progress = progress_of(unique, request);
    if (progress == Progress::waiting) ++waiting;
    if (progress != Progress::running) continue;
    ++running;
    if (!may_block_pages(request.opcode, request.arguments())) in_use.insert(request.inode);
  }
  const bool has_no_pages = close_gates(in_use);
  unblock();
  if (running > 0 || !has_no_pages || kernel_.drops > 0 || !connection_.are_threads_idle() ||
      kernel_.in_flight.any_sent_by(now, TimePoint::max()) || !is_intact()) {
    return false;
  }
  // Handlers or background tasks may still be unfinished. If they have neither replied nor started
  // a call for stalled_call_timeout, they are taken to be waiting for another machine.
  return (dispatcher_.running() == waiting && kernel_.tasks.running() == 0) ||
         now - still_since_ >= stalled_call_timeout;
}

}  // namespace plumeria::fuse
