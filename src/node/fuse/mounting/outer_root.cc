#include "node/fuse/mounting/outer_root.h"

#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <sys/eventfd.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <tuple>

#include "node/fuse/protocol/request.h"
#include "runtime/os/loop/try_thread.h"

namespace plumeria::fuse {
namespace {

bool is_from_this_process(const fuse_in_header& request) {
  return ::tgkill(::getpid(), static_cast<pid_t>(request.pid), 0) == 0;
}

// It fails only if the request, the inode or the connection is gone.
void write_message(int device, fuse_out_header header, iovec body = {}) {
  header.len = sizeof header + body.iov_len;
  const iovec parts[] = {{&header, sizeof header}, body};
  std::ignore = ::writev(device, parts, 2);
}

bool attach_at(int mount, const char* directory) {
  return ::move_mount(mount, "", AT_FDCWD, directory, MOVE_MOUNT_F_EMPTY_PATH) == 0;
}

// Returns the descriptor of a bind mount of the inner root that is attached nowhere, or -1.
int bind_inner_root(int outer_root) {
  const auto bind = [outer_root] {
    return ::open_tree(outer_root, inner_root_name, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
  };
  int bound = bind();
  if (bound >= 0) return bound;
  // Before Linux 6.15 the source of a bind mount must be in the caller's namespace. This one ends
  // with its thread, and the mount is not propagated out of it.
  auto thread = os::try_thread([&] {
    if (::unshare(CLONE_NEWNS) == 0 &&
        ::mount(nullptr, "/", nullptr, MS_REC | MS_SLAVE, nullptr) == 0 &&
        attach_at(outer_root, "/")) {
      bound = bind();
    }
  });
  if (thread) thread->join();
  return bound;
}

// Returns no bytes once the eventfd `done` is signalled, or the connection has ended.
Bytes next_request(int device, int done) {
  for (Bytes buffer(fs::io_size_max + FUSE_MIN_READ_BUFFER);;) {
    pollfd events[] = {{done, POLLIN, 0}, {device, POLLIN, 0}};
    if (::poll(events, 2, -1) <= 0) continue;
    if (events[0].revents != 0 || (events[1].revents & POLLERR) != 0) return {};
    const ssize_t length = ::read(device, buffer.data(), buffer.size());
    if (length > 0) return to_bytes(ByteView(buffer).first(length));
  }
}

}  // namespace

std::optional<Bytes> attach_inner_root(int device, os::FileDescriptor& outer_root,
                                       const std::string& directory) {
  const os::FileDescriptor done(::eventfd(0, EFD_CLOEXEC));
  if (!done) return {};
  bool is_attached = false;
  auto thread = os::try_thread([&, outer = outer_root.get()] {
    // The thread takes a copy of all descriptors but the device. If the process is killed, the
    // connection then ends, and with it the thread's wait for a reply.
    if (::close_range(device, device, CLOSE_RANGE_UNSHARE) == 0) {
      const int inner = bind_inner_root(outer);
      is_attached = attach_at(inner, directory.c_str());
      // ThreadSanitizer would mistake a close() for one of the same number in the other table.
      for (const int fd : {inner, outer}) ::close_range(fd, fd, 0);
    }
    ::eventfd_write(done.get(), 1);
  });
  if (!thread) return {};
  Bytes request;
  while (!(request = next_request(device, done.get())).empty()) {
    const auto header = Arguments(request).get<fuse_in_header>();
    if (is_from_this_process(header)) {
      // The thread has its copy. Closed later, this could be the last reference to the file system,
      // and wait for the reply to DESTROY.
      outer_root.reset();
    } else if (header.nodeid == inner_root_node) {
      break;  // It is attached, so the thread needs no further reply.
    }
    answer_for_outer_root(device, header);
  }
  thread->join();
  return is_attached ? std::optional(std::move(request)) : std::nullopt;
}

os::FileDescriptor open_inner_root(const os::FileDescriptor& outer_root) {
  return os::FileDescriptor(::openat(outer_root.get(), inner_root_name, O_PATH | O_CLOEXEC));
}

// The attributes get no timeout, so that the kernel asks for each caller.
void answer_for_outer_root(int device, const fuse_in_header& request) {
  const bool is_allowed = request.nodeid == FUSE_ROOT_ID && is_from_this_process(request);
  if (is_allowed && request.opcode == FUSE_GETATTR) {
    fuse_attr_out out{
        .attr = {.mode = S_IFDIR | S_IXUSR, .nlink = 1, .uid = ::geteuid(), .gid = ::getegid()}};
    write_message(device, {.unique = request.unique}, {&out, sizeof out});
  } else if (is_allowed && request.opcode == FUSE_LOOKUP) {
    // If the kernel has the inner root already, this makes it ignore the attributes of the reply.
    fuse_notify_inval_inode_out stale{.ino = inner_root_node, .off = -1};
    write_message(device, {.error = FUSE_NOTIFY_INVAL_INODE}, {&stale, sizeof stale});
    fuse_entry_out out{.nodeid = inner_root_node,
                       .entry_valid = INT32_MAX,
                       .attr = {.ino = FUSE_ROOT_ID, .mode = S_IFDIR, .nlink = 1}};
    write_message(device, {.unique = request.unique}, {&out, sizeof out});
  } else {
    write_message(device, {.error = -ESTALE, .unique = request.unique});
  }
}

}  // namespace plumeria::fuse
