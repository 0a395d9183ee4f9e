#include "file_system/fs/data/blocks/unflushed_overwrites.h"

#include <gtest/gtest.h>

#include <cstdint>

namespace plumeria::fs::unflushed_overwrites_test {
namespace {

using wal::LogPosition;

// The sync of the record before the overwrite may have begun to flush before the overwrite came.
TEST(UnflushedOverwritesTest, OneCountsUntilALaterRecordIsDurable) {
  UnflushedOverwrites overwrites;
  overwrites.note(InodeNumber{7}, LogPosition{5}, LogPosition{3});
  EXPECT_TRUE(overwrites.has(InodeNumber{7}, LogPosition{5}));
  EXPECT_FALSE(overwrites.has(InodeNumber{7}, LogPosition{6}));
  EXPECT_FALSE(overwrites.has(InodeNumber{8}, LogPosition{3}));
}

TEST(UnflushedOverwritesTest, OnlyThoseThatAreFlushedAreForgotten) {
  constexpr std::uint64_t files = 10'000, lag = 100;
  UnflushedOverwrites overwrites;
  for (std::uint64_t i = lag; i < files; ++i) {
    const LogPosition durable{i - lag};
    overwrites.note(InodeNumber{i}, LogPosition{i}, durable);
    if (i < 2 * lag) continue;
    ASSERT_TRUE(overwrites.has(InodeNumber{i - lag}, durable)) << i;
  }
  EXPECT_LT(overwrites.size(), files / 4);
}

}  // namespace
}  // namespace plumeria::fs::unflushed_overwrites_test
