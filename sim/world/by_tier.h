// How much a test that repeats itself does, by the tier that runs it (CONTRIBUTING.md, "The
// tiers").
#pragma once

#include <cstdint>
#include <cstdlib>

namespace plumeria::sim {

// A number of rounds or seeds, or the step between the cases that are tried.
struct ByTier {
  std::uint64_t brief;          // in the first tier, and under ASan, which takes ten times as long
  std::uint64_t usual;          // in ./test --full, and when run by hand
  std::uint64_t large = usual;  // with PLUMERIA_LONG=1, as in ./test --release
};

inline std::uint64_t by_tier(ByTier numbers) {
#ifdef __SANITIZE_ADDRESS__
  return numbers.brief;
#else
  if (std::getenv("PLUMERIA_LONG") != nullptr) return numbers.large;
  return std::getenv("PLUMERIA_QUICK") != nullptr ? numbers.brief : numbers.usual;
#endif
}

}  // namespace plumeria::sim
