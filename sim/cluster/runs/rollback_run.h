// The fault "rollback": while clients work, the store is copied; later the server dies, and the
// copy is served at its address (docs/design/disk.md, "A store that has gone back in time").
//
// The seed decides how the copy is made (of a stopped server, file by file of a running one, or as
// a snapshot of the host's disk), how often it is served elsewhere first, and in which order the
// mounts and lock servers come back. Every mount has seen a durable file that the copy lacks.
//
// Verdict  Each mount notices, sends no change to the copy, invalidates the file in its kernel,
//          fails calls, and can be unmounted. The other lock servers rejoin. New mounts see what
//          was durable when the copy was made, and can write. The caller then checks the store.
#pragma once

#include <string>

#include "sim/cluster/cluster.h"
#include "sim/workloads/workload.h"

namespace plumeria::sim {

// Empty: all is well, and everything is up. Requires: a served cluster that is up, and a workload
// that is prepared.
std::string run_rollback(Cluster& cluster, Workload& workload, RandomStream random);

}  // namespace plumeria::sim
