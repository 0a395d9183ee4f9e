// For tests of how much memory a structure takes.
#pragma once

#include <malloc.h>

#include <cstddef>

namespace plumeria {

// Bytes that are allocated now. Always 0 with the allocators of sanitizers.
inline std::size_t heap_size() {
  const auto info = mallinfo2();
  return info.uordblks + info.hblkhd;
}

}  // namespace plumeria
