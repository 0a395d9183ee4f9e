#include "runtime/base/coro/frame_pool.h"

#include <gtest/gtest.h>

#include <cstring>
#include <utility>
#include <vector>

#include "runtime/base/bytes.h"
#include "runtime/base/testing/heap_size.h"

namespace plumeria {
namespace {

TEST(FramePoolTest, FramesOfAllSizesNeverOverlap) {
  for (int round = 0; round < 3; ++round) {
    std::vector<MutableByteView> frames;
    for (std::size_t size = 1 + round; size < 5000; size += 7) {
      frames.emplace_back(static_cast<std::byte*>(allocate_frame(size)), size);
      std::memset(frames.back().data(), static_cast<int>(size), size);
    }
    for (const MutableByteView frame : frames) {
      ASSERT_EQ(to_bytes(frame), Bytes(frame.size(), static_cast<std::byte>(frame.size())));
      free_frame(frame.data(), frame.size());
    }
  }
}

#ifndef __SANITIZE_ADDRESS__
TEST(FramePoolTest, AFrameThatHasEndedServesTheNextAndNobodyElse) {
  void* const first = allocate_frame(640);
  free_frame(first, 640);
  const Bytes other(640);
  void* const second = allocate_frame(600);
  EXPECT_EQ(second, first);
  EXPECT_NE(static_cast<const void*>(other.data()), first);
  free_frame(second, 600);
}
#endif

TEST(FramePoolTest, LittleIsKeptOfManyFramesThatHaveEnded) {
  std::vector<void*> frames(20'000);
  const std::size_t before = heap_size();
  for (void*& frame : frames) frame = allocate_frame(1000);
  for (void* frame : frames) free_frame(frame, 1000);
  EXPECT_LT(heap_size(), before + (1u << 20));
}

}  // namespace
}  // namespace plumeria
