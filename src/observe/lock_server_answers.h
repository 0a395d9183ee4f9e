// A lock server's answers to the questions of `top`, `who` and `evict` on the admin channel.
//
//   {"ask": "parties", "lock": "inode:17"}     lock::Parties; members answer it too
//   {"ask": "cluster", "leases": [...], "refresh": true, "inode": 17}
//                       stats::ClusterView, with the figures of these leases or else of all. With
//                       "refresh" those mounts are first asked to report, for up to a second.
//   {"ask": "evict", "lease": 3, "now": false}  {} when the eviction has begun
//
// An answer that cannot be given is {"error": "..."}. Each answer repeats the question's "id".
//
// Threads    The executor's.
#pragma once

#include <functional>

#include "admin/server.h"
#include "base/world.h"
#include "lockd/members/member.h"
#include "lockd/server.h"
#include "serve/server.h"
#include "stats/cluster_view.h"

namespace plumeria::cli {

// What a process is at this moment. On a pool that changes, so the pointers are valid only until
// the next wait. At most one is set.
struct LockServerRole {
  lockd::LockServer* coordinator = nullptr;
  const lockd::Member* member = nullptr;
  std::function<serve::ServerStatus()> status;  // of the coordinator
};

// Registers the three questions. `role` must stay callable for as long as `admin` answers.
void answer_about_cluster(AdminServer& admin, World world, std::function<LockServerRole()> role);

// The view within the coordinator's own process, without `replay_error`. It parses the last report
// of every mount.
stats::ClusterView cluster_view_of(const lockd::LockServer& coordinator);

// Adds stats::outage_warnings() to the coordinator's status report, if there are any.
void report_warnings(const lockd::LockServer& coordinator, nlohmann::json& status);

}  // namespace plumeria::cli
