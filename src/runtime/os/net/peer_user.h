// Finds the user at the other end of a connection within this machine.
//
// Threads     Any. The call does not wait.
#pragma once

#include <cstdint>
#include <optional>

#include "runtime/base/result.h"

namespace plumeria::os {

// For TCP (sock_diag(7)): returns the uid that created the peer's socket. Errc::no_entry: that
// socket is not in this network namespace. Errc::unavailable: it has been closed.
// Errc::not_supported: the kernel cannot report it.
Result<std::uint32_t> user_of_peer(int socket);

struct LocalPeer {
  std::uint32_t user = 0;
  int process = 0;
};
// For a Unix socket: returns the peer's uid and pid as of its connect() or listen() (SO_PEERCRED).
Result<LocalPeer> local_peer_of(int socket);

// Names one user, besides root and this process's own, whose servers on this machine are trusted.
constexpr const char* server_user_variable = "PLUMERIA_SERVER_USER";
// That user; nothing if the variable is not set, or names no user. Unlike the calls above, it waits
// for a directory service if the variable has a name instead of a number.
std::optional<std::uint32_t> named_server_user();

}  // namespace plumeria::os
