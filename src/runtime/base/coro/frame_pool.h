// Memory for coroutine frames. One kernel request creates and destroys dozens of short-lived
// frames, so a freed frame is kept for the next one of its size.
//
// Threads    Each thread has its own pool of at most half a MiB. Any thread may free a frame.
// Memory     With the address sanitizer nothing is kept, so that it detects use after free.
#pragma once

#include <array>
#include <cstddef>
#include <new>
#include <utility>

namespace plumeria {
namespace frame_detail {

constexpr std::size_t frame_step = 64, frame_classes = 64;
constexpr std::size_t steps_of(std::size_t size) { return (size + frame_step - 1) / frame_step; }

struct FreeFrame {
  FreeFrame* next;
};

// Has no destructor, because frames may be freed after the thread's destructors have run.
struct FramePool {
  std::array<FreeFrame*, frame_classes> lists{};  // by size, in steps
  // How many more bytes the pool may keep. 0 before the thread's first frame and after its end.
  std::size_t capacity_left = 0;
};
inline constinit thread_local FramePool frame_pool;

[[gnu::cold]] void* allocate_new(std::size_t size);
[[gnu::cold]] void give_back(void* frame);

}  // namespace frame_detail

// Aligned like that of operator new. Requires: size > 0.
inline void* allocate_frame(std::size_t size) {
  using namespace frame_detail;
  const std::size_t steps = steps_of(size);
  if (steps >= frame_classes || frame_pool.lists[steps] == nullptr) return allocate_new(size);
  frame_pool.capacity_left += steps * frame_step;
  return std::exchange(frame_pool.lists[steps], frame_pool.lists[steps]->next);
}

// `size` as it was allocated.
inline void free_frame(void* frame, std::size_t size) {
  using namespace frame_detail;
  const std::size_t steps = steps_of(size);
  if (steps >= frame_classes || frame_pool.capacity_left < steps * frame_step)
    return give_back(frame);
  frame_pool.capacity_left -= steps * frame_step;
  frame_pool.lists[steps] = new (frame) FreeFrame{frame_pool.lists[steps]};
}

}  // namespace plumeria
