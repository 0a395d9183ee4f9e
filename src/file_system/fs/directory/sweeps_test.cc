#include "file_system/fs/directory/sweeps.h"

#include <gtest/gtest.h>

namespace plumeria::fs::sweeps_test {
namespace {

class SweepsTest : public testing::Test {
 protected:
  // Returns the size of the window that the miss opens.
  std::size_t miss(std::uint64_t file, std::uint64_t directory = 1) {
    const auto window =
        sweeps_.missed(now_, {InodeNumber{directory}, version_, InodeNumber{file}}, is_full_);
    if (window) sweeps_.fetched(*window, window->after + window->inodes);
    return window ? window->inodes : 0;
  }

  Sweeps sweeps_;
  TimePoint now_{1h};
  std::uint64_t version_ = 1;
  bool is_full_ = false;
};

TEST_F(SweepsTest, TheWindowGrowsWhateverComesBetweenTwoMisses) {
  std::uint64_t file = 1000;
  for (const std::size_t expected : {0, 16, 64, 256, 1024, 4096, 4096}) {
    for (int directory = 1; directory < 100; ++directory) {
      ASSERT_EQ(miss(++file, directory), expected);
    }
    now_ += 20s;
  }
}

TEST_F(SweepsTest, ContendedFilesAndChangingDirectoriesKeepTheWindowSmall) {
  for (int i = 0; i < 5; ++i) EXPECT_EQ(miss(11), 0u);
  for (int i = 0; i < 5; ++i) EXPECT_EQ(miss(10 + i % 2), 16u);
  for (version_ = 2; version_ < 5; ++version_) EXPECT_EQ(miss(20 + version_), 16u);
  now_ += 1s;
  EXPECT_EQ(miss(11), 0u);
}

TEST_F(SweepsTest, AMountThatCanKeepNoMoreLocksFetchesOnlyWhereAProgramStays) {
  is_full_ = true;
  for (int i = 0; i < 9; ++i) EXPECT_EQ(miss(10 + i, 1 + i % 2), 0u);
  for (int i = 0; i < 9; ++i) EXPECT_EQ(miss(20 + i), 16u);
}

}  // namespace
}  // namespace plumeria::fs::sweeps_test
