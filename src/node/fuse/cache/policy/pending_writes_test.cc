#include "node/fuse/cache/policy/pending_writes.h"

#include <gtest/gtest.h>

#include <string>

namespace plumeria::fuse::pending_writes_test {
namespace {

constexpr fs::InodeNumber file{7};

class PendingWritesTest : public testing::Test {
 protected:
  void add(std::uint64_t unique, std::uint64_t offset, std::string_view text) {
    pending.add(unique, file, Range::of(offset, text.size()), SharedBytes::copy_of(as_bytes(text)));
  }
  // What reaches the file when the kernel writes six dots back at offset 10.
  std::string written_back(fs::InodeNumber inode = file) {
    const SharedBytes merged = pending.lay_over(inode, 10, dots);
    return std::string(as_text(merged.view()));
  }

  const SharedBytes dots = SharedBytes::copy_of(as_bytes(std::string_view("......")));
  PendingWrites pending;
};

TEST_F(PendingWritesTest, OnlyTheOverlapIsLaidOver) {
  add(1, 8, "abcd");
  add(2, 15, "xyz");
  add(3, 16, "beyond");
  EXPECT_EQ(written_back(), "cd...x");
  EXPECT_EQ(as_text(dots.view()), "......");
}

TEST_F(PendingWritesTest, AWriteCanBeWithdrawnUntilItIsWrittenBack) {
  add(1, 10, "ab");
  add(2, 14, "yz");
  EXPECT_TRUE(pending.withdraw(1));
  EXPECT_EQ(written_back(), "....yz");
  EXPECT_FALSE(pending.withdraw(2));
  EXPECT_EQ(written_back(), "....yz");
}

TEST_F(PendingWritesTest, OtherFilesAreLeftAlone) {
  add(1, 10, "ab");
  EXPECT_EQ(written_back(fs::InodeNumber{8}), "......");
}

TEST_F(PendingWritesTest, TheLaterWriteWinsUntilItIsRemoved) {
  add(2, 10, "aaa");
  add(1, 11, "bbb");
  EXPECT_EQ(written_back(), "abbb..");
  pending.remove(1);
  EXPECT_EQ(written_back(), "aaa...");
}

TEST_F(PendingWritesTest, ARequestReplacesWhatItHasAddedBefore) {
  add(1, 10, "ab");
  add(1, 13, "ab");
  EXPECT_EQ(written_back(), "...ab.");
}

TEST_F(PendingWritesTest, AHoleIsZeros) {
  pending.add(1, file, {14, Range::no_end}, {});
  EXPECT_EQ(written_back(), std::string("....\0\0", 6));
}

}  // namespace
}  // namespace plumeria::fuse::pending_writes_test
