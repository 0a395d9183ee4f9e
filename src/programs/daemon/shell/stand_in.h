// The watchdog's side of a take-over, after its daemon has died with -o survive
// (docs/design/survival.md, "The stand-in"). It starts successors until one of them has the device.
//
// Threads  The executor of the KeptConnection, in the watchdog's process.
// Errors   They go to the dead daemon's log, which this opens again.
#pragma once

#include "node/fuse/watchdog/kept_connection.h"
#include "programs/daemon/shell/launch.h"
#include "programs/daemon/shell/take_over_messages.h"

namespace plumeria::daemon::take_over {

// `offer` is the encoded Offer that the daemon has left, and `death` need not have its age and its
// position. `launch` and `kept` must outlive the task.
//
// Returns true when a successor has the device. While the store does not answer, it waits for ever.
// Returns false if the purge fails, if the mount is unmounted, at SIGTERM, and if daemons keep
// dying or failing to start.
Task<bool> stand_in(Launch* launch, fuse::KeptConnection* kept, Bytes offer, Death death);

}  // namespace plumeria::daemon::take_over
