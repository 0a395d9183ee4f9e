// A simulated cluster on modelled hardware, with the settings of real mounts and without faults.
// It runs jobs on the mounts, and collects the figures of one run.
//
// The coordinator has a machine of its own. It is the server, or a `plumeria lockd` on a pool.
// Without Experiment::has_lockd the mounts of a pool start their coordinators themselves, and then
// measure(), measure_job() and restart_coordinator() may not be called.
//
// Ownership  Owns the cluster and the hardware. A job may borrow from the caller of run(), because
//            it has ended when run() succeeds, and is never resumed after an error.
// Errors     The first error of a job; Errc::unavailable if something takes an hour of virtual
//            time. After an error the testbed may only be destroyed.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "lock_service/lockd/server.h"
#include "sim/cluster/cluster.h"
#include "sim/scale/application.h"
#include "sim/scale/experiment.h"

namespace plumeria::sim::scale {

class Testbed {
 public:
  using Job = std::function<Task<Status>(Application*)>;

  // `mounts` may differ from Experiment::mounts, for a workload that needs a further one.
  Testbed(const Experiment& experiment, std::size_t mounts);

  Cluster& cluster() { return cluster_; }
  Hardware& hardware() { return hardware_; }
  bool is_on_pool() const { return hardware_.model().osds > 0; }
  Duration now() const { return cluster_.simulation().now(); }

  // Starts the coordinator, and then all mounts at once. Notes the figure `mount`.
  Status start();
  // Unmounts one mount after the other. Requires: all are up.
  Status unmount_all();
  // Starts all mounts at once, and returns when they are up. Requires: unmount_all() has succeeded.
  Status mount_all();
  // Unmounts one mount after the other, and mounts all again.
  Status remount();

  // Runs `job` on all mounts at once, or on one, and returns when the last has ended.
  Status run(const Job& job);
  Status run_on(std::size_t mount, const Job& job);
  // Calls statfs(2) on all mounts at once. Returns the answers by mount.
  Result<std::vector<fs::FileSystemStatistics>> statfs();
  // Like run(), for what comes before the measured part. Notes the figure `prepare`.
  Status prepare(const Job& job);
  // Runs `part`, and notes the messages and disk requests that go with it. Returns its duration.
  Result<Duration> measure(const std::function<Status()>& part);
  Result<Duration> measure_job(const Job& job);
  // Runs `part`, and notes its duration as PHASE.time. Also notes what the whole cluster has done
  // meanwhile, divided by the number of mounts, as PHASE.NAME. NAME is one of these:
  //
  //   lock_messages, lock_items   that lock servers have received
  //   disk_requests, disk_blocks  at the server's disk or the OSDs; blocks of 4 KiB
  //   candidates                  that mounts have started; only on a pool
  //   lock_requests, log_records  of the mounts; only if they are up at the end
  //
  // Requires: `part` does not both end a mount and start it again, which would reset its counters.
  Status count(const std::string& phase, const std::function<Status()>& part);

  // Nothing while there is no coordinator.
  std::optional<lockd::LockServerStatus> coordinator_status();
  // Runs the simulation until a look at the coordinator, once a millisecond, satisfies `is_done`.
  Status watch_coordinator(const std::function<bool(const lockd::LockServerStatus&)>& is_done);
  // Kills the coordinator, and starts it again. Returns the bytes of memory that it had beyond
  // those of a process that has just begun.
  std::uint64_t restart_coordinator();
  // Kills the coordinator and leaves it down, so that the mounts must start candidates. Requires:
  // the store is on a pool, and has a coordinator.
  void kill_coordinator();

  void note(std::string metric, double value, std::string unit);
  // Fails if a living mount has lost its lease, or a checker of the simulation has objected.
  Result<std::vector<Figure>> finish();

 private:
  Node& coordinator();
  std::map<std::string, double> totals();
  void start_job(std::size_t mount, const Job& job);
  Task<void> count_job(Task<Status> job);
  Status wait_for_jobs();

  Hardware hardware_;
  std::deque<Application> applications_;  // by mount
  std::size_t running_jobs_ = 0;
  Status first_error_;
  std::vector<Figure> figures_;
  Cluster cluster_;  // Last, because its tasks use the other members.
};

}  // namespace plumeria::sim::scale
