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

// Whether this process is the coordinator or a member at this moment. (This is not the role of a
// certificate.) At most one of `coordinator` and `member` is set, and neither for a candidate that
// is no lock server now. On a pool the role changes, so the pointers are valid only until the
// caller's next co_await.
struct LockServerRole {
  lockd::LockServer* coordinator = nullptr;
  const lockd::Member* member = nullptr;
  // These two must be set if `coordinator` is, and are not used otherwise.
  std::function<serve::ServerStatus()> status;
  QuotaWatch* quotas = nullptr;
};

// Registers the handlers of AskCluster, AskParties, AskLocks, AskEvict and AskUpgrade. They call
// `role` anew for each question, so it must stay callable for as long as `server` answers. A
// question that the present role cannot answer gets Errc::unavailable, except that AskLocks gets an
// empty page.
void answer_about_cluster(admin::Server& server, World world, std::function<LockServerRole()> role);

// Fills in `member` of the report, or `server` and `warnings` for a coordinator.
void report_role(const LockServerRole& role, admin::StatusReport& report);
// Returns the values for the metrics. For a coordinator it parses the last figures of every mount.
DaemonSample sample_of(const LockServerRole& role);

}  // namespace plumeria::observe
