#include "runtime/base/buffer_pool.h"

#include <algorithm>
#include <deque>
#include <utility>

namespace plumeria {
namespace {

// Beyond so many spare bytes, a new buffer takes the place of old ones.
constexpr std::size_t unfit_bytes_max = 4u << 20;

struct SpareBuffers {
  SpareBuffers() { of_this_thread = this; }
  ~SpareBuffers() { of_this_thread = nullptr; }

  void free_oldest() {
    bytes -= buffers.front().capacity();
    buffers.pop_front();
  }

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
  if (found == spare.buffers.rend()) {
    // Otherwise the pool would fill up with sizes that were needed once.
    const std::size_t keep = std::max(spare.bytes, size + unfit_bytes_max) - size;
    while (spare.bytes > keep) spare.free_oldest();
    return Bytes(size);
  }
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
  while (spare.bytes > pooled_bytes_max) spare.free_oldest();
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
