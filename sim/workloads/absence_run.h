// The workload "absences": the first mount is stopped or cut off, alone or with all other machines,
// and its programs live on. Services hold file locks for life, scripts run short commands, and a
// bystander lists their directory. Meanwhile the second mount wants nothing, works on files of its
// own, changes a directory that the first has listed, or takes the same locks.
//
// Three rules judge each round:
//   1. Two holders of one lock never both change anything with success.
//   2. Whoever ends with a short result has had an error.
//   3. Who had nothing unsynced, and whose locks nobody took, has had no error.
// Besides, the lease must last if nobody needs it, and must end if somebody does.
#pragma once

#include <cstdint>
#include <string>

#include "sim/cluster/cluster.h"

namespace plumeria::sim {

// Empty: all is well, and everything is up. Requires: a cluster that is up, with two mounts or more
// and KernelOptions::has_processes.
std::string run_absences(Cluster& cluster, RandomStream random, std::uint64_t* calls_done);

}  // namespace plumeria::sim
