// Finds and signals all descendants of this process.
//
// A process group would not do: on a terminal a separate group loses ^C and the terminal, and a
// command may leave its group. Call adopt_orphans() first, or a process drops out of sight when its
// parent exits.
#pragma once

#include <sys/types.h>

#include <vector>

namespace plumeria::os {

// From now on orphaned descendants become children of this process, and not of init.
void adopt_orphans();
// Returns the living descendants. It leaves out zombies, the processes in `spared`, and the
// descendants of those. It also leaves out `guard`, but not its descendants.
std::vector<pid_t> descendants(const std::vector<pid_t>& spared = {}, pid_t guard = -1);
// Sends the signal to descendants(). SIGSTOP and SIGKILL also reach those started meanwhile.
void signal_descendants(int number, const std::vector<pid_t>& spared = {}, pid_t guard = -1);

}  // namespace plumeria::os
