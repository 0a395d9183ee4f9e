// Finds out the status of a store on a pool and who coordinates it, for the commands that only ask.
// No coordinator is started, and with PeerRole::read_only nothing is written.
//
// Threads  Blocks, and has an executor of its own.
#pragma once

#include <string>

#include "programs/access/asker.h"
#include "programs/access/context.h"
#include "programs/admin/status.h"

namespace plumeria::access {

struct PoolLook {
  admin::StatusReport status;
  Approach approach;  // where to ask the coordinator, and with which certificate
};

// A store without a coordinator is no error. Errc::unavailable: Ceph has not answered in time.
// Takes a quarter of a lease duration if the view names a coordinator that has fallen silent.
// `role` is that of the approach's certificate; see PoolTrust::load(). If Ceph does not answer
// within a few seconds and `tells` is set, the user is told what is awaited.
Result<PoolLook> look_at_pool(const std::string& url, const Context& context, PeerRole role,
                              bool tells = true);

}  // namespace plumeria::access
