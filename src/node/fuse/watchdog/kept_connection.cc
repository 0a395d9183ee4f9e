#include "node/fuse/watchdog/kept_connection.h"

#include <fcntl.h>
#include <sys/epoll.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <tuple>

#include "node/fuse/connection/thread_state.h"
#include "node/fuse/protocol/call_kinds.h"
#include "node/fuse/protocol/encode.h"
#include "node/fuse/protocol/wire.h"
#include "node/fuse/timeouts.h"
#include "node/fuse/watchdog/purge_of_users.h"

namespace plumeria::fuse {
namespace {

// A purge may take longer if the lease lasts, because each dirty page costs a round trip.
constexpr Duration purge_timeout_min = 5s, purge_timeout_max = 60s;
// Beyond this, the data of a WRITE go to the spill file.
constexpr std::size_t kept_bytes_max = 64 << 20;
// Until the purge has ended, only so many READs of pages are kept for each user, and none beyond so
// many requests in all. Nobody notices that read-ahead fails. Without the bound, the kernel would
// reach its own (`max_background`), and then lock pages of which no READ tells the purge.
constexpr std::size_t kept_reads_max = 8192, kept_requests_max = 49152;

// The kernel names the lock owner only when it reads directly, which locks no page of the file.
bool locks_pages(const fuse_read_in& in) { return (in.read_flags & FUSE_READ_LOCKOWNER) == 0; }

}  // namespace

KeptConnection::KeptConnection(PurgeUses uses, os::FileDescriptor device, SyncLoop sync_loop)
    : PurgeUses(uses),
      device_(std::move(device)),
      sync_loop_(std::move(sync_loop)),
      buffer_(fs::io_size_max + FUSE_MIN_READ_BUFFER) {}

KeptConnection::~KeptConnection() {
  executor_.unwatch(fd());
  for (const auto& [number, request] : kept_) answer(request.header.unique, ENOTCONN);
}

Task<Status> KeptConnection::begin(SavedDevice device, bool is_snapshot,
                                   std::function<Files(const mount::Risks&)> find_unsafe) {
  // A thread of the dying daemon may still be reading a request, which would not be sent again. The
  // wait also lets callers take the last replies, whose inodes the purge would miss otherwise.
  co_await sleep_until(executor_, died_at_ + reply_timeout);
  saved_device_ = std::move(device);
  is_purged_ = is_snapshot;
  std::optional<SavedSession> saved = register_.save(saved_device_, is_snapshot);
  if (!saved) co_return fail_because(Errc::io, "the mount had failed before");
  state_ = *std::move(saved);
  holders_.restore(state_.lock_holders);
  for (const fs::Handle& one : state_.mount.handles) {
    if (one.writable) writers_.insert(raw(one.id));
  }
  unsafe_ = find_unsafe(*state_.lost);
  for (const fs::Loss& loss : state_.lost->losses) {
    if (unsafe_) unsafe_->insert(loss.inode);
  }
  const fuse_out_header resend{.len = sizeof resend, .error = notify_resend};
  if (::write(fd(), &resend, sizeof resend) < 0) {
    co_return fail(system_error("the kernel does not send the requests again", errno));
  }
  resume();
  // The resent requests are at the head of the queue, and none must be left for the successor.
  while (const std::optional<fuse_in_header> header = read_request()) {
    if (needs_reply(header->opcode) && (header->unique & resend_bit) == 0) break;
  }
  release_killed_callers();
  if (is_snapshot) co_return Status();

  Purge purge({executor_, threads_, register_, clone_});
  const Purge::KeptRequests kept{std::bind_front(&KeptConnection::locked_pages, this),
                                 std::bind_front(&KeptConnection::refuse_truncations, this)};
  const TimePoint now = executor_.now();
  const TimePoint deadline =
      std::clamp(register_.deadline(), now + purge_timeout_min, now + purge_timeout_max);
  CO_TRY(const std::vector<CachedNode> missing, co_await purge.around(kept, deadline - now));
  is_purged_ = true;
  for (const CachedNode& one : missing) {
    state_.missing_inodes.push_back(fs::InodeNumber{saved_device_.swap_roots(one.node)});
  }
  co_return Status();
}

SavedSession KeptConnection::pause() {
  is_paused_ = true;
  executor_.unwatch(fd());
  SavedSession saved = state_;
  saved.lock_holders = holders_.save();
  saved.spilled = spill_.save();
  for (const auto& [number, request] : kept_) {
    saved.requests.push_back(request.bytes);
    if (!request.interrupt.empty()) saved.requests.push_back(request.interrupt);
  }
  absl::flat_hash_set<fs::HandleId> open;
  for (const SavedHandle& one : saved.handles) {
    if (!released_.contains(raw(one.handle))) open.insert(one.handle);
  }
  const auto is_closed = [&open](const auto& one) { return !open.contains(one.handle); };
  std::erase_if(saved.handles, is_closed);
  std::erase_if(saved.mappers, is_closed);
  std::erase_if(saved.mount.handles, [&open](const auto& one) { return !open.contains(one.id); });
  return saved;
}

std::vector<fs::InodeNumber> KeptConnection::open_files() const {
  absl::flat_hash_set<fs::InodeNumber> inodes;
  for (const fs::Handle& one : state_.mount.handles) inodes.insert(one.inode);
  return {inodes.begin(), inodes.end()};
}

// The purge has shown which files have lost stores, and the kept requests who is unlocking. Without
// them, as before Linux 6.9, any holder may be in the middle of a commit.
Task<void> KeptConnection::signal_writers(std::uint32_t connection) {
  if (!state_.lost)
    (void)co_await begin({.connection = connection}, /*is_snapshot=*/false,
                         [](const mount::Risks&) { return Files(); });
  if (!state_.lost) co_return;
  for (const auto& [number, request] : kept_) {
    if (request.header.opcode != FUSE_SETLK && request.header.opcode != FUSE_SETLKW) continue;
    const auto lock = decode_lock(request.header.nodeid, request.arguments().get<fuse_lk_in>());
    const mount::LockHolder* const holder = holders_.find(lock);
    if (lock.mode != lock::Mode::none || holder == nullptr) continue;
    if (!holder->has_had_write_lock || !holder->has_stores) continue;
    force_sigbus(request.header.pid);
    holders_.apply({mount::LockHolders::closed, lock});
  }
  // These would unlock only after the connection has ended, when nobody hears of it.
  absl::flat_hash_set<std::uint64_t> lost_files;
  for (const fs::Loss& loss : state_.lost->losses) lost_files.insert(raw(loss.inode));
  for (const mount::LockHolder& one : holders_.save()) {
    const bool has_lost_stores =
        one.has_stores && lost_files.contains(one.owner.inode) &&
        std::ranges::contains(one.held, lock::Mode::exclusive, &lock::FileLock::mode);
    const bool may_commit = is_purged_ ? has_lost_stores : one.has_had_write_lock;
    // The process that has locked may have ended, and another one may have its id.
    if (may_commit && can_store_into(one.author.process, connection, one.owner.inode)) {
      force_sigbus(one.author.process);
    }
  }
}

// One request is read at a time, because callers that are answered can keep the queue from ever
// being empty. The executor calls again for as long as there are more.
void KeptConnection::resume() {
  is_paused_ = false;
  (void)executor_.watch(fd(), EPOLLIN, [this] { (void)read_request(); });
}

// Returns nothing if no request is waiting.
std::optional<fuse_in_header> KeptConnection::read_request() {
  ssize_t length = 0;
  do {
    length = ::read(fd(), buffer_.data(), buffer_.size());
  } while (length < 0 && (errno == EINTR || errno == ENOENT));
  if (length <= 0) {
    if (errno != EAGAIN) executor_.unwatch(fd());
    return std::nullopt;
  }
  take(ByteView(buffer_).first(static_cast<std::size_t>(length)));
  return Arguments(buffer_).get<fuse_in_header>();
}

void KeptConnection::take(ByteView request) {
  Arguments arguments(request);
  const auto header = arguments.get<fuse_in_header>();
  const fs::InodeNumber inode{saved_device_.swap_roots(header.nodeid)};
  // If the daemon has died while it replied to this request, the kernel has not got that handle.
  if (const auto handle = register_.handle_opened_by(header.unique)) released_.insert(handle);
  switch (header.opcode) {
    case FUSE_FORGET:
    case FUSE_BATCH_FORGET:
      return state_.requests.push_back(to_bytes(request));
    case FUSE_INTERRUPT: {
      const auto kept = kept_.find(arguments.get<fuse_interrupt_in>().unique & ~resend_bit);
      if (kept != kept_.end()) kept->second.interrupt = to_bytes(request);
      return;
    }
    case FUSE_RELEASE:
    case FUSE_RELEASEDIR: {
      const std::uint64_t handle = arguments.get<fuse_release_in>().fh;
      if (header.opcode == FUSE_RELEASE) released_.insert(handle);
      holders_.apply({mount::LockHolders::released, {raw(inode)}, fs::HandleId{handle}});
      return answer(header.unique, 0);
    }
    case FUSE_DESTROY:
      return answer(header.unique, 0);
    // A close does not wait through an outage, unless only the successor can tell its result.
    case FUSE_FLUSH:
      if (!writers_.contains(arguments.get<fuse_flush_in>().fh)) return flush(header, request, 0);
      if (with_refused_write_.contains(inode)) return flush(header, request, EIO);
      if (!unsafe_ || unsafe_->contains(inode)) break;
      return flush(header, request, 0);
    // A page belongs to the dead lease, and may be older than what other mounts write next.
    case FUSE_WRITE:
      if ((arguments.get<fuse_write_in>().write_flags & FUSE_WRITE_LOCKOWNER) != 0) break;
      holders_.apply({mount::LockHolders::stored, {raw(inode)}});
      return refuse(header, EIO);
    case FUSE_READ:
      if (!locks_pages(arguments.get<fuse_read_in>()) || may_keep_read(header.uid)) break;
      return answer(header.unique, EIO);
    default:
      break;
  }
  // An echo has changed nothing, and must not be carried out.
  if (register_.echo_marks().contains(header.pid) && may_be_killed(header.pid)) {
    return answer(header.unique, EINTR);
  }
  // Neither must a change by which the dead daemon has corrected what its kernel had cached.
  if ((header.unique & resend_bit) != 0 && changes_files(header.opcode) &&
      is_being_killed(header.pid)) {
    return refuse(header, EIO);
  }
  keep(header, request);
}

void KeptConnection::flush(const fuse_in_header& header, ByteView request, int error) {
  const auto in = Arguments(request.subspan(sizeof header)).get<fuse_flush_in>();
  const std::uint64_t inode = saved_device_.swap_roots(header.nodeid);
  holders_.apply({mount::LockHolders::closed, {inode, false, in.lock_owner}});
  answer(header.unique, error);
}

// No limit of a user covers the watchdog's memory, so it spills the data of WRITEs like the daemon.
void KeptConnection::keep(const fuse_in_header& header, ByteView request) {
  constexpr std::size_t head_size = sizeof header + sizeof(fuse_write_in);
  if (header.opcode == FUSE_WRITE && kept_bytes_ > kept_bytes_max &&
      request.size() > head_size + page_size) {
    if (!spill_.put(header.unique, request.subspan(head_size))) return refuse(header, ENOMEM);
    request = request.first(head_size);
  }
  kept_[header.unique & ~resend_bit] = {header, to_bytes(request)};
  kept_bytes_ += request.size();
}

// A file counts as lost once a WRITE of it has failed. That tells whoever has mapped it. It also
// makes the successor refuse the truncation by which the kernel may undo a failed direct write,
// and which could cut off what other mounts have appended.
void KeptConnection::refuse(const fuse_in_header& header, int error) {
  answer(header.unique, error);
  const fs::InodeNumber inode{saved_device_.swap_roots(header.nodeid)};
  if (header.opcode != FUSE_WRITE || !with_refused_write_.insert(inode).second) return;
  state_.lost->losses.push_back({inode});
  for (const SavedMapper& mapper : state_.mappers) {
    if (mapper.inode == inode) state_.lost->authors.push_back(mapper.author);
  }
}

void KeptConnection::answer(std::uint64_t unique, int error) const {
  const fuse_out_header reply{.len = sizeof reply, .error = -error, .unique = unique};
  std::ignore = ::write(fd(), &reply, sizeof reply);
}

bool KeptConnection::may_keep_read(std::uint32_t user) {
  return is_purged_ ||
         (kept_.size() < kept_requests_max && ++reads_by_user_[user] <= kept_reads_max);
}

Purge::LockedPages KeptConnection::locked_pages() const {
  Purge::LockedPages locked;
  for (const auto& [number, request] : kept_) {
    if (request.header.opcode == FUSE_READLINK) locked[request.header.nodeid].emplace_back();
    if (request.header.opcode != FUSE_READ) continue;
    const auto in = request.arguments().get<fuse_read_in>();
    if (!locks_pages(in)) continue;
    locked[request.header.nodeid].push_back(pages_touched(Range::of(in.offset, in.size)));
  }
  for (auto& [node, ranges] : locked) std::ranges::sort(ranges, {}, &Range::begin);
  return locked;
}

void KeptConnection::refuse_truncations(std::uint64_t node) {
  std::erase_if(kept_, [&](const auto& entry) {
    const Kept& request = entry.second;
    if (request.header.nodeid != node || request.header.opcode != FUSE_SETATTR) return false;
    if ((request.arguments().get<fuse_setattr_in>().valid & FATTR_SIZE) == 0) return false;
    answer(request.header.unique, EIO);
    return true;
  });
}

// Once a request has been read, even SIGKILL does not end its caller's wait. The kernel sends an
// INTERRUPT instead, except for the background requests of a direct read. This also frees the dead
// daemon's own threads. A FLUSH gets no INTERRUPT, and would keep its caller from exiting.
void KeptConnection::release_killed_callers() {
  auto at = kept_.lower_bound(next_to_check_);
  for (int looks = 0; !is_paused_ && at != kept_.end() && looks < looks_in_a_step_max;) {
    const Kept& request = at++->second;
    const bool reads_directly = request.header.opcode == FUSE_READ &&
                                (request.arguments().get<fuse_read_in>().flags & O_DIRECT) != 0;
    const bool closes = request.header.opcode == FUSE_FLUSH;
    if (!closes && ((request.interrupt.empty() && !reads_directly) || request.header.pid == 0))
      continue;
    ++looks;
    if (!closes && !is_being_killed(request.header.pid)) continue;
    if (!closes) {
      refuse(request.header, errno_for_killed(request.header.opcode));
    } else if (is_exiting(request.header.pid)) {
      flush(request.header, request.bytes, EIO);
    } else {
      continue;
    }
    spill_.erase(request.header.unique);
    kept_.erase(std::prev(at));
  }
  next_to_check_ = is_paused_ || at == kept_.end() ? 0 : at->first;
  next_kill_check_.set(executor_.now() +
                       (next_to_check_ == 0 ? kill_check_interval : reader_timeout));
}

}  // namespace plumeria::fuse
