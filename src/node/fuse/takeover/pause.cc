#include "node/fuse/takeover/pause.h"

#include <algorithm>

#include "node/fuse/handlers/dispatcher.h"
#include "node/fuse/timeouts.h"

namespace plumeria::fuse {
namespace {

// Whether an invalidation of the file's pages may have to wait for this request.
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

// Whether the request has no effect before Replies::may_take_effect().
bool asks_before_effect(const Replies::Unanswered& request) {
  if (request.opcode == FUSE_WRITE) return !may_block_pages(FUSE_WRITE, request.arguments());
  constexpr std::uint32_t others[] = {FUSE_FLUSH, FUSE_RELEASE,  FUSE_SETLK,  FUSE_SETLKW,
                                      FUSE_FSYNC, FUSE_FSYNCDIR, FUSE_SYNCFS, FUSE_IOCTL};
  return std::ranges::count(others, request.opcode) == 0;
}

}  // namespace

Task<Status> Pause::until(std::function<bool()> is_done) {
  while (!is_resumed_ && !connection_.has_ended()) {
    if (is_done()) co_return Status();
    co_await connection_.pause(kernel_.now());
  }
  co_return fail_because(Errc::shut_down, "the mount has ended");
}

// Data that the disk refuses must be found before their lock is given back, which would lose them.
Task<Status> Pause::prepare() {
  kernel_.is_leaving = true;
  const auto are_taken = [this, sent_by = kernel_.now()] {
    return !kernel_.in_flight.any_sent_by(kernel_.now(), sent_by);
  };
  CO_TRY_STATUS(co_await until(are_taken));
  co_await cache_.lease.invalidate_attributes(cache_.attributes.cached());
  co_await cache_.flush_mappings();
  CO_TRY_STATUS(co_await mount_.make_durable());

  // Dropping gigabytes of pages takes seconds. The pause then finds only those read since.
  std::vector<fs::InodeNumber> files = kernel_.handles.open_files();
  std::erase_if(files, [this](fs::InodeNumber inode) { return !give_pages_back(inode); });
  const auto are_dropped = [&] {
    std::erase_if(files, [this](fs::InodeNumber inode) { return !cache_.gates[inode].holding(); });
    return files.empty();
  };
  co_return co_await until(are_dropped);
}

// Revokes go on during the commit, which may need them, and they can let a kept WRITE through.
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

// What may block pages waits at its file's gate instead, where a revoke can answer it.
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

// Returns whether the kernel may still have pages of this open file.
bool Pause::give_pages_back(fs::InodeNumber inode) {
  const PageGate* gate = cache_.gates.find(inode);
  const bool may_have_pages =
      (gate != nullptr && gate->may_have_pages()) || kernel_.handles.has_cached_writer(inode);
  return may_have_pages && mount_.give_back(inode);
}

// Returns whether all open files have a closed gate and no pages.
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

// A thread of the daemon may need a lock of the kernel that a waiting caller has. Nothing tells
// which one, so they go on in turn. The threads of a revoke mostly wait for the store instead.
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

std::uint64_t Pause::activity() const {
  return connection_.replies().sent() + connection_.threads().started();
}

// One step towards the standstill. Returns whether that is reached.
bool Pause::advance() {
  connection_.drain_waiting();
  const TimePoint now = kernel_.now();
  if (std::exchange(last_activity_, activity()) != activity()) still_since_ = now;
  std::size_t waiting = 0, running = 0;
  std::set<fs::InodeNumber> in_use;
  for (const auto& [unique, request] : connection_.replies().unanswered()) {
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
  // Work that goes for so long without a reply or a thread is waiting for another machine.
  return (dispatcher_.running() == waiting && kernel_.tasks.running() == 0) ||
         now - still_since_ >= stalled_call_timeout;
}

}  // namespace plumeria::fuse
