// Reads the contents of a snapshot by mounting it with production code in a separate simulation.
#pragma once

#include <string>
#include <vector>

#include "sim/cluster/backend.h"

namespace plumeria::sim {

struct SnapshotLook {
  std::string tree;                   // describe_tree() of it, or why it cannot be had
  std::vector<std::string> problems;  // that fsck finds
};

SnapshotLook look_at_snapshot(const Backend& store, disk::SnapshotId id);

}  // namespace plumeria::sim
