// One simulated run from its seed: a cluster, a workload, faults, and the verdict.
//
// Workloads   files, names   clients on all mounts at once; histories are checked
//             operations     the same with every operation on names and attributes, in one tree
//             parts          the same in one file, of which each mount mostly uses a part
//             quotas         clients on all mounts in trees that are mostly full
//             tree           one call after the other, alternating between mounts, compared with
//                            sim/checkers/reference.h call by call and as a whole tree at the end
//             deaths         brings its own faults: sim/workloads/death_run.h
//             absences       likewise: sim/workloads/absence_run.h
//             living         likewise: sim/workloads/living_run.h
//             mixed          has a run of its own: sim/mixed/mixed_run.h
//
// A run passes if:
//   - everything that the workload saw is right;
//   - no two mounts ever held a lock in conflicting modes, and no operation broke the lock order;
//   - no kernel cached what another mount changed;
//   - no change under a fenced lease reached the disk;
//   - after a power cut at any of many moments, fsck would have found nothing after the replay;
//   - once the faults are healed, all clients finish in bounded time;
//   - every mount stops cleanly, and fsck finds nothing.
//
// If a history has too many possible orders for its checker, the run is repeated with fewer calls
// until it can be judged. It fails if that does not help.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "sim/cluster/faults/nemesis.h"

namespace plumeria::sim {

struct RunOptions {
  std::uint64_t seed = 1;
  StoreKind store = StoreKind::disk;
  std::string workload = "files";
  Trouble trouble = Trouble::none;
  std::size_t mounts = 0;  // 0: by the seed
  bool embedded = false;
  bool has_quota = false;                // The root of the store has one, without limits.
  bool lacks_journal = false;            // in the workload "living", which must fail then
  std::size_t lock_servers = 0;          // as in ClusterOptions
  Duration faults_for = 20s;             // of virtual time
  int slowness = 1;                      // The factor by which the clients' pauses are lengthened.
  std::optional<double> trim_log_above;  // wal::Log; nothing: by the seed
  std::optional<std::uint64_t> calls;    // of the workload "tree"
  std::vector<std::string> features;     // of the workload "mixed"
  std::function<void(std::string_view)> trace;
};

struct RunReport {
  std::string failure;  // empty: all is well
  std::uint64_t trace_hash = 0;
  std::uint64_t events = 0, calls = 0;
  Duration virtual_time{};
  std::map<std::string, std::uint64_t> marks;  // besides those of base/testing/rare.h
};

const std::vector<std::string>& workload_names();
// The sizes and speeds of the cluster, as the seed draws them.
ClusterOptions cluster_options(const RunOptions& options);
// For the cluster's kind of store. Null for a trouble that has a run of its own.
std::unique_ptr<Nemesis> make_nemesis(Cluster& cluster, Workload* workload, Trouble trouble);

// Requires: a workload of that name, and a trouble that applies to the store; for
// Trouble::rollback, neither "tree" nor an embedded mount.
RunReport run(const RunOptions& options);

}  // namespace plumeria::sim
