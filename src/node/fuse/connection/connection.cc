#include "node/fuse/connection/connection.h"

#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <sys/epoll.h>
#include <sys/file.h>
#include <sys/stat.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <cstring>
#include <set>
#include <thread>

#include "node/fuse/connection/thread_state.h"
#include "node/fuse/hook/lock_hook.h"
#include "node/fuse/mounting/outer_root.h"
#include "node/fuse/page_size.h"
#include "node/fuse/protocol/call_kinds.h"
#include "node/fuse/timeouts.h"
#include "node/fuse/watchdog/purge.h"
#include "node/fuse/watchdog/purge_of_users.h"
#include "runtime/base/log/log.h"
#include "runtime/base/number.h"
#include "runtime/os/loop/try_thread.h"

namespace plumeria::fuse {
namespace {

constexpr std::size_t pool_threads_kept = 16;
constexpr std::size_t buffer_size = fs::io_size_max + FUSE_MIN_READ_BUFFER;
constexpr std::size_t spare_buffers_max = 2;
constexpr int nested_drains_max = 8;
// A batch ends after either of these, so that the executor's other work gets its turn.
constexpr std::size_t batch_requests_max = 64;
constexpr Duration batch_time_max = 250us;
constexpr Duration drain_time_max = 50ms, drain_pause = 1ms;  // of drain_waiting()

// Fills in the members that only requests about a handle have.
void describe_handle(Request& request, Arguments arguments) {
  switch (request.opcode) {
    case FUSE_OPEN:
      request.open_flags = arguments.get<fuse_open_in>().flags;
      break;
    case FUSE_CREATE:
    case FUSE_TMPFILE:
      request.open_flags = arguments.get<fuse_create_in>().flags;
      break;
    case FUSE_WRITE: {
      const auto in = arguments.get<fuse_write_in>();
      request.is_page = (in.write_flags & FUSE_WRITE_CACHE) != 0;
      // The kernel sends FSYNC after a synchronous write only if that went through its pages.
      request.is_durable =
          (in.write_flags & FUSE_WRITE_LOCKOWNER) != 0 && (in.flags & O_DSYNC) != 0;
      break;
    }
    case FUSE_FLUSH:
      request.handle = fs::HandleId{arguments.get<fuse_flush_in>().fh};
      break;
    case FUSE_RELEASE:
      request.handle = fs::HandleId{arguments.get<fuse_release_in>().fh};
      break;
    default:
      break;
  }
}

// If the request is a GETXATTR of the lock hook, this overwrites it with the SETLK or SETLKW that a
// file would have caused, whose empty reply suits both. A flock needs no `owner`, so that member
// has the caller's descriptor. Returns the request.
MutableByteView translate_hooked_call(MutableByteView request) {
  Arguments arguments(request);
  auto header = arguments.get<fuse_in_header>();
  if (header.opcode != FUSE_GETXATTR) return request;
  const std::uint32_t size = arguments.get<fuse_getxattr_in>().size;
  const std::optional<HookedCall> call = find_hooked_call(arguments.text(), size);
  if (!call) return request;
  fuse_lk_in in{.fh = call->handle, .owner = call->descriptor, .lk_flags = FUSE_LK_FLOCK};
  const std::uint32_t kind = call->operation & ~LOCK_NB;
  in.lk = {.end = INT64_MAX, .type = F_UNLCK, .pid = process_id_of(header.pid)};
  if (kind != LOCK_UN) in.lk.type = kind == LOCK_SH ? F_RDLCK : F_WRLCK;
  header.opcode = (call->operation & LOCK_NB) != 0 ? FUSE_SETLK : FUSE_SETLKW;
  header.len = sizeof header + sizeof in;
  std::memcpy(request.data(), &header, sizeof header);
  std::memcpy(request.data() + sizeof header, &in, sizeof in);
  return request.first(header.len);
}

}  // namespace

Connection::Connection(os::RealExecutor& executor, std::unique_ptr<Device> device,
                       CacheRegister& cache_register)
    : executor_(executor),
      device_(std::move(device)),
      register_(cache_register),
      threads_(executor, pool_threads_kept, device_->descriptors_to_notify()),
      reply_threads_(executor, pool_threads_kept, device_->descriptors_to_reply()),
      replies_(executor, *device_, reply_threads_, threads_, register_) {
  register_.add_inode(device_->root_node(), /*lookups=*/1, /*generation=*/0, S_IFDIR);
}

void Connection::serve(Listener listener, bool polls) {
  CHECK(!is_served_ && !has_ended_);
  listener_ = std::move(listener);
  thaw();
  is_served_ = true;
  polls_ = polls;
  watch();
  if (polls) executor_.set_idle_poll([this] { return drain(); });
  while (device_->has_early_requests() && drain()) continue;  // epoll does not report these.
}

void Connection::watch() {
  const Status watched = executor_.watch(device_->fd(), EPOLLIN, [this] { drain(); });
  CHECK(watched.has_value());
}

void Connection::freeze() {
  is_frozen_ = true;
  executor_.unwatch(device_->fd());
}

void Connection::thaw() {
  if (is_purging_ && !has_ended_) return;
  if (std::exchange(is_frozen_, false) && is_served_) watch();
  thawed_.notify_all();
}

Task<void> Connection::until_thawed() {
  while (is_frozen_) co_await thawed_.next();
}

void Connection::disown() {
  replies_.disown_all();
  end();
  threads_.close_descriptors();
  reply_threads_.close_descriptors();
  device_->disown();
}

void Connection::close() {
  if (!is_served_) return;
  const Status aborted = device_->abort();
  if (!aborted) log_warning(aborted.error().message());
  end();
}

// If the abort is not permitted, the connection ends when the process closes the device.
Task<void> Connection::purge_and_close() {
  if (!is_served_ || std::exchange(is_purging_, true)) co_return;
  freeze();
  replies_.refuse_all();
  Purge purge({executor_, threads_, register_, device_->clone_fd()});
  Task<Status> purging = purge.and_abort(device_->control(), [this] { return are_threads_idle(); });
  const Status aborted = co_await purging;
  if (!aborted) log_warning(aborted.error().message());
  end();
}

// Any user can keep the thread asleep, so it is not one of the pool, whose destructor would wait.
Task<void> Connection::end_after_abort() {
  std::set<std::uint64_t> inodes;
  for (const fs::InodeNumber inode : listener_.open_files()) inodes.insert(raw(inode));
  if (!inodes.empty()) {
    is_aborted_ = is_purging_ = true;
    freeze();
    const auto is_done = std::make_shared<std::atomic<bool>>(false);
    auto thread = os::try_thread([connection = device_->connection(), inodes, is_done] {
      purge_users(connection, inodes);
      *is_done = true;
    });
    if (thread) {
      thread->detach();
      (void)co_await poll(history_timeout, [&] { return is_done->load(); });
    }
  }
  if (!has_ended_) end();
}

void Connection::end() {
  is_served_ = false;
  has_ended_ = true;
  executor_.unwatch(device_->fd());
  if (polls_) executor_.set_idle_poll({});
  thaw();
  if (listener_.on_end) listener_.on_end();
}

// A request may start something that drains the device in turn, so each drain has its own buffer.
bool Connection::drain() {
  if (!is_served_ || is_frozen_ || nested_drains_ == nested_drains_max) return false;
  ++nested_drains_;
  if (spare_buffers_.empty()) spare_buffers_.emplace_back(buffer_size);
  Bytes buffer = std::move(spare_buffers_.back());
  spare_buffers_.pop_back();
  std::optional<TimePoint> batch_end;
  for (std::size_t i = 0; i < batch_requests_max && is_served_; ++i) {
    const Result<std::size_t> length = device_->read(write_buffer_.parts(buffer));
    if (!length) {
      if (length.error().code == Errc::shut_down) {
        if (!is_aborted_) tasks_.spawn(end_after_abort());
      } else {
        log_error(length.error().message());
        close();
      }
      break;
    }
    if (*length == 0) break;
    handle(MutableByteView(buffer).first(*length));
    const TimePoint handled = now();
    if (!batch_end) batch_end = handled + batch_time_max;
    if (handled > *batch_end) break;
  }
  --nested_drains_;
  if (spare_buffers_.size() < spare_buffers_max) spare_buffers_.push_back(std::move(buffer));
  listener_.on_pause();
  return batch_end.has_value();
}

// A caller that is answered may be back at once, and with many of them the device is never empty.
// So this ends after as many requests as can have been there. Those can be gigabytes of WRITEs, so
// all who drain share one allowance of time, after which the executor's other work gets its turn.
Task<void> Connection::drain_waiting() {
  for (const bool is_first : {true, false}) {
    const std::uint64_t count =
        is_first ? batch_requests_max : device_->unanswered().value_or(batch_requests_max);
    for (const std::uint64_t before = requests_; requests_ - before < count;) {
      while (drained_for_ > drain_time_max) {
        const std::uint64_t turn = drain_turn_;
        co_await sleep_until(executor_, now() + drain_pause);
        if (turn != drain_turn_) continue;
        ++drain_turn_;
        drained_for_ = {};
      }
      const TimePoint began = now();
      const bool had_any = drain();
      drained_for_ = had_any ? drained_for_ + (now() - began) : Duration();
      if (!had_any) co_return;
    }
  }
}

// Returns false if the request is a direct READ or WRITE that must be refused (HeldData). Otherwise
// it may move the `data` of a WRITE to the spill file. Other WRITEs are left alone, because their
// bytes are in the page cache, which the kernel bounds.
bool Connection::make_room(const Request& request, Arguments arguments, SharedBytes& data) {
  const bool is_write = request.opcode == FUSE_WRITE;
  if (!is_direct(request.opcode, arguments)) return true;
  SpillFile& spill = replies_.spill();
  const std::uint32_t uid = request.caller.uid;
  const auto refuse = [&](const std::string& why) {
    log_.warn(now(), [&] { return absl::StrCat("a call of user ", uid, " is refused: ", why); });
    return false;
  };
  const bool appends = is_write && (arguments.get<fuse_write_in>().flags & O_APPEND) != 0;
  if (!spill.contains(request.unique)) {
    if (!held_data_.has_room_for_request(uid))
      return refuse("too many reads and writes are queued");
    if (!is_write || data.size() <= page_size) return true;
    // The parts of an append wait for each other, so none may hold memory that the first needs.
    const bool must_follow = appends && spill.has_append_to(raw(request.inode));
    if (!must_follow && held_data_.has_room_to_write(uid, data.size())) return true;
    const Status spilled = spill.put(request.unique, data.view());
    if (!spilled) return refuse("its data cannot wait in " + spilled.error().message());
    data = {};
  }
  if (appends) spill.mark_as_append(request.unique, raw(request.inode));
  return true;
}

void Connection::handle(MutableByteView bytes) {
  SharedBytes data = write_buffer_.take(bytes);
  bytes = translate_hooked_call(bytes.first(bytes.size() - data.size()));
  Arguments arguments(bytes, &data);
  auto header = arguments.get<fuse_in_header>();
  if (!arguments.ok()) return log_error("the kernel has sent a request without a header");
  const os::RealExecutor::Step step(executor_, stats::operation_name(operation_of(header.opcode)));
  if (header.opcode == FUSE_SYNCFS) header.nodeid = device_->root_node();
  if (header.nodeid == FUSE_ROOT_ID && device_->root_node() != FUSE_ROOT_ID) {
    ++requests_;
    return answer_for_outer_root(device_->fd(), header);
  }
  register_.heard(header.opcode, header.nodeid, arguments);
  Request request;
  request.unique = request.caller.request = header.unique;
  request.opcode = header.opcode;
  request.inode = inode_of_node(header.nodeid);
  request.caller.uid = header.uid;
  request.caller.gid = header.gid;
  request.thread = request.caller.thread = header.pid;
  if (header.opcode == FUSE_RENAME || header.opcode == FUSE_RENAME2) {
    request.new_parent = inode_of_node(Arguments(arguments).get<fuse_rename_in>().newdir);
  }
  describe_handle(request, arguments);
  if (needs_reply(header.opcode)) {
    ++requests_;
    replies_.expect(request, bytes);
  }
  if (header.opcode == FUSE_LOOKUP && !is_whole_name(arguments)) {
    return replies_.failed(request, ENOENT);  // The kernel then looks the name up afresh.
  }
  request.is_refused = !make_room(request, arguments, data);
  listener_.on_request(std::move(request), arguments);
  replies_.describe(header.unique, bytes, data);
}

Task<void> Connection::pause(TimePoint since, Event* event) {
  const TimePoint end = now() + std::clamp((now() - since) / 16, poll_interval, reader_timeout);
  if (event == nullptr) co_return co_await sleep_until(executor_, end);
  const TimerId timer = executor_.at(end, [event] { event->notify_all(); });
  co_await event->next();
  executor_.cancel(timer);
}

}  // namespace plumeria::fuse
