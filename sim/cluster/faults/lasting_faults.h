// Faults that do not heal, and what the other machines are owed meanwhile (Trouble::lasting).
//
// A majority of the mounts' machines reach each other and the whole pool. Each other machine, also
// one with only a lock server, is cut off from them, one way or both, or misses the monitors, some
// placement groups or the pool, or both. Then the following must hold, in lease durations:
//   - After `settling_leases` every healthy mount is up. From then on it keeps its lease, and the
//     coordinator stays.
//   - No call of a healthy mount takes longer than that. Later none takes more than 1.5 for each
//     sick machine, which may only then come to need what it misses.
//   - If the cluster was calm when the links broke, no healthy mount loses its lease at all, and a
//     coordinator on a healthy machine is never replaced.
//
// Ownership  Borrows the cluster, whose store is on a pool, and the workload.
#pragma once

#include <string>
#include <vector>

#include "sim/workloads/workload.h"

namespace plumeria::sim {

class LastingFaults {
 public:
  static constexpr int settling_leases = 5, watched_leases = 4;

  // Breaks the links. Nemesis::heal() mends them.
  LastingFaults(Cluster& cluster, const Workload& workload, bool was_calm);

  // To be called often. Returns the promise that is broken, or an empty string.
  std::string check();

 private:
  using Machine = std::vector<Node*>;
  struct Healthy {
    std::size_t mount = 0;
    lock::LeaseNumber lease{};
  };

  void cut_peers(const Machine& sick, const Machine& other);
  void cut_pool(const Machine& sick);
  lock::LeaseNumber term() const;

  Cluster& cluster_;
  const Workload& workload_;
  const bool was_calm_;
  const Duration began_;
  RandomStream random_;
  std::vector<Healthy> healthy_;
  bool keeps_coordinator_ = false;
  lock::LeaseNumber term_{};
};

}  // namespace plumeria::sim
