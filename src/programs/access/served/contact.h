// The first contact with a server. A command waits for a server that may still be starting, and
// tells the user that it is waiting. It fails at once if the peer is not a Plumeria server that it
// can talk to.
#pragma once

#include <string>

#include "programs/access/context.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "runtime/base/world.h"
#include "runtime/net/transport.h"
#include "runtime/os/net/asio_transport.h"

namespace plumeria::access {

// An Errc::unavailable whose message has the address, the reason and a hint what to check.
Error unreachable_at(const std::string& address, const os::AsioTransport::Failure& failure);

// Waits until the handshake with `server` is complete. Fails after the context's timeout, or as
// soon as a retry cannot help. The reference arguments must outlive the task.
Task<Status> meet(World world, const os::AsioTransport& transport, net::PeerId server,
                  const Context& context);

}  // namespace plumeria::access
