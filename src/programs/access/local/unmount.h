// Unmounts a mount of this machine, and finds out from its daemon whether all is written.
//
// Threads  Blocks.
// Errors   Errc::busy if it stays mounted because it is in use. Errc::io otherwise, with a message
//          that says whether it is unmounted. Unacknowledged losses are an error, and stay so.
#pragma once

#include <string>

#include "programs/access/identity.h"
#include "runtime/base/time.h"

namespace plumeria::access {

struct UnmountOptions {
  bool lazy = false;       // Detach it even if files are open, and wait for nothing.
  Duration timeout = 60s;  // for the daemon to write everything back
};

// `tell` gets what the user should know although the unmount succeeds.
Status unmount_and_wait(const std::string& directory, const UnmountOptions& options,
                        const Tell& tell);

}  // namespace plumeria::access
