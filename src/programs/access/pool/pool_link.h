// How a process takes part in a store on a pool (access/link.h). Both fail with Errc::access if the
// Ceph user could not act as a coordinator.
#pragma once

#include <memory>
#include <string>

#include "programs/access/context.h"
#include "programs/access/link.h"
#include "programs/access/runtime.h"
#include "programs/access/store.h"

namespace plumeria::access {

// Its lock server is whoever coordinates the store. It starts a candidate whenever nobody does.
Result<std::unique_ptr<Link>> start_pool_link(Runtime& runtime, const std::string& url,
                                              const Context& context, const JoinOptions& options);

// It listens with a certificate that it has made for itself.
Result<std::unique_ptr<Seat>> take_pool_seat(Runtime& runtime, const std::string& url,
                                             const Context& context, const SeatOptions& options);

}  // namespace plumeria::access
