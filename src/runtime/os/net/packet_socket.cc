#include "runtime/os/net/packet_socket.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstring>

#include "runtime/base/coro/alarm.h"

namespace plumeria::os {
namespace {

using Descriptors = std::array<int, 2>;  // the body, and what is attached

// The arguments of sendmsg(2) and recvmsg(2).
struct PacketHeader {
  char kind = 0;
  iovec data{&kind, 1};
  alignas(cmsghdr) std::array<char, CMSG_SPACE(sizeof(Descriptors))> control{};
  msghdr message{.msg_iov = &data,
                 .msg_iovlen = 1,
                 .msg_control = control.data(),
                 .msg_controllen = control.size()};
};

// `attach` is bind(2) or connect(2).
template <class Attach>
Result<FileDescriptor> open_packet_socket(const std::string& path, Attach attach) {
  sockaddr_un where{.sun_family = AF_UNIX};
  if (path.size() >= sizeof where.sun_path) return fail(Errc::name_too_long, path);
  path.copy(where.sun_path, path.size());
  FileDescriptor socket(::socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  if (!socket || attach(socket.get(), reinterpret_cast<sockaddr*>(&where), sizeof where) != 0) {
    return fail(host_error(errno, "use the socket", path));
  }
  return socket;
}

std::uint64_t inode_of_socket_file(const std::string& path) {
  struct stat status{};
  return ::lstat(path.c_str(), &status) == 0 ? status.st_ino : 0;
}

std::unexpected<Error> peer_is_gone() {
  return fail(Errc::unavailable, "the other process has gone");
}

}  // namespace

Result<PacketSocket> PacketSocket::connect(const std::string& path) {
  TRY(FileDescriptor socket, open_packet_socket(path, ::connect));
  return PacketSocket(std::move(socket));
}

Status PacketSocket::send(char kind, ByteView body, int attached) {
  const FileDescriptor memory(::memfd_create("plumeria-packet", MFD_CLOEXEC));
  if (!memory) return fail(host_error(errno, "make", "a message"));
  TRY_STATUS(write_at(memory.get(), "a message", 0, body));
  const Descriptors descriptors{memory.get(), attached};
  const std::size_t size = (attached < 0 ? 1 : 2) * sizeof(int);
  PacketHeader header{.kind = kind};
  cmsghdr* const rights = CMSG_FIRSTHDR(&header.message);
  rights->cmsg_len = CMSG_LEN(size);
  rights->cmsg_level = SOL_SOCKET;
  rights->cmsg_type = SCM_RIGHTS;
  std::memcpy(CMSG_DATA(rights), descriptors.data(), size);
  if (::sendmsg(fd(), &header.message, MSG_NOSIGNAL) == 1) return {};
  return errno == EPIPE ? peer_is_gone() : fail(host_error(errno, "send", "a message"));
}

bool PacketSocket::wait(Duration timeout) const {
  pollfd readable{fd(), POLLIN, 0};
  return ::poll(&readable, 1, static_cast<int>(timeout / 1ms)) == 1;
}

Result<Packet> PacketSocket::receive(Duration timeout, bool peeks) {
  if (!wait(timeout)) return fail(Errc::unavailable, "the other process does not answer");
  PacketHeader header;
  ssize_t length = 0;
  do {  // A peer that leaves packets unread resets the connection, but its own still arrive.
    length = ::recvmsg(fd(), &header.message, MSG_CMSG_CLOEXEC | (peeks ? MSG_PEEK : 0));
  } while (length < 0 && errno == ECONNRESET);
  if (length <= 0) return peer_is_gone();
  Descriptors descriptors{-1, -1};
  if (const cmsghdr* const rights = CMSG_FIRSTHDR(&header.message)) {
    std::memcpy(descriptors.data(), CMSG_DATA(rights), rights->cmsg_len - CMSG_LEN(0));
  }
  const FileDescriptor memory(descriptors[0]);
  Packet packet{.kind = header.kind, .attached = FileDescriptor(descriptors[1])};
  // Only a file in memory has seals. One without holes is no larger than the sender could afford.
  struct stat status{};
  if (::fcntl(memory.get(), F_GET_SEALS) < 0 || ::fstat(memory.get(), &status) != 0 ||
      status.st_size > status.st_blocks * S_BLKSIZE) {
    return fail(Errc::corrupt, "a message");
  }
  packet.body.resize(static_cast<std::size_t>(status.st_size));
  TRY_STATUS(read_at(memory.get(), "a message", 0, packet.body));
  return packet;
}

void PacketSocket::shut_down() { ::shutdown(fd(), SHUT_RDWR); }

Task<Result<Packet>> PacketSocket::receive(RealExecutor& executor, Duration timeout, bool peeks) {
  Event woken(executor);
  const auto wake = [&woken] { woken.notify_all(); };
  const TimePoint deadline = executor.now() + timeout;
  Alarm alarm(executor, wake);
  alarm.set(deadline);
  CO_TRY_STATUS(executor.watch(fd(), EPOLLIN, wake));
  while (!is_readable() && executor.now() < deadline) co_await woken.next();
  executor.unwatch(fd());
  co_return receive(Duration(), peeks);
}

Status PacketListener::listen(std::function<void(PacketSocket)> on_connection) {
  ::unlink(path_.c_str());
  TRY(socket_, open_packet_socket(path_, ::bind));
  inode_ = inode_of_socket_file(path_);
  if (::chmod(path_.c_str(), 0600) != 0 || ::listen(socket_.get(), SOMAXCONN) != 0) {
    return fail(host_error(errno, "listen", path_));
  }
  return executor_.watch(socket_.get(), EPOLLIN, [this, handler = std::move(on_connection)] {
    FileDescriptor peer(::accept4(socket_.get(), nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK));
    if (peer) handler(PacketSocket(std::move(peer)));
  });
}

PacketListener::~PacketListener() {
  if (!socket_) return;
  executor_.unwatch(socket_.get());
  if (inode_of_socket_file(path_) == inode_) ::unlink(path_.c_str());
}

}  // namespace plumeria::os
