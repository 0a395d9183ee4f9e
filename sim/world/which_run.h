// Identifies the current run (seed and commit). Failures print this, so that they can be replayed.
#pragma once

#include <cstdint>
#include <string>

namespace plumeria::sim {

// The commit that this program is built from.
std::string commit();
// "seed 7 (commit 1c0ffee)", of the simulation that was begun last; or what main() has set with
// set_replay_hint() (world.h).
std::string which_run();
void note_seed(std::uint64_t seed);  // of a simulation that begins

}  // namespace plumeria::sim
