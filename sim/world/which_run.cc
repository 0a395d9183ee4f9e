#include "sim/world/which_run.h"

#include <absl/strings/str_cat.h>

#include "sim/world/world.h"

extern const char* const plumeria_commit;  // See cmake/commit.cmake.

namespace plumeria::sim {
namespace {

std::uint64_t last_seed = 0;

}  // namespace

std::string commit() { return plumeria_commit; }
void note_seed(std::uint64_t seed) { last_seed = seed; }
std::string which_run() {
  if (!replay_hint().empty()) return replay_hint();
  return absl::StrCat("seed ", last_seed, " (commit ", commit(), ")");
}

}  // namespace plumeria::sim
