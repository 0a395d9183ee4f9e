// A region of memory that a process shares with the children that it forks after map(). It begins
// as zeros. A page takes physical memory only once it has been touched, and the region is left out
// of core dumps.
//
// Ownership  The destructor unmaps the region in this process. The children keep their mappings.
// Threads    Any. The users of the memory have to synchronize their accesses themselves.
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
