// Finds the user at the other end of a TCP connection within this machine (sock_diag(7)).
//
// Threads     Any. The call does not wait.
#pragma once

#include <cstdint>

#include "base/result.h"

namespace plumeria::os {

// Returns the uid that created the peer's socket. Errc::no_entry: no process in this network
// namespace has that socket, or has it any more. Errc::not_supported: the kernel cannot report it.
Result<std::uint32_t> user_of_peer(int socket);

}  // namespace plumeria::os
