// Makes the Link or the Seat (access/link.h) of a store on a pool. Both functions fail with
// Errc::access if the Ceph user could not act as a coordinator.
// A provisional candidate checks that only if it challenges a coordinator. Otherwise it relies on
// the check of the process that has started it.
#pragma once

#include <memory>
#include <string>

#include "programs/access/context.h"
#include "programs/access/link.h"
#include "programs/access/runtime.h"
#include "programs/access/store.h"

namespace plumeria::access {

// For a mount, a command or a program. The link's lock server is whoever coordinates the store. The
// link starts a candidate whenever nobody does, unless the process is a watchdog.
Result<std::unique_ptr<Link>> start_pool_link(Runtime& runtime, const std::string& url,
                                              const Context& context, const JoinOptions& options);

// For a candidate. The seat listens with a certificate that it has made for itself.
Result<std::unique_ptr<Seat>> take_pool_seat(Runtime& runtime, const std::string& url,
                                             const Context& context, const SeatOptions& options);

}  // namespace plumeria::access
