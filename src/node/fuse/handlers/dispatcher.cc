#include "node/fuse/handlers/dispatcher.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "node/fuse/connection/thread_state.h"
#include "node/fuse/events/ghosts.h"
#include "node/fuse/handlers/live_permissions.h"

namespace plumeria::fuse {
namespace {

// A check is repeated if a live file was removed during it. A deleted snapshot fails alike.
constexpr int live_checks_max = 8;

bool needs_live_permissions(const Request& request) {
  constexpr std::uint32_t opcodes[] = {FUSE_LOOKUP, FUSE_OPEN, FUSE_OPENDIR, FUSE_GETXATTR};
  return is_in_snapshots(request.inode) && request.inode != snapdir::snapshot_directory &&
         request.caller.uid != 0 && std::ranges::contains(opcodes, request.opcode);
}

Task<Status> check_request(LivePermissions& live, const Request& request, Arguments arguments) {
  if (request.opcode == FUSE_LOOKUP) return live.check_lookup(request.inode, arguments.text());
  if (request.opcode == FUSE_GETXATTR) {
    arguments.get<fuse_getxattr_in>();
    // Linux gives the others to whoever finds the file.
    if (!arguments.text().starts_with("user.")) return Task<Status>::ready();
  }
  const bool executes = (request.open_flags & fs::open_for_execution) != 0;
  return live.check_access(request.inode, executes ? X_OK : R_OK);
}

bool may_read_credentials(const Request& request) {
  constexpr std::uint32_t opcodes[] = {
      FUSE_SETATTR,  FUSE_WRITE,       FUSE_FALLOCATE, FUSE_CREATE, FUSE_TMPFILE, FUSE_MKNOD,
      FUSE_MKDIR,    FUSE_LINK,        FUSE_UNLINK,    FUSE_RMDIR,  FUSE_RENAME,  FUSE_RENAME2,
      FUSE_SETXATTR, FUSE_REMOVEXATTR, FUSE_LISTXATTR, FUSE_SETLK,  FUSE_SETLKW};
  return request.thread != 0 &&
         (std::ranges::contains(opcodes, request.opcode) || needs_live_permissions(request));
}

}  // namespace

Dispatcher::Dispatcher(CacheParts& cache, LossReporter& losses, const fuse_init_out& init)
    : Handler(cache),
      is_setxattr_extended_((init.flags & FUSE_SETXATTR_EXT) != 0),
      losses_(losses) {}

void Dispatcher::stop() {
  cache_.gates.stop();
  locks_.stop();
  held_back_.clear();
}

void Dispatcher::pause(Filter holds_back) {
  holds_back_ = std::move(holds_back);
  killed_callers_.set_paused(true);
  locks_.suspend();
}

void Dispatcher::let_through(std::uint64_t unique) {
  if (auto held = held_back_.extract(unique)) tasks_.spawn(std::move(held.mapped()));
}

void Dispatcher::resume() {
  holds_back_ = nullptr;
  killed_callers_.set_paused(false);
  locks_.resume();
  while (!held_back_.empty()) let_through(held_back_.begin()->first);
}

void Dispatcher::dispatch(Request request, Arguments& arguments) {
  if (dispatch_unanswered(request, arguments)) return;
  // Some kernels name the thread that happens to write a page back. It is not a caller.
  if (request.is_page) request.thread = 0;
  if (auto answer = echo_gate_.intercept(request, arguments))
    return tasks_.spawn(*std::move(answer));
  Reloader& reloader = cache_.sizes.reloader();
  if (reloader.owns(request)) return tasks_.spawn(reloader.answer(std::move(request)));
  cache_.heard_from(request);
  attributes_.heard_from(request);
  if (is_skipped(request.opcode)) return replies_.failed(request, ENOSYS);

  Arguments unread = arguments;
  const std::optional<fs::InodeNumber> node = placeholders_.named_by(request, arguments);
  Task<void> handler = node ? placeholders_.answer(request, *node)
                       : needs_live_permissions(request)
                           ? handle_if_permitted(request, to_bytes(arguments.rest()))
                           : handle_names(request, arguments);
  if (!arguments.ok()) {
    return replies_.failed(request, fail_because(Errc::io, "its arguments are cut short").error());
  }
  // The WRITEs of an asynchronous append have to stay in their order.
  const bool may_wait = request.opcode != FUSE_WRITE || !kernel_.options.has_async_dio;
  if (may_wait && may_read_credentials(request) && is_over_ration(request.thread)) {
    handler = within_ration(request, std::move(handler));
  }
  handler = echo_gate_.after_echoes(request, std::move(handler));
  if (holds_back_ && holds_back_(request, unread)) {
    held_back_.emplace(request.unique, std::move(handler));
  } else {
    tasks_.spawn(std::move(handler));
  }
  // The kernel sends these in the background, and then no INTERRUPT follows.
  if (request.opcode == FUSE_READ && (unread.get<fuse_read_in>().flags & O_DIRECT) != 0) {
    killed_callers_.watch(request.unique);
  }
}

// A revoke of a file's pages may have to wait for the request, and so ends the delay.
Task<void> Dispatcher::within_ration(Request request, Task<void> handler) {
  const auto may_begin = [&] {
    const PageGate* gate = cache_.gates.find(request.inode);
    return (gate != nullptr && gate->dropping() && kernel_.handles.may_be_mapped(request.inode)) ||
           !is_over_ration(request.thread);
  };
  (void)co_await kernel_.connection.poll(for_ever, may_begin);
  co_await handler;
}

Task<void> Dispatcher::handle_if_permitted(Request request, Bytes bytes) {
  Arguments arguments(bytes);
  identify(request.caller);
  if (request.caller.uid != 0) {
    Connection& connection = kernel_.connection;
    LivePermissions live(operations_, connection.executor(), connection.root(), request.caller);
    Status permitted;
    for (int tries = 0; tries < live_checks_max; ++tries) {
      permitted = co_await check_request(live, request, arguments);
      const Errc code = permitted ? Errc::access : permitted.error().code;
      if (code != Errc::stale && code != Errc::no_entry) break;
    }
    if (!permitted) co_return replies_.failed(request, permitted.error());
  }
  co_await handle_names(request, arguments);
}

// After ENOSYS the kernel never sends the request again, nor the matching release. It then keeps
// the pages of files and caches listings (docs/design/kernel.md, "Mounted snapshots").
bool Dispatcher::is_skipped(std::uint32_t opcode) const {
  if (opcode == FUSE_OPENDIR) return kernel_.options.skips_opendir;
  return (opcode == FUSE_OPEN || opcode == FUSE_FLUSH) && kernel_.options.skips_open;
}

void Dispatcher::forget(fs::InodeNumber inode, std::uint64_t count) {
  if (!events::is_ghost(raw(inode)) && !placeholders_.forget(inode)) cache_.forget(inode, count);
}

bool Dispatcher::dispatch_unanswered(const Request& request, Arguments& arguments) {
  switch (request.opcode) {
    case FUSE_FORGET:
      forget(request.inode, arguments.get<fuse_forget_in>().nlookup);
      return true;
    case FUSE_BATCH_FORGET: {
      const auto in = arguments.get<fuse_batch_forget_in>();
      for (std::uint32_t i = 0; i < in.count && arguments.ok(); ++i) {
        const auto one = arguments.get<fuse_forget_one>();
        forget(kernel_.connection.inode_of_node(one.nodeid), one.nlookup);
      }
      return true;
    }
    case FUSE_INTERRUPT: {
      const std::uint64_t unique = arguments.get<fuse_interrupt_in>().unique;
      replies_.interrupted(unique);
      locks_.interrupt(unique);
      killed_callers_.watch(unique);
      return true;
    }
    default:
      return false;
  }
}

Task<void> Dispatcher::handle_names(Request& request, Arguments& arguments) {
  switch (request.opcode) {
    case FUSE_LOOKUP:
      return names_.lookup(request, arguments.text());
    // Without a reply to these the kernel would cache the listing.
    case FUSE_OPENDIR:
      directory_locks_.open(request);
      return {};
    case FUSE_RELEASEDIR:
      return directory_locks_.release(request, arguments.get<fuse_release_in>());
    case FUSE_READDIR:
    case FUSE_READDIRPLUS:
      return names_.readdir(request, arguments.get<fuse_read_in>());
    case FUSE_READLINK:
      return names_.readlink(request);
    case FUSE_MKNOD: {
      const auto in = arguments.get<fuse_mknod_in>();
      request.caller.umask = in.umask;
      return names_.make(request, arguments.text(), in.mode, in.rdev);
    }
    case FUSE_MKDIR: {
      const auto in = arguments.get<fuse_mkdir_in>();
      request.caller.umask = in.umask;
      return names_.make(request, arguments.text(), S_IFDIR | (in.mode & 07777), 0);
    }
    case FUSE_SYMLINK: {
      std::string name = arguments.text();
      return names_.symlink(request, std::move(name), arguments.text());
    }
    case FUSE_LINK: {
      const fs::InodeNumber inode{arguments.get<fuse_link_in>().oldnodeid};
      return names_.link(request, inode, arguments.text());
    }
    case FUSE_CREATE:
    case FUSE_TMPFILE: {
      const auto in = arguments.get<fuse_create_in>();
      request.caller.umask = in.umask;
      // The name that comes with TMPFILE means nothing.
      return names_.create(request, request.opcode == FUSE_CREATE ? arguments.text() : "", in);
    }
    case FUSE_UNLINK:
    case FUSE_RMDIR:
      return names_.remove(request, arguments.text());
    case FUSE_RENAME:
    case FUSE_RENAME2: {
      std::uint32_t flags = 0;
      if (request.opcode == FUSE_RENAME2) {
        flags = arguments.get<fuse_rename2_in>().flags;
      } else {
        arguments.get<fuse_rename_in>();
      }
      std::string name = arguments.text();
      return names_.rename(request, std::move(name), arguments.text(), flags);
    }
    default:
      return handle_data(request, arguments);
  }
}

Task<void> Dispatcher::handle_data(Request& request, Arguments& arguments) {
  switch (request.opcode) {
    case FUSE_GETATTR:
    case opcode_statx: {  // Its arguments begin like those of GETATTR.
      const std::uint32_t flags = arguments.get<fuse_getattr_in>().getattr_flags;
      if (is_in_snapshots(request.inode)) return attributes_.getattr_in_snapshots(request);
      return attributes_.getattr(request, (flags & FUSE_GETATTR_FH) != 0);
    }
    case FUSE_SETATTR:
      return attributes_.setattr(request, arguments.get<fuse_setattr_in>());
    case FUSE_OPEN:
      return data_.open(request, arguments.get<fuse_open_in>().flags);
    case FUSE_FLUSH:
      return data_.flush(request, arguments.get<fuse_flush_in>());
    case FUSE_RELEASE:
      return data_.release(request, arguments.get<fuse_release_in>());
    case FUSE_READ:
      return data_.read(request, arguments.get<fuse_read_in>());
    case FUSE_WRITE: {
      const auto in = arguments.get<fuse_write_in>();
      const bool is_spilled = replies_.spill().contains(request.unique);
      return data_.write(request, in, is_spilled ? SharedBytes() : arguments.data(in.size));
    }
    case FUSE_FALLOCATE:
      return data_.fallocate(request, arguments.get<fuse_fallocate_in>());
    case FUSE_LSEEK:
      return data_.seek(request, arguments.get<fuse_lseek_in>());
    case FUSE_FSYNC:
    case FUSE_FSYNCDIR:
      return data_.fsync(request, arguments.get<fuse_fsync_in>());
    default:
      return handle_xattrs(request, arguments);
  }
}

Task<void> Dispatcher::handle_xattrs(Request& request, Arguments& arguments) {
  switch (request.opcode) {
    case FUSE_GETXATTR: {
      const auto in = arguments.get<fuse_getxattr_in>();
      return xattrs_.get(request, in.size, arguments.text());
    }
    case FUSE_LISTXATTR:
      return xattrs_.list(request, arguments.get<fuse_getxattr_in>().size);
    case FUSE_SETXATTR: {
      fuse_setxattr_in in{};
      if (is_setxattr_extended_) {
        in = arguments.get<fuse_setxattr_in>();
      } else {
        in.size = arguments.get<std::uint32_t>();
        in.flags = arguments.get<std::uint32_t>();
      }
      std::string name = arguments.text();
      return xattrs_.set(request, in, std::move(name), to_bytes(arguments.bytes(in.size)));
    }
    case FUSE_REMOVEXATTR:
      return xattrs_.remove(request, arguments.text());
    default:
      return handle_rest(request, arguments);
  }
}

Task<void> Dispatcher::handle_rest(Request& request, Arguments& arguments) {
  switch (request.opcode) {
    case FUSE_GETLK:
      return locks_.test(request, arguments.get<fuse_lk_in>());
    case FUSE_SETLK:
    case FUSE_SETLKW: {
      const auto in = arguments.get<fuse_lk_in>();
      if (DirectoryLocks::is_its_handle(in.fh)) return directory_locks_.set(request, in);
      return locks_.set(request, in, request.opcode == FUSE_SETLKW);
    }
    case FUSE_STATFS:
      return statfs_.statfs(request);
    case FUSE_SYNCFS:
      return syncs_.syncfs(request);
    case FUSE_IOCTL:
      return syncs_.ioctl(request, arguments.get<fuse_ioctl_in>().cmd);
    case FUSE_DESTROY:
      replies_.done(request);
      return {};
    default:
      // The kernel does not ask again. It does the work itself, or reports EOPNOTSUPP.
      replies_.failed(request, ENOSYS);
      return {};
  }
}

void Dispatcher::save(SavedSession& saved) const {
  attributes_.save(saved);
  locks_.save(saved);
  placeholders_.save(saved);
  names_.save(saved);
}

void Dispatcher::restore(const SavedSession& saved) {
  attributes_.restore(saved);
  locks_.restore(saved);
  placeholders_.restore(saved);
  names_.restore(saved);
}

}  // namespace plumeria::fuse
