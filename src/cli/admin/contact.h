// The first contact with a server. Who starts may wait for one that is starting too, but says at
// once what for; and nobody waits where somebody else than a server of ours has answered.
#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "base/result.h"
#include "base/task.h"
#include "base/world.h"
#include "cli/command.h"
#include "disk/remote_disk.h"
#include "os/net/asio_transport.h"

namespace plumeria::cli {

// Errc::unavailable, for people: the address, why (see Transport::last_error), and what to look at.
Error unreachable(const std::string& address, std::string why);

// Gets a line for whoever waits.
using Tell = std::function<void(std::string_view)>;
inline const Tell tell_terminal = [](std::string_view text) { complain(text); };

// Waits until the server greets that `transport` connects to. unreachable() after `timeout`, or as
// soon as trying again is of no use. All that it is given outlives it.
Task<Status> meet(World world, const os::AsioTransport& transport, net::PeerId server,
                  Duration timeout, const Tell& tell);
// The same, until the disk can be used.
Task<Status> meet(World world, const os::AsioTransport& transport, disk::RemoteDisk& disk,
                  Duration timeout, const Tell& tell);

}  // namespace plumeria::cli
