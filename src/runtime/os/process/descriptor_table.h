// The table of file descriptors of one thread.
#pragma once

#include <vector>

namespace plumeria::os {

// Gives the calling thread a table of its own, which has only the standard streams and `kept`,
// under their present numbers. Negative numbers are ignored. If the process dies while this thread
// cannot end, all other files of the process are closed nevertheless.
//
// From then on the thread must exchange no descriptors with other threads, and must not log. It
// finds its descriptors in /proc/thread-self, and not in /proc/self. If the kernel refuses,
// the thread goes on with the shared table.
void keep_only_descriptors(std::vector<int> kept);

// Closes all descriptors but the standard streams and `kept`, for a process that was just forked.
void close_other_descriptors(std::vector<int> kept);

}  // namespace plumeria::os
