// The size of a page of the kernel's page cache.
#pragma once

#include <cstdint>

namespace plumeria::fuse {

// In bytes; a power of two. The library `fuse` defines it as that of this machine. A program that
// links only `fuse_policy` defines it itself, so that its runs are the same on every machine.
// It must not be used before main().
extern const std::uint64_t page_size;

}  // namespace plumeria::fuse
