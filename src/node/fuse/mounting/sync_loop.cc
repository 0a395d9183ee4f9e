#include "node/fuse/mounting/sync_loop.h"

#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstring>
#include <span>
#include <tuple>

#include "node/fuse/mounting/mount_device.h"
#include "node/fuse/protocol/request.h"
#include "runtime/os/loop/try_thread.h"
#include "runtime/os/net/packet_socket.h"
#include "runtime/os/process/descriptor_table.h"

namespace plumeria::fuse {
namespace {

// It fails only if the request or the connection is gone, or if the request wants no reply.
void send_to_loop(int connection, fuse_out_header header, ByteView body = {}) {
  header.len = sizeof header + body.size();
  const std::array<iovec, 2> parts{
      {{&header, sizeof header}, {const_cast<std::byte*>(body.data()), body.size()}}};
  std::ignore = ::writev(connection, parts.data(), parts.size());
}

template <class Body>
void answer_loop(int connection, std::uint64_t request, const Body& body) {
  send_to_loop(connection, {.unique = request}, std::as_bytes(std::span(&body, 1)));
}

// The root of the second file system is the backing file. The fstat(2) tells the kernel its size.
int back_with_root(int loop, int root) {
  const std::string path = absl::StrCat("/proc/thread-self/fd/", root);
  const os::FileDescriptor file(::open(path.c_str(), O_RDWR | O_CLOEXEC));
  struct stat status{};
  return file && ::fstat(file.get(), &status) == 0 ? set_backing_file(loop, file.get()) : errno;
}

}  // namespace

SyncLoop SyncLoop::create() {
  Result<os::FileDescriptor> connection = open_fuse_device();
  if (!connection) return {};
  SyncLoop unattached;
  unattached.connection_ = *std::move(connection);
  const os::FileDescriptor root = mount_nowhere(
      "plumeria-sync", "fuse", 0,
      absl::StrCat("fd=", unattached.connection(), ",rootmode=100600,user_id=", ::getuid(),
                   ",group_id=", ::getgid(), ",allow_other"));
  if (!root) return {};
  const auto accept = [&](std::uint64_t request) { unattached.answer_write(request, 0); };
  os::FileDescriptor device = attach_loop_device([&](int loop) {
    return unattached.serve_during(
        {loop, root.get()}, [&] { return back_with_root(loop, root.get()); }, accept);
  });
  if (!device) return {};
  SyncLoop made;
  made.add(std::move(device));
  made.add(std::move(unattached.connection_));
  if (!made) return {};

  bool has_arrived = false;
  const int error = made.serve_during(
      {made.block_device()},
      [&] { return made.write_page(0) == 0 && ::fsync(made.block_device()) == 0 ? 0 : errno; },
      [&](std::uint64_t request) {
        has_arrived = true;
        made.answer_write(request, 0);
      });
  return error == 0 && has_arrived ? std::move(made) : SyncLoop();
}

// The write may have to wait for a READ by udev. A WRITE that follows at once is left to SyncPage.
Status SyncLoop::arm() const {
  std::uint64_t early = 0;
  int error = serve_during(
      {block_device()}, [this] { return write_page(0); },
      [&early](std::uint64_t request) { early = request; });
  if (error == 0 && early != 0) error = set_mark(early);
  return error == 0 ? Status() : fail(system_error("cannot write to the loop device", error));
}

// The thread lacks the connection. If the process is killed, that then ends, and with it the wait.
int SyncLoop::serve_during(const std::vector<int>& descriptors, const std::function<int()>& call,
                           const std::function<void(std::uint64_t)>& on_write) const {
  const os::FileDescriptor done(::eventfd(0, EFD_CLOEXEC));
  if (!done) return errno;
  std::vector<int> kept = descriptors;
  kept.push_back(done.get());
  int error = 0;
  auto thread = os::try_thread([&] {
    os::keep_only_descriptors(kept);
    error = call();
    ::eventfd_write(done.get(), 1);
  });
  if (!thread) return EAGAIN;
  for (;;) {
    std::array<pollfd, 2> events{{{done.get(), POLLIN, 0}, {connection(), POLLIN, 0}}};
    if (::poll(events.data(), events.size(), -1) <= 0) continue;
    if (events[0].revents != 0) break;
    const Result<std::uint64_t> request = read_request();
    if (!request) break;
    if (*request != 0) on_write(*request);
  }
  thread->join();
  return error;
}

Status SyncLoop::send(os::PacketSocket& socket, char kind) const {
  if (!connection_) return {};
  TRY_STATUS(socket.send(kind, {}, block_device()));
  return socket.send(kind, {}, connection());
}

// Linux releases the files of a killed process from the highest number down.
void SyncLoop::add(os::FileDescriptor received) {
  if (!block_device_) {
    block_device_ = std::move(received);
  } else if (!connection_) {
    connection_ = os::FileDescriptor(::fcntl(received.get(), F_DUPFD_CLOEXEC, block_device()));
  }
}

Result<std::uint64_t> SyncLoop::read_request() const {
  Bytes buffer(page_size + FUSE_MIN_READ_BUFFER);
  if (::read(connection(), buffer.data(), buffer.size()) < 0) {
    if (errno == EAGAIN || errno == EINTR || errno == ENOENT) return 0;
    return fail(system_error("the connection of the loop device has ended", errno));
  }
  Arguments arguments(buffer);
  const auto header = arguments.get<fuse_in_header>();
  switch (header.opcode) {
    case FUSE_WRITE:
      return header.unique;
    case FUSE_INIT:
      answer_loop(connection(), header.unique,
                  fuse_init_out{.major = FUSE_KERNEL_VERSION,
                                .minor = minor_least,
                                .max_write = static_cast<std::uint32_t>(page_size)});
      break;
    case FUSE_GETATTR:
      answer_loop(connection(), header.unique,
                  fuse_attr_out{.attr_valid = INT32_MAX,
                                .attr = {.size = page_size, .mode = S_IFREG | 0600, .nlink = 1}});
      break;
    case FUSE_OPEN:
      answer_loop(connection(), header.unique, fuse_open_out{.open_flags = FOPEN_DIRECT_IO});
      break;
    case FUSE_READ:
      send_to_loop(connection(), {.unique = header.unique},
                   Bytes(arguments.get<fuse_read_in>().size));
      break;
    default:
      send_to_loop(connection(), {.error = -ENOSYS, .unique = header.unique});
  }
  return 0;
}

// The device's block size is that of the page, so the kernel writes nothing smaller.
void SyncLoop::answer_write(std::uint64_t request, int error) const {
  if (error != 0) return send_to_loop(connection(), {.error = -error, .unique = request});
  answer_loop(connection(), request, fuse_write_out{.size = static_cast<std::uint32_t>(page_size)});
}

void SyncLoop::resend() const { send_to_loop(connection(), {.error = notify_resend}); }

// A sync that finds the page both dirty and under write-back locks it, and waits. So a second write
// during one write-back could wait for the answer that it precedes.
int SyncLoop::set_mark(std::uint64_t request) const {
  request &= ~resend_bit;
  return mark() == request ? 0 : write_page(request);
}

// The page is always dirty or under write-back, and therefore cached.
std::uint64_t SyncLoop::mark() const {
  std::uint64_t contents = 0;
  const iovec part{&contents, sizeof contents};
  return ::preadv2(block_device(), &part, 1, 0, RWF_NOWAIT) > 0 ? contents : 0;
}

int SyncLoop::write_page(std::uint64_t contents) const {
  Bytes page(page_size);
  std::memcpy(page.data(), &contents, sizeof contents);
  return ::pwrite(block_device(), page.data(), page.size(), 0) < 0 ? errno : 0;
}

}  // namespace plumeria::fuse
