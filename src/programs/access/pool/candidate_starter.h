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

  // Does nothing while an earlier candidate is still at work on the same vacancy. One that has won
  // and then fallen silent does not count, or a single mount would wait for it for ever.
  // The candidate reaches Ceph as `store` does, whatever has become of the files.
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
