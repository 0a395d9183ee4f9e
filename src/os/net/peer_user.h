// Whose process is at the other end of a TCP connection within this machine (sock_diag(7)).
//
// Threads  Any; the kernel answers at once.
#pragma once

#include <cstdint>

#include "base/result.h"

namespace plumeria::os {

// The user who made the other socket. Errc::no_entry: no process of this network namespace has it,
// or not any more. Errc::not_supported: this kernel does not tell.
Result<std::uint32_t> user_of_peer(int socket);

}  // namespace plumeria::os
