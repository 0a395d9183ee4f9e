#include "runtime/base/coro/frame_pool.h"

namespace plumeria::frame_detail {
namespace {

#ifdef __SANITIZE_ADDRESS__
constexpr std::size_t kept_bytes_max = 0;
#else
constexpr std::size_t kept_bytes_max = 512u << 10;
#endif

struct PoolKeeper {
  PoolKeeper() { frame_pool.capacity_left = kept_bytes_max; }
  ~PoolKeeper() {
    frame_pool.capacity_left = 0;
    for (FreeFrame*& list : frame_pool.lists) {
      while (list != nullptr) ::operator delete(std::exchange(list, list->next));
    }
  }
};

}  // namespace

void* allocate_new(std::size_t size) {
  thread_local const PoolKeeper keeper;
  return ::operator new(kept_bytes_max == 0 ? size : steps_of(size) * frame_step);
}

void give_back(void* frame) { ::operator delete(frame); }

}  // namespace plumeria::frame_detail
