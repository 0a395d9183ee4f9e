// Zeroed memory that a process shares with the children that it forks afterwards. A page takes
// memory only once it has been touched, and none of it goes into a core dump.
//
// Threads  Any.
#pragma once

#include <cstddef>
#include <cstdint>
#include <utility>

#include "runtime/base/result.h"

namespace plumeria::os {

class SharedMemory {
 public:
  static Result<SharedMemory> map(std::size_t bytes);
  SharedMemory(SharedMemory&& other) noexcept
      : data_(std::exchange(other.data_, nullptr)), size_(other.size_) {}
  ~SharedMemory();

  void* data() const { return data_; }

 private:
  SharedMemory(void* data, std::size_t size) : data_(data), size_(size) {}

  void* data_;
  std::size_t size_;
};

// The size of this machine's main memory, in bytes.
std::uint64_t physical_memory();

}  // namespace plumeria::os
