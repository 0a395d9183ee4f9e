// What a lock server tells about itself and its clients: its answers to `top`, `who`, `locks`,
// `evict` and `upgrade`, its part of a status, and its metrics.
//
// Threads    The executor's.
#pragma once

#include <functional>

#include "lock_service/lockd/members/member.h"
#include "lock_service/lockd/server.h"
#include "node/serve/server.h"
#include "programs/admin/server.h"
#include "programs/admin/status.h"
#include "programs/observe/metrics/daemon_metrics.h"
#include "programs/observe/quota_watch.h"

namespace plumeria::observe {

// What a process is at this moment. On a pool that changes, so the pointers are valid only until
// the next wait. At most one of the first two is set.
struct LockServerRole {
  lockd::LockServer* coordinator = nullptr;
  const lockd::Member* member = nullptr;
  std::function<serve::ServerStatus()> status;  // of the coordinator
  QuotaWatch* quotas = nullptr;                 // likewise
};

// `role` must stay callable for as long as `server` answers.
void answer_about_cluster(admin::Server& server, World world, std::function<LockServerRole()> role);

void report_role(const LockServerRole& role, admin::StatusReport& report);
// For a coordinator it parses the last figures of every mount.
DaemonSample sample_of(const LockServerRole& role);

}  // namespace plumeria::observe
