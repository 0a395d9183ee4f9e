#include "runtime/base/buffer_pool.h"

#include <gtest/gtest.h>

namespace plumeria {
namespace {

Bytes marked_buffer(std::size_t size) {
  Bytes buffer = uncleared_buffer(size);
  buffer[0] = std::byte{1};
  return buffer;
}

bool gets_marked_buffer(std::size_t size) { return !all_zero(uncleared_buffer(size)); }

TEST(BufferPool, ABufferIsReusedAfterItsLastOwnerAndOnlyForASimilarSize) {
  SharedBytes part = share_and_recycle(marked_buffer(200'000)).slice(0, 1);
  EXPECT_FALSE(gets_marked_buffer(200'000));
  part = {};
  EXPECT_FALSE(gets_marked_buffer(100'000));
  EXPECT_FALSE(gets_marked_buffer(200'001));
  EXPECT_TRUE(gets_marked_buffer(199'000));
}

TEST(BufferPool, TheOldestBufferIsFreedAtTheLimit) {
  recycle(marked_buffer(200'000));
  recycle(marked_buffer(pooled_bytes_max));
  EXPECT_TRUE(gets_marked_buffer(pooled_bytes_max));
  EXPECT_FALSE(gets_marked_buffer(200'000));
}

TEST(BufferPool, ANewBufferTakesThePlaceOfLargeOnesThatDoNotFit) {
  recycle(marked_buffer(8u << 20));
  EXPECT_FALSE(gets_marked_buffer(200'000));
  EXPECT_FALSE(gets_marked_buffer(8u << 20));
}

TEST(BufferPool, OnlyTheSoleOwnerTakesABufferWithoutACopy) {
  SharedBytes first = share_and_recycle(marked_buffer(200'000)), second = first;
  const std::byte* const place = first.view().data();
  EXPECT_NE(first.take().data(), place);
  EXPECT_EQ(second.take().data(), place);
}

}  // namespace
}  // namespace plumeria
