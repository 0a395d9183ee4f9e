// Runs in which the store or a peer is wrong in a way that no checksum shows.
//
// Files of all sizes come and go on all mounts, so that inodes and blocks are reused. Then the
// damage strikes, and the work goes on. No process may abort. Besides that:
//
// lost_write       Each call is right or reports damage, no file that the block does not lead to is
//                  affected, fsck names the block, and a repair keeps all that could be read.
// forged_block     Each call ends, and a repair leaves a clean store.
// garbled_message  Nothing more, because peers with the right to write are trusted.
#pragma once

#include <string>

#include "sim/cluster/cluster.h"
#include "sim/cluster/faults/trouble.h"

namespace plumeria::sim {

constexpr bool is_damage(Trouble trouble) {
  return trouble >= Trouble::lost_write && trouble <= Trouble::garbled_message;
}

// Returns what has gone wrong, or an empty string. Requires: the cluster is up.
std::string run_damage(Cluster& cluster, Trouble trouble);

}  // namespace plumeria::sim
