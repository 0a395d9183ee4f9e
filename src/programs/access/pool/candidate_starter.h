// Starts a provisional `plumeria lockd` when a store on a pool has no coordinator.
//
// The candidate is a process of its own. So a crash of the mount spares the coordinator, and the
// replay of a log never delays a FUSE request. It ends by itself (serve/candidate.h).
//
// Ownership  Borrows the executor. Destroying the starter leaves its candidates running.
// Threads    Every call comes from the executor.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "node/serve/coordinator_finder.h"
#include "programs/access/store.h"
#include "runtime/os/loop/real_world.h"
#include "runtime/os/process/detached_process.h"
#include "virtual_disk/disk/object/object_store.h"
#include "virtual_disk/store/rados/rados_store.h"

namespace plumeria::access {

class CandidateStarter {
 public:
  CandidateStarter(os::RealExecutor& executor, std::string url, JoinOptions options,
                   stores::CephOptions ceph);

  // Starts a candidate; a failure is only logged. Does nothing in a watchdog, or while the latest
  // candidate still runs and was started for an equal `vacancy`. If that candidate has won and then
  // fallen silent, the vacancy differs, and another one is started. Otherwise a single mount would
  // wait for the silent one for ever. Still older candidates count as stuck and are killed, unless
  // the vacancy is a challenge to a living coordinator.
  // The candidate inherits its access to Ceph from the connection `store`, so it works even if
  // Ceph's configuration file or keyring has since been changed or removed.
  void start(const serve::Vacancy& vacancy, const disk::ObjectStore& store);
  // The candidates that have not ended.
  std::vector<pid_t> running() const;

 private:
  std::vector<std::string> arguments_for(const serve::Vacancy& vacancy) const;

  os::RealExecutor& executor_;
  const std::string url_;
  const JoinOptions options_;
  const stores::CephOptions ceph_;
  std::vector<std::unique_ptr<os::DetachedProcess>> candidates_;  // the latest is last
  serve::Vacancy latest_vacancy_;
};

}  // namespace plumeria::access
