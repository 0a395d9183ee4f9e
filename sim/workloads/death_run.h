// The workload "deaths": programs that seldom fsync run on the first mount, until it dies. What is
// left of each program's directory must be what killing the program earlier would have left
// (sim/checkers/call_prefix.h). That repeats for some rounds, each on the files of the last.
//
// The programs make, overwrite, append to, cut, rename, link and remove files of all sizes. Others
// stay open, and are written or mapped under file locks. The other mounts meanwhile read all that,
// take the same file locks, and write the same files, so that changes travel and ranges are used.
//
// The seed decides how a round ends: the mount dies alone, or with another, or soon after its
// server; all machines lose their power; or a snapshot is judged instead. In some rounds the disk
// fills up without warning.
#pragma once

#include <cstdint>
#include <string>

#include "sim/cluster/cluster.h"

namespace plumeria::sim {

// Empty: all is well, and everything is up. Requires: a cluster that is up.
std::string run_deaths(Cluster& cluster, RandomStream random, std::uint64_t* calls_done);

}  // namespace plumeria::sim
