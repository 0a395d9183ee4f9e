// Drops the file descriptors that a thread, or a forked child, must not keep open.
//
// The threads of a process normally share one table of descriptors, and the kernel closes its files
// only when the last thread has ended. So one thread that is stuck in the kernel keeps all files of
// a killed process open. A thread that may get stuck avoids that by using a table of its own.
#pragma once

#include <vector>

namespace plumeria::os {

// Gives the calling thread its own table of descriptors, which has only the standard streams and
// `kept`, under their present numbers. Negative numbers in `kept` are ignored. If the kernel
// refuses, or under ThreadSanitizer, the thread goes on with the shared table.
//
// After this call, a descriptor's number means different things in this thread and in the others.
// So the thread must not exchange descriptors with other threads, and must not log. It finds its
// descriptors in /proc/thread-self, and not in /proc/self.
void keep_only_descriptors(std::vector<int> kept);

// Closes all descriptors except the standard streams and `kept`. For a process that has just been
// forked.
void close_other_descriptors(std::vector<int> kept);

}  // namespace plumeria::os
