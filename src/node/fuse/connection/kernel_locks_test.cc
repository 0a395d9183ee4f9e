#include "node/fuse/connection/kernel_locks.h"

#include <gtest/gtest.h>

namespace plumeria::fuse::kernel_locks_test {
namespace {

TEST(KernelLocksTest, OnlyTheLocksOfTheFileAreFound) {
  const auto locks = kernel_locks_in(
      "1: FLOCK  ADVISORY  WRITE 4711 07:2f:17 0 EOF\n"
      "1: -> FLOCK  ADVISORY  READ 4712 07:2f:17 0 EOF\n"
      "2: OFDLCK ADVISORY  READ -1 07:2f:17 10 19\n"
      "3: POSIX  ADVISORY  WRITE 4713 07:2f:170 0 EOF\n"
      "4: POSIX  ADVISORY  WRITE 4713 00:2f:17 0 EOF\n"
      "5: LEASE  ACTIVE    READ 4714 07:2f:17 0 EOF\n",
      (7u << 20) | 0x2f, 17);
  ASSERT_EQ(locks.size(), 3u);
  EXPECT_TRUE(locks[0].is_flock && locks[0].is_exclusive && !locks[0].is_waiting);
  EXPECT_TRUE(locks[1].is_waiting && !locks[1].is_exclusive);
  EXPECT_EQ(locks[1].pid, 4712u);
  EXPECT_EQ(locks[2].pid, 0u);
  EXPECT_EQ(locks[2].range, "10-19");
}

}  // namespace
}  // namespace plumeria::fuse::kernel_locks_test
