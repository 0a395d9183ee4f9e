// Flags of lock_service_test. Besides these: --marks tells how often rare paths were taken, and
// --rewrite is that of sim/transcripts/transcript.h.
#pragma once

#include <cstdint>

namespace plumeria::lock_test {

extern std::uint64_t first_seed;  // --seed N: of the random runs
extern std::uint64_t seeds;       // --seeds N: how many of them

}  // namespace plumeria::lock_test
