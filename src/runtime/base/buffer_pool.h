// Reuses the large buffers in which file data travel. A new one would be cleared twice, by the
// kernel and by std::vector, only to be overwritten.
//
// Memory     A thread that uses uncleared_buffer() keeps up to pooled_bytes_max of spare buffers.
//            The capacity of a buffer exceeds its size by an eighth at most.
// Threads    Any. Each has its own pool, and a buffer may be recycled on any thread.
#pragma once

#include <cstddef>

#include "runtime/base/bytes.h"

namespace plumeria {

constexpr std::size_t pooled_size_min = 64u << 10;  // Smaller buffers are left to malloc(3).
constexpr std::size_t pooled_bytes_max = 32u << 20;

// The buffer may hold the data of any file. So the caller must overwrite or cut off every byte
// before anybody else sees it.
Bytes uncleared_buffer(std::size_t size);
// Offers any buffer for reuse. It is no error to destroy one instead.
void recycle(Bytes buffer);
// Shares the buffer, and recycles it after its last owner.
SharedBytes share_and_recycle(Bytes buffer);

}  // namespace plumeria
