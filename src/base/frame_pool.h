// Memory for the frames of coroutines. One request of the kernel makes and ends dozens, each for a
// moment; what has ended is kept for the next of its size.
//
// Threads  Each keeps its own, half a MiB at most, until it ends. A frame may end on any thread.
// Memory   With the address sanitizer nothing is kept, so that it sees who uses a frame too long.
#pragma once

#include <cstddef>

namespace plumeria {

// Aligned like that of operator new. Requires: size > 0.
void* allocate_frame(std::size_t size);
// `size` as it was allocated.
void free_frame(void* frame, std::size_t size);

}  // namespace plumeria
