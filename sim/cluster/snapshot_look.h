// Reads the contents of a snapshot by mounting it with production code in a separate simulation.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "sim/cluster/backends/backend.h"

namespace plumeria::sim {

class Kernel;

struct SnapshotLook {
  std::string tree;                   // describe_tree() of it, or why it cannot be had
  std::vector<std::string> problems;  // that fsck finds
  std::vector<std::string> leaks;     // unused space, which a crash may leave
};

// `visit`, unless it is empty, runs on the mounted snapshot too.
using SnapshotVisitor = std::function<Task<void>(Kernel&)>;
SnapshotLook look_at_snapshot(const Backend& store, disk::SnapshotId id,
                              const SnapshotVisitor& visit = {});

}  // namespace plumeria::sim
