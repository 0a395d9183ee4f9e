// The workload "mixed": a random subset of the features at once, because faults lie where two meet.
//
// A run has two rounds. In each, applications work on all mounts (clients.h) while the features act
// (feature.h). Then the faults end, all that was read is judged (ledger.h), and every process is
// stopped or killed. fsck must find nothing, and the next mounts must find the same tree, or that
// of the snapshot to which the store was rolled back.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "sim/cluster/runs/run.h"

namespace plumeria::sim::mixed {

std::vector<std::string> draw_features(std::uint64_t seed);
// Takes names with commas between them, or "none". Returns nothing if one is unknown.
std::optional<std::vector<std::string>> parse_features(const std::string& text);

// Faults are features here, so the options' trouble does not count.
RunReport run(const RunOptions& options);

}  // namespace plumeria::sim::mixed
