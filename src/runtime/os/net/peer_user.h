// Finds the user at the other end of a connection within this machine.
//
// Threads     Any. The call does not wait.
#pragma once

#include <cstdint>

#include "runtime/base/result.h"

namespace plumeria::os {

// For TCP (sock_diag(7)): returns the uid that created the peer's socket. Errc::no_entry: that
// socket is not in this network namespace, or has been closed. Errc::not_supported: the kernel
// cannot report it.
Result<std::uint32_t> user_of_peer(int socket);

struct LocalPeer {
  std::uint32_t user = 0;
  int process = 0;
};
// For a Unix socket: returns the peer's uid and pid as of its connect() or listen() (SO_PEERCRED).
Result<LocalPeer> local_peer_of(int socket);

}  // namespace plumeria::os
