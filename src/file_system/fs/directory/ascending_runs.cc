#include "file_system/fs/directory/ascending_runs.h"

#include <algorithm>

#include "file_system/fs/directory/walk.h"
#include "runtime/base/number.h"

namespace plumeria::fs {
namespace {

// A run may skip a number, because directories are created between the files.
constexpr std::uint64_t run_gap_max = 1;
constexpr std::size_t misses_for_run = 4, run_growth = 4;

}  // namespace

AscendingRuns::Numbers AscendingRuns::missed(TimePoint now, InodeNumber inode) {
  const std::uint64_t number = raw(inode);
  const auto found = std::ranges::find_if(runs_, [now, number](const Run& earlier) {
    return earlier.last < number && number <= earlier.end + run_gap_max &&
           now - earlier.missed_at < Walk::pause_max;
  });
  Run run;
  if (found != runs_.end()) {
    run = *found;
    runs_.erase(found);
  } else if (runs_.size() == runs_max) {
    runs_.erase(runs_.begin());
  }
  run.last = number;
  run.missed_at = now;
  Numbers next;
  if (number >= run.end) {  // Otherwise the change has waited for the last prefetch.
    run.end = number + 1;
    if (++run.misses >= misses_for_run) {
      run.window = std::clamp(run_growth * run.window, Walk::window_min, Walk::window_max);
      run.end += run.window;
      next = {number + 1, run.end};
    }
  }
  runs_.push_back(run);
  return next;
}

}  // namespace plumeria::fs
