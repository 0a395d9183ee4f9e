// The parent of the processes of the stress: starts and ends them, and notices a call that does not
// come back.
//
// A stall is the file system's, not the machine's: time in which a process that only sleeps and
// wakes up, and goes before the file system's daemons, could not run either (a stopped virtual
// CPU, a stopped test) does not count; nor does time in which the caller had its answer and
// found no CPU; nor time in which the host's disk does not sync one page of another file
// either. Time in which a daemon is busy and does not answer does.
#pragma once

#include <cstdint>
#include <functional>
#include <string>

namespace plumeria::stress {

struct Options {
  unsigned seconds = 30;
  std::uint64_t seed = 1;
  bool end_at_first = false;  // without waiting for anybody
  bool hangs_only = false;    // a call may take 20 s instead of one
  std::string disk;  // a directory on the disk below the file system; empty: none is watched
};

// Runs `prepare`, which adds the workers, and then them. Returns the exit code of the program
// (coherence_stress.cc).
int watch(const std::function<void()>& prepare, const Options& options);

}  // namespace plumeria::stress
