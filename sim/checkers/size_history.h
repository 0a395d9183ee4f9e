// Checks the history of the size of a file that several mounts extend under byte ranges.
//
// Between losses the size is linearizable, as in sim/checkers/history.h. But a writer does not see
// what another has yet to commit, so a loss may take any subset of the changes. It must spare any
// length that was synced, and what a mount that loses nothing from then on has made or seen.
#pragma once

#include <vector>

#include "sim/checkers/history.h"

namespace plumeria::sim {

// The actions are write (a truncation), extend, read, sync, crash and death. Requires: the history
// begins with a write.
CheckResult check_size(std::vector<Operation> operations);

}  // namespace plumeria::sim
