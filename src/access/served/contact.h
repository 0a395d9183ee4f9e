// The first contact with a server. A command waits for a server that may still be starting, and
// tells the user that it is waiting. It fails at once if the peer is not a Plumeria server that it
// can talk to.
#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "base/coro/task.h"
#include "base/result.h"
#include "base/world.h"
#include "cli/command.h"
#include "disk/remote_disk.h"
#include "os/net/asio_transport.h"

namespace plumeria::cli {

// An Errc::unavailable whose message has the address, the reason (see Transport::last_error) and a
// hint what to check.
Error unreachable(const std::string& address, std::string why);

// Shows one line to the user who is waiting.
using Tell = std::function<void(std::string_view)>;
inline const Tell tell_terminal = [](std::string_view text) { complain(text); };

// Waits until the handshake with `server` is complete. Fails with unreachable() after `timeout`, or
// as soon as a retry cannot help. The reference arguments must outlive the task.
Task<Status> meet(World world, const os::AsioTransport& transport, net::PeerId server,
                  Duration timeout, const Tell& tell);
// Waits for the handshake with the server of `disk`, and then until the disk can be used.
Task<Status> meet(World world, const os::AsioTransport& transport, disk::RemoteDisk& disk,
                  Duration timeout, const Tell& tell);

}  // namespace plumeria::cli
