// The Prometheus metrics of a mount, a server or a lock server, as a pure function of a copy of its
// state. plumeria-metrics(7) lists them. They name no file of the store, unless that is asked for.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "lock_service/lockd/members/member.h"
#include "node/mount/mount.h"
#include "node/serve/server.h"
#include "programs/admin/scrub_result.h"
#include "schema/stats/activity.h"
#include "schema/stats/cluster_view.h"
#include "schema/stats/outage.h"
#include "schema/stats/quota.h"
#include "virtual_disk/disk/space.h"

namespace plumeria::observe {

struct MountSample {
  mount::MountStatus status;
  stats::Activity activity;
  // The calls that are waiting now, and all that have ever counted as slow (SlowCalls).
  std::uint64_t waiting_calls = 0, slow_calls = 0;
  std::optional<stats::Outage> outage;
  std::uint64_t daemon_deaths = 0;  // that the mount has survived
};

struct CoordinatorSample {
  serve::ServerStatus status;
  std::vector<stats::ClientView> clients;
  bool serves_disk = false;  // `plumeria serve` does; on a pool the mounts reach the disk directly
};

// A daemon has one of the first three. A candidate that waits for its role has none.
struct DaemonSample {
  std::optional<MountSample> mount;
  std::optional<CoordinatorSample> coordinator;
  std::optional<lockd::MemberStatus> member;
  std::optional<WallTime> certificate_expires;
  std::optional<Duration> last_snapshot_age;
  std::optional<disk::Space> space;
  std::optional<admin::ScrubResult> scrub;
  std::vector<stats::Quota> quotas;
  bool has_paths = false;        // Quotas get their paths as labels.
  std::uint64_t slow_steps = 0;  // See os::RealExecutor::on_slow_step().
};

// In Prometheus's text format.
std::string to_metrics_text(const DaemonSample& sample);
// Why the daemon cannot do its work now; empty if it can.
std::string trouble_of(const DaemonSample& sample);

}  // namespace plumeria::observe
