#include "base/frame_pool.h"

#include <array>
#include <new>
#include <utility>

namespace plumeria {
namespace {

constexpr std::size_t frame_step = 64, frame_classes = 64;
#ifdef __SANITIZE_ADDRESS__
constexpr std::size_t kept_bytes_max = 0;
#else
constexpr std::size_t kept_bytes_max = 512u << 10;
#endif

struct FreeFrame {
  FreeFrame* next;
};

// Without a destructor: frames may end after those of their thread have run.
struct FramePool {
  std::array<FreeFrame*, frame_classes> lists{};  // by size, in steps
  std::size_t room = 0;                           // bytes; none unless a PoolKeeper lives
};
constinit thread_local FramePool frame_pool;

struct PoolKeeper {
  PoolKeeper() { frame_pool.room = kept_bytes_max; }
  ~PoolKeeper() {
    frame_pool.room = 0;
    for (FreeFrame*& list : frame_pool.lists) {
      while (list != nullptr) ::operator delete(std::exchange(list, list->next));
    }
  }
};

std::size_t steps_of(std::size_t size) { return (size + frame_step - 1) / frame_step; }

}  // namespace

void* allocate_frame(std::size_t size) {
  const std::size_t steps = steps_of(size);
  if (steps < frame_classes && frame_pool.lists[steps] != nullptr) {
    frame_pool.room += steps * frame_step;
    return std::exchange(frame_pool.lists[steps], frame_pool.lists[steps]->next);
  }
  thread_local const PoolKeeper keeper;
  return ::operator new(kept_bytes_max == 0 ? size : steps * frame_step);
}

void free_frame(void* frame, std::size_t size) {
  const std::size_t steps = steps_of(size);
  if (steps >= frame_classes || frame_pool.room < steps * frame_step) {
    ::operator delete(frame);
    return;
  }
  frame_pool.room -= steps * frame_step;
  frame_pool.lists[steps] = new (frame) FreeFrame{frame_pool.lists[steps]};
}

}  // namespace plumeria
