// The workload "living": a program makes random calls of every kind on the first mount, in some
// rounds under a quota or on a nearly full disk. Then the daemon crashes, is stopped or is cut off,
// while its machine lives. That may happen again during the redo of its journal. Meanwhile another
// mount reads the program's files, works on its own, changes the program's, or takes its file lock.
//
// Three rules judge each round (sim/checkers/surviving_calls.h):
//   1. If nobody has changed the program's files or taken its lock, nothing is missing, no call is
//      made twice, and nobody has had an error. The exceptions are open files that may have a gap,
//      and those without a name.
//   2. Otherwise the other mount's work stands, the store shows a prefix of the program's calls,
//      and the files of the rest are whole in lost+found.
//   3. Whoever has lost something has had an error.
#pragma once

#include <cstdint>
#include <string>

#include "sim/cluster/cluster.h"

namespace plumeria::sim {

// Empty: all is well, and everything is up. Requires: a cluster that is up, with
// KernelOptions::has_processes.
std::string run_living(Cluster& cluster, RandomStream random, std::uint64_t* calls_done);

}  // namespace plumeria::sim
