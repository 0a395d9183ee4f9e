// All processes that this one has started, and what they have started, however deep.
//
// Not a process group: at a terminal a group of its own would lose ^C and the terminal, and a
// command may leave its group. Requires adopt_orphans(), without which a process is out of sight
// when its parent has ended.
#pragma once

#include <sys/types.h>

#include <vector>

namespace plumeria::os {

// From now on processes whose parents end become children of this one, and not of init.
void adopt_orphans();
// Those that run, without what has ended and was not waited for.
std::vector<pid_t> descendants();
// Sends it to all of them; SIGSTOP and SIGKILL also to those that are started meanwhile.
void signal_descendants(int number);

}  // namespace plumeria::os
