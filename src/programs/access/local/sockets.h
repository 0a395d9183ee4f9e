// The *admin sockets*: the Unix sockets at which the daemons of this machine answer questions
// (admin/questions.h). They lie in os::socket_directory(), and their names are derived from the
// store or the mount. An *address* is "unix:" followed by the path of a socket.
//
// Threads  Any. No call waits for a daemon.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "runtime/os/net/asio_transport.h"
#include "runtime/os/net/local_sockets.h"

namespace plumeria::access {

inline bool is_socket_address(const std::string& address) { return address.starts_with("unix:"); }
inline std::string socket_path_of(const std::string& address) {
  return address.substr(address.find(':') + 1);
}

// The admin socket of the daemon that holds the store at `path`.
std::string admin_address(std::string_view path);
// The admin socket of a mount. It is named after fuse::MountEntry::connection, so it stays the same
// when the mount is moved or bound elsewhere.
std::string admin_address(std::uint32_t connection);
// The admin socket of the mount at `path`. If that is no Plumeria mount, nobody listens there.
std::string admin_address_of_mount(const std::string& path);
// The path of the socket at which the daemon of a mount waits for a successor.
std::string take_over_socket(std::uint32_t connection);
// Leaves the ID of a mount's daemon beside its admin socket, for as long as the result lives.
// published_daemon_id() finds it there even if the daemon hangs or was killed.
std::unique_ptr<os::SocketNote> publish_daemon_id(const std::string& address, std::uint32_t id);
std::optional<std::uint32_t> published_daemon_id(const std::string& address);
// Whether a daemon listens at this admin socket, and this user may connect to it.
bool may_ask(const std::string& address);
// Makes `transport` also listen at `address`, for questions about `path`. A failure is only logged,
// because the daemon works without the socket.
//
// The socket is taken away from a daemon that still listens there. That is either one whose mount
// is gone and whose connection number the kernel has reused, or one that has released the store and
// not exited yet.
void listen_for(os::AsioTransport& transport, const std::string& path, const std::string& address);

}  // namespace plumeria::access
