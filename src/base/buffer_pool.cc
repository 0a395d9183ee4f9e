#include "base/buffer_pool.h"

#include <algorithm>
#include <deque>
#include <utility>

namespace plumeria {
namespace {

struct SpareBuffers {
  SpareBuffers() { of_this_thread = this; }
  ~SpareBuffers() { of_this_thread = nullptr; }

  // Null on a thread that takes no buffers, or is ending.
  static inline thread_local SpareBuffers* of_this_thread = nullptr;
  std::deque<Bytes> buffers;  // the oldest first
  std::size_t bytes = 0;      // the sum of their capacities
};

}  // namespace

// The newest buffer that fits is the most likely to be in the CPU's cache.
Bytes uncleared_buffer(std::size_t size) {
  if (size < pooled_size_min) return Bytes(size);
  thread_local SpareBuffers spare;
  const auto fits = [size](const Bytes& one) {
    return one.capacity() >= size && one.capacity() <= size + size / 8;
  };
  const auto found = std::find_if(spare.buffers.rbegin(), spare.buffers.rend(), fits);
  if (found == spare.buffers.rend()) return Bytes(size);
  Bytes buffer = std::move(*found);
  spare.buffers.erase(std::next(found).base());
  spare.bytes -= buffer.capacity();
  buffer.resize(size);
  return buffer;
}

void recycle(Bytes buffer) {
  if (buffer.capacity() < pooled_size_min || SpareBuffers::of_this_thread == nullptr) return;
#ifdef __SANITIZE_ADDRESS__
  buffer = Bytes(buffer);  // Frees the memory, so that a view that outlives it is still caught.
#endif
  SpareBuffers& spare = *SpareBuffers::of_this_thread;
  spare.bytes += buffer.capacity();
  spare.buffers.push_back(std::move(buffer));
  for (; spare.bytes > pooled_bytes_max; spare.buffers.pop_front()) {
    spare.bytes -= spare.buffers.front().capacity();
  }
}

SharedBytes share_and_recycle(Bytes buffer) {
  if (buffer.capacity() < pooled_size_min) return SharedBytes(std::move(buffer));
  struct Owner {
    ~Owner() { recycle(std::move(bytes)); }
    Bytes bytes;
  };
  const auto owner = std::make_shared<Owner>();
  owner->bytes = std::move(buffer);
  return SharedBytes::owning({owner, &owner->bytes});
}

}  // namespace plumeria
