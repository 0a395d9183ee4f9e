#include "fuse/session.h"

#include <absl/strings/str_cat.h>
#include <errno.h>
#include <fcntl.h>
#include <sys/epoll.h>
#include <sys/stat.h>

#include <algorithm>
#include <thread>

#include "base/log.h"
#include "base/number.h"
#include "fuse/data_requests.h"
#include "fuse/lock_requests.h"
#include "fuse/name_requests.h"
#include "fuse/stand_ins.h"
#include "fuse/sync_requests.h"
#include "fuse/thread_state.h"
#include "fuse/try_thread.h"
#include "fuse/xattr_requests.h"

namespace plumeria::fuse {

namespace {

constexpr std::size_t buffer_size = fs::io_size_max + 4096;
constexpr std::size_t spare_buffers_max = 2;
constexpr int drains_max = 8;  // within each other
// Before others of the executor get their turn.
constexpr std::size_t requests_per_wake = 64;
constexpr Duration time_per_wake = 250us;

}  // namespace

// What answers requests, once there is a file system to ask.
struct Session::Parts {
  Parts(os::RealExecutor& executor, fs::Operations& operations, KernelCache& cache,
        Replies& replies)
      : locks(operations, replies),
        data(executor, operations, cache, replies, locks),
        names(operations, cache, replies, data),
        xattrs(operations, cache, replies, data),
        syncs(executor, operations, cache, replies) {}
  LockRequests locks;
  DataRequests data;
  NameRequests names;
  XattrRequests xattrs;
  SyncRequests syncs;
};

Result<std::unique_ptr<Session>> Session::open(os::RealExecutor& executor, SessionOptions options) {
  TRY(std::unique_ptr<Device> device, Device::open(options.mount_point));
  return std::unique_ptr<Session>(new Session(executor, std::move(device), std::move(options)));
}

Session::Session(os::RealExecutor& executor, std::unique_ptr<Device> device, SessionOptions options)
    : executor_(executor),
      options_(std::move(options)),
      device_(std::move(device)),
      cache_(executor, *device_, options_.notification_threads_kept, options_.name_cache,
             [this] { drain_what_waits(); }),
      replies_(executor, *device_, cache_) {}

Session::~Session() {
  if (serving_) {
    // Nobody will answer any more; a notification that waits for an answer must not wait for ever.
    const Status aborted = device_->abort();
    if (!aborted) log_warning(aborted.error().message());
    end();
  }
}

void Session::start(fs::Operations& operations, Callback ended) {
  CHECK(parts_ == nullptr);
  parts_ = std::make_unique<Parts>(executor_, operations, cache_, replies_);
  ended_ = std::move(ended);
  serving_ = true;
  const Status watched = executor_.watch(device_->fd(), EPOLLIN, [this] { drain(); });
  CHECK(watched.has_value());
  if (options_.poll_before_sleeping) executor_.set_idle_poll([this] { return drain(); });
}

SessionStatistics Session::statistics() const {
  SessionStatistics statistics = statistics_;
  statistics.errors = replies_.errors();
  statistics.cache = cache_.statistics();
  return statistics;
}

Task<Status> Session::unmount(bool lazily) {
  // umount(2) waits for dirty pages, which we must take meanwhile.
  Promise<Status> promise(executor_);
  auto future = promise.future();
  auto thread = try_thread([this, promise, lazily] {
    Status done = device_->unmount(lazily);
    executor_.post_from_any_thread([promise, done]() mutable { promise.set(std::move(done)); });
  });
  if (!thread) co_return fail(std::move(thread).error());
  thread->detach();
  Status done = co_await future;
  co_return done;
}

Task<Status> Session::sync() { return parts_->syncs.sync(); }

bool Session::is_connected() {
  drain();
  return serving_;
}

void Session::end() {
  if (!serving_) return;
  serving_ = false;
  executor_.unwatch(device_->fd());
  if (options_.poll_before_sleeping) executor_.set_idle_poll({});
  cache_.stop();
  parts_->locks.interrupt_all();
  if (ended_) executor_.post(std::move(ended_));
}

// True: it has done something, and more may be waiting.
bool Session::drain() {
  if (!serving_ || draining_ == drains_max) return false;
  ++draining_;
  Bytes buffer = take_buffer();
  bool any = false;
  TimePoint enough{};
  for (std::size_t i = 0; i < requests_per_wake && serving_; ++i) {
    const Result<std::size_t> length = device_->read(buffer);
    if (!length) {
      if (length.error().code != Errc::shut_down) log_error(length.error().message());
      end();
      break;
    }
    if (*length == 0) break;
    handle(ByteView(buffer).first(*length));
    const TimePoint now = executor_.now();
    if (!std::exchange(any, true)) enough = now + time_per_wake;
    if (now > enough) break;
  }
  --draining_;
  if (spare_buffers_.size() < spare_buffers_max) spare_buffers_.push_back(std::move(buffer));
  cache_.pack();
  heap_.follow();
  return any;
}

// Who is answered may be back at once, and with many of them the device is never empty: then it
// ends after as many requests as can have been there. No lease is renewed meanwhile.
void Session::drain_what_waits() {
  const std::uint64_t begun = numbers_.queued();
  while (numbers_.queued() - begun < requests_per_wake) {
    if (!drain()) return;
  }
  const std::optional<std::uint64_t> left = device_->unanswered();
  const std::uint64_t counted = numbers_.queued();
  while ((!left || numbers_.queued() - counted < *left) && drain()) {
  }
}

// What a request sets going may drain the device in turn, before the request is taken apart.
Bytes Session::take_buffer() {
  if (spare_buffers_.empty()) return Bytes(buffer_size);
  Bytes buffer = std::move(spare_buffers_.back());
  spare_buffers_.pop_back();
  return buffer;
}

void Session::handle(ByteView bytes) {
  Arguments arguments(bytes);
  const auto header = arguments.get<fuse_in_header>();
  CHECK(arguments.ok() && header.len == bytes.size());  // The kernel keeps to its own protocol.
  ++statistics_.requests;
  Request request;
  request.unique = header.unique;
  request.opcode = header.opcode;
  request.inode = fs::InodeNumber{header.nodeid};
  // Of a stand-in the kernel asks only whether the caller may move it.
  if (header.opcode == FUSE_GETATTR || header.opcode == FUSE_GETXATTR) {
    request.inode = StandIns::inode_of(header.nodeid);
  }
  request.caller.uid = header.uid;
  request.caller.gid = header.gid;
  request.thread = header.pid;
  request.caller.thread = header.pid;
  if (numbers_.shows_gap(header.opcode, header.unique)) cache_.writers().suspect_all();
  cache_.thread_seen(header.pid, header.opcode);
  cache_.sizes().heard_from(request.inode, header.pid);
  switch (header.opcode) {
    case FUSE_LOOKUP:
    case FUSE_READLINK:
    case FUSE_MKNOD:
    case FUSE_MKDIR:
    case FUSE_SYMLINK:
    case FUSE_LINK:
    case FUSE_UNLINK:
    case FUSE_RMDIR:
    case FUSE_RENAME:
    case FUSE_RENAME2:
    case FUSE_CREATE:
    case FUSE_TMPFILE:
    case FUSE_READDIR:
    case FUSE_READDIRPLUS:
      handle_names(request, arguments);
      break;
    case FUSE_GETATTR:
    case opcode_statx:
    case FUSE_SETATTR:
    case FUSE_OPEN:
    case FUSE_RELEASE:
    case FUSE_READ:
    case FUSE_WRITE:
    case FUSE_FLUSH:
    case FUSE_FSYNC:
    case FUSE_FSYNCDIR:
    case FUSE_FALLOCATE:
    case FUSE_LSEEK:
      handle_data(request, arguments);
      break;
    case FUSE_GETXATTR:
    case FUSE_LISTXATTR:
    case FUSE_SETXATTR:
    case FUSE_REMOVEXATTR:
      handle_xattrs(request, arguments);
      break;
    case FUSE_GETLK:
    case FUSE_SETLK:
    case FUSE_SETLKW:
    case FUSE_INTERRUPT:
      handle_locks(request, arguments);
      break;
    default:
      handle_rest(request, arguments);
      break;
  }
  CHECK(arguments.ok());
}

void Session::handle_names(Request request, Arguments& arguments) {
  switch (request.opcode) {
    case FUSE_LOOKUP:
      tasks_.spawn(parts_->names.lookup(request, arguments.text()));
      break;
    case FUSE_READLINK:
      tasks_.spawn(parts_->names.readlink(request));
      break;
    case FUSE_MKNOD: {
      const auto in = arguments.get<fuse_mknod_in>();
      request.caller.umask = in.umask;
      tasks_.spawn(parts_->names.make(request, arguments.text(), in.mode, in.rdev));
      break;
    }
    case FUSE_MKDIR: {
      const auto in = arguments.get<fuse_mkdir_in>();
      request.caller.umask = in.umask;
      tasks_.spawn(parts_->names.make(request, arguments.text(), S_IFDIR | (in.mode & 07777), 0));
      break;
    }
    case FUSE_SYMLINK: {
      std::string name = arguments.text();
      tasks_.spawn(parts_->names.symlink(request, std::move(name), arguments.text()));
      break;
    }
    case FUSE_LINK: {
      const auto in = arguments.get<fuse_link_in>();
      tasks_.spawn(parts_->names.link(request, in.oldnodeid, arguments.text()));
      break;
    }
    case FUSE_UNLINK:
    case FUSE_RMDIR:
      tasks_.spawn(parts_->names.remove(request, arguments.text()));
      break;
    case FUSE_RENAME: {
      const auto in = arguments.get<fuse_rename_in>();
      std::string name = arguments.text();
      tasks_.spawn(parts_->names.rename(request, std::move(name), in.newdir, arguments.text(), 0));
      break;
    }
    case FUSE_RENAME2: {
      const auto in = arguments.get<fuse_rename2_in>();
      std::string name = arguments.text();
      tasks_.spawn(
          parts_->names.rename(request, std::move(name), in.newdir, arguments.text(), in.flags));
      break;
    }
    case FUSE_CREATE: {
      const auto in = arguments.get<fuse_create_in>();
      request.caller.umask = in.umask;
      tasks_.spawn(parts_->names.create(request, arguments.text(), in));
      break;
    }
    case FUSE_TMPFILE: {  // The name that comes with it means nothing.
      const auto in = arguments.get<fuse_create_in>();
      request.caller.umask = in.umask;
      tasks_.spawn(parts_->names.create(request, std::string(), in));
      break;
    }
    default:
      tasks_.spawn(parts_->names.readdir(request, arguments.get<fuse_read_in>(),
                                         request.opcode == FUSE_READDIRPLUS));
      break;
  }
}

void Session::handle_data(Request request, Arguments& arguments) {
  switch (request.opcode) {
    case FUSE_GETATTR:
    case opcode_statx:
      tasks_.spawn(parts_->data.getattr(request));
      break;
    case FUSE_SETATTR:
      tasks_.spawn(parts_->data.setattr(request, arguments.get<fuse_setattr_in>()));
      break;
    case FUSE_OPEN:
      tasks_.spawn(parts_->data.open_file(request, arguments.get<fuse_open_in>().flags));
      break;
    case FUSE_RELEASE:
      tasks_.spawn(parts_->data.release(request, arguments.get<fuse_release_in>()));
      break;
    case FUSE_READ:
      tasks_.spawn(parts_->data.read(request, arguments.get<fuse_read_in>()));
      break;
    case FUSE_WRITE: {
      const auto in = arguments.get<fuse_write_in>();
      CHECK(arguments.rest().size() >= in.size);
      tasks_.spawn(
          parts_->data.write(request, in, SharedBytes::copy_of(arguments.rest().first(in.size))));
      break;
    }
    case FUSE_FLUSH: {
      const auto in = arguments.get<fuse_flush_in>();
      if (cache_.forgets_pages_at_close(request.inode)) {
        tasks_.spawn(parts_->data.flush(request, in));
      } else if (parts_->locks.had_any(request.inode, in.lock_owner)) {
        tasks_.spawn(parts_->locks.flush(request, in));
      } else {
        replies_.done(request);
      }
      break;
    }
    case FUSE_FALLOCATE:
      tasks_.spawn(parts_->data.fallocate(request, arguments.get<fuse_fallocate_in>()));
      break;
    case FUSE_LSEEK:
      tasks_.spawn(parts_->data.seek(request, arguments.get<fuse_lseek_in>()));
      break;
    default:
      tasks_.spawn(parts_->data.fsync(
          request, (arguments.get<fuse_fsync_in>().fsync_flags & FUSE_FSYNC_FDATASYNC) != 0));
      break;
  }
}

void Session::handle_xattrs(Request request, Arguments& arguments) {
  switch (request.opcode) {
    case FUSE_GETXATTR: {
      const auto in = arguments.get<fuse_getxattr_in>();
      tasks_.spawn(parts_->xattrs.get(request, in.size, arguments.text()));
      break;
    }
    case FUSE_LISTXATTR:
      tasks_.spawn(parts_->xattrs.list(request, arguments.get<fuse_getxattr_in>().size));
      break;
    case FUSE_SETXATTR: {
      fuse_setxattr_in in{};
      if (setxattr_is_extended_) {
        in = arguments.get<fuse_setxattr_in>();
      } else {
        in.size = arguments.get<std::uint32_t>();
        in.flags = arguments.get<std::uint32_t>();
      }
      std::string name = arguments.text();
      CHECK(arguments.rest().size() >= in.size);
      tasks_.spawn(parts_->xattrs.set(request, in, std::move(name),
                                      to_bytes(arguments.rest().first(in.size))));
      break;
    }
    default:
      tasks_.spawn(parts_->xattrs.remove(request, arguments.text()));
      break;
  }
}

void Session::handle_locks(Request request, Arguments& arguments) {
  if (request.opcode == FUSE_INTERRUPT) {
    ++statistics_.interrupts;
    parts_->locks.interrupt(arguments.get<fuse_interrupt_in>().unique);
    return;
  }
  const auto in = arguments.get<fuse_lk_in>();
  if (request.opcode == FUSE_GETLK) {
    tasks_.spawn(parts_->locks.test(request, in));
  } else {
    tasks_.spawn(parts_->locks.set(request, in, request.opcode == FUSE_SETLKW));
  }
}

void Session::handle_rest(Request request, Arguments& arguments) {
  switch (request.opcode) {
    case FUSE_INIT:
      initialize(request, arguments);
      break;
    case FUSE_STATFS:
      tasks_.spawn(parts_->data.statfs(request));
      break;
    case FUSE_SYNCFS:
      tasks_.spawn(parts_->syncs.syncfs(request));
      break;
    case FUSE_IOCTL:
      tasks_.spawn(parts_->syncs.ioctl(request, arguments.get<fuse_ioctl_in>().cmd));
      break;
    case FUSE_FORGET:
      parts_->names.forget(raw(request.inode), arguments.get<fuse_forget_in>().nlookup);
      break;
    case FUSE_BATCH_FORGET: {
      const auto in = arguments.get<fuse_batch_forget_in>();
      for (std::uint32_t i = 0; i < in.count && arguments.ok(); ++i) {
        const auto one = arguments.get<fuse_forget_one>();
        parts_->names.forget(one.nodeid, one.nlookup);
      }
      break;
    }
    case FUSE_DESTROY:
      replies_.done(request);
      break;
    // ENOSYS once: the kernel does not ask again. A directory needs no handle, and its listing is
    // then cached as if we had allowed it; of the others it makes EOPNOTSUPP or does them itself.
    default:
      replies_.failed(request, ENOSYS);
      break;
  }
}

void Session::initialize(Request request, Arguments& arguments) {
  const auto in = arguments.get<fuse_init_in>();
  if (in.major != FUSE_KERNEL_VERSION || in.minor < minor_least) {
    log_error(absl::StrCat("this kernel speaks FUSE ", in.major, ".", in.minor, "; Plumeria needs ",
                           FUSE_KERNEL_VERSION, ".", minor_least, " or newer"));
    replies_.failed(request, EPROTO);
    return;
  }
  cache_.set_alone(options_.keeps_locks);
  cache_.names().begin(in.minor, options_.keeps_locks);
  const fuse_init_out out =
      encode_init(in, options_.keeps_locks, device_->syncfs_route() == SyncfsRoute::init_flag);
  parts_->data.set_kernel_keeps_locks(options_.keeps_locks);
  setxattr_is_extended_ = (out.flags & FUSE_SETXATTR_EXT) != 0;
  const bool direct_may_map = (out.flags2 & direct_io_allow_mmap_2) != 0;
  parts_->data.set_direct_may_map(direct_may_map);
  cache_.set_drops_before_direct_write(direct_may_map);  // Both came with Linux 6.6.
  replies_.with(request, out);
  // With two READs in flight, the disk works on one while the other is copied.
  const std::uint32_t reads = options_.reads_far_ahead ? 16 : 2;
  const Status ahead = device_->set_read_ahead(reads * (fs::io_size_max / 1024));
  if (!ahead) log_info(absl::StrCat("large files are read more slowly: ", ahead.error().message()));
}

}  // namespace plumeria::fuse
