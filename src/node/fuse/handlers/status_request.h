// The request for status_attribute (fuse/protocol/wire.h). With it `plumeria status` reaches the
// daemon for users of the mount who cannot use the daemon's socket. It needs no lock, and is
// answered at once.
#pragma once

#include <string_view>

#include "node/fuse/connection/connection.h"

namespace plumeria::fuse {

bool asks_for_status(const Request& request, Arguments arguments);
// Replies with the text `status`. If the mount is closed to other users, they get EACCES from here,
// because the kernel does not refuse them this request.
void reply_with_status(Replies& replies, const Request& request, Arguments arguments,
                       const MountPoint& point, std::string_view status);

}  // namespace plumeria::fuse
