#include "runtime/os/net/peer_user.h"

#include <errno.h>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <net/if.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include <cstdlib>
#include <cstring>
#include <memory>

#include "runtime/os/file/host_file.h"
#include "runtime/os/process/users.h"

namespace plumeria::os {
namespace {

union SocketEnd {
  sockaddr any;
  sockaddr_in v4;
  sockaddr_in6 v6;
};

void put_end(const SocketEnd& end, __be32* address, __be16& port) {
  if (end.any.sa_family == AF_INET) {
    std::memcpy(address, &end.v4.sin_addr, sizeof end.v4.sin_addr);
    port = end.v4.sin_port;
  } else {
    std::memcpy(address, &end.v6.sin6_addr, sizeof end.v6.sin6_addr);
    port = end.v6.sin6_port;
  }
}

Error netlink_error(int number) {
  const bool lasts =
      number == EAFNOSUPPORT || number == EPROTONOSUPPORT || number == EPERM || number == EACCES;
  return lasts ? Error{Errc::not_supported, "sock_diag"} : host_error(number, "ask", "sock_diag");
}

// Looks up the socket at `from` that is connected to `to`, if it is bound to `device` or to none.
// If `to` has no port, it looks up the socket that listens at `from`.
Result<inet_diag_msg> ask_about_socket(const SocketEnd& from, const SocketEnd& to,
                                       unsigned device) {
  const FileDescriptor kernel(::socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG));
  if (kernel.get() < 0) return fail(netlink_error(errno));
  struct {
    nlmsghdr header;
    inet_diag_req_v2 about;
  } question{{sizeof question, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST, 0, 0}, {}};
  question.about.sdiag_family = static_cast<std::uint8_t>(from.any.sa_family);
  question.about.sdiag_protocol = IPPROTO_TCP;
  inet_diag_sockid& id = question.about.id;
  put_end(from, id.idiag_src, id.idiag_sport);
  put_end(to, id.idiag_dst, id.idiag_dport);
  id.idiag_if = device;
  id.idiag_cookie[0] = id.idiag_cookie[1] = INET_DIAG_NOCOOKIE;
  struct {
    nlmsghdr header;
    inet_diag_msg found;
  } answer{};
  if (::send(kernel.get(), &question, sizeof question, 0) < 0 ||
      ::recv(kernel.get(), &answer, sizeof answer, MSG_DONTWAIT) < 0) {
    return fail(netlink_error(errno));
  }
  const bool wants_listener = id.idiag_dport == 0;
  if (answer.header.nlmsg_type != SOCK_DIAG_BY_FAMILY ||
      (answer.found.idiag_state == TCP_LISTEN && !wants_listener)) {
    return fail(Errc::no_entry, "its socket");
  }
  return answer.found;
}

// Any user may bind a socket to a device, and the kernel then finds it only by that device.
Result<inet_diag_msg> ask_about_socket(const SocketEnd& from, const SocketEnd& to) {
  Result<inet_diag_msg> found = ask_about_socket(from, to, 0);
  if (found || found.error().code != Errc::no_entry) return found;
  const std::unique_ptr<struct if_nameindex, decltype(&::if_freenameindex)> devices(
      ::if_nameindex(), ::if_freenameindex);
  if (!devices) return fail(netlink_error(errno));
  for (const auto* device = devices.get(); device->if_index != 0; ++device) {
    found = ask_about_socket(from, to, device->if_index);
    if (found || found.error().code != Errc::no_entry) break;
  }
  return found;
}

bool find_ends(int socket, SocketEnd& ours, SocketEnd& theirs) {
  socklen_t length = sizeof(SocketEnd);
  return ::getsockname(socket, &ours.any, &length) == 0 &&
         ::getpeername(socket, &theirs.any, &length) == 0;
}

}  // namespace

Result<std::uint32_t> user_of_peer(int socket) {
  SocketEnd ours{}, theirs{};
  const Error closed{Errc::unavailable, "its socket has been closed"};
  if (!find_ends(socket, ours, theirs)) return fail(closed);
  const Result<inet_diag_msg> other = ask_about_socket(theirs, ours);
  if (other) {
    // A closed socket may be reported as root's, while the data that it sent can still be read.
    if (other->idiag_inode != 0) return other->idiag_uid;
    return fail(closed);
  }
  // A kernel without the module tcp_diag finds no socket at all, not even this connected one.
  const Result<inet_diag_msg> own = ask_about_socket(ours, theirs);
  if (!find_ends(socket, ours, theirs)) return fail(closed);
  if (!own && own.error().code == Errc::no_entry) return fail(Errc::not_supported, "tcp_diag");
  return fail(other.error());
}

Status check_users_are_told(int listener) {
  SocketEnd ours{}, nobody{};
  socklen_t length = sizeof ours;
  if (::getsockname(listener, &ours.any, &length) != 0) return fail(netlink_error(errno));
  nobody.any.sa_family = ours.any.sa_family;
  const Result<inet_diag_msg> own = ask_about_socket(ours, nobody);
  if (own) return {};
  if (own.error().code == Errc::no_entry) return fail(Errc::not_supported, "tcp_diag");
  return fail(own.error());
}

Result<LocalPeer> local_peer_of(int socket) {
  ucred peer{};
  socklen_t size = sizeof peer;
  if (::getsockopt(socket, SOL_SOCKET, SO_PEERCRED, &peer, &size) != 0) {
    return fail(Errc::unavailable, "cannot tell whose the socket is");
  }
  return LocalPeer{peer.uid, peer.pid};
}

std::optional<std::uint32_t> named_server_user() {
  const char* const named = std::getenv(server_user_variable);
  return named == nullptr ? std::nullopt : find_user(named);
}

std::string insecure_servers() {
  const char* const named = std::getenv(insecure_variable);
  return named == nullptr ? "" : named;
}

}  // namespace plumeria::os
