// Finds the user at the other end of a connection within this machine, and says which servers
// are trusted without TLS.
//
// Threads     Any. The call does not wait.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "runtime/base/result.h"

namespace plumeria::os {

// For TCP (sock_diag(7)): returns the uid that created the peer's socket. Errc::no_entry: that
// socket is not in this network namespace. Errc::unavailable: it has been closed.
// Errc::not_supported: the kernel cannot report it.
Result<std::uint32_t> user_of_peer(int socket);

// Errc::not_supported if user_of_peer() would fail so for the clients of this listening socket.
Status check_users_are_told(int listener);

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

// Says which servers beyond loopback may be used without TLS: all, or the one at this address.
constexpr const char* insecure_variable = "PLUMERIA_INSECURE";
constexpr const char* all_servers = "1";
// The value of that variable; empty if it is not set.
std::string insecure_servers();

}  // namespace plumeria::os
