#include "node/fuse/cache/policy/range.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "node/fuse/page_size.h"

// For all tests of this directory.
const std::uint64_t plumeria::fuse::page_size = 4096;

namespace plumeria::fuse::range_test {
namespace {

using ::testing::ElementsAre;

TEST(RangeTest, TouchedAndCoveredPages) {
  EXPECT_EQ(pages_touched({100, 200}), (Range{0, 4096}));
  EXPECT_EQ(pages_touched({4096, 8192}), (Range{4096, 8192}));
  EXPECT_EQ(pages_touched({100, Range::no_end}), (Range{0, Range::no_end}));
  EXPECT_TRUE(pages_covered({100, 8000}).empty());
  EXPECT_EQ(pages_covered({100, 12288}), (Range{4096, 12288}));
  EXPECT_EQ(pages_covered({0, 8191}), (Range{0, 4096}));
}

TEST(RangeTest, AnEmptyRangeHasNoPagesAndOverlapsNothing) {
  EXPECT_TRUE(pages_touched({100, 100}).empty());
  EXPECT_TRUE(pages_covered({4096, 4096}).empty());
  EXPECT_FALSE(Range().overlaps({100, 100}));
}

TEST(RangeTest, NeighboursDoNotOverlap) {
  EXPECT_FALSE(Range::of(0, 10).overlaps({10, 20}));
  EXPECT_TRUE(Range::of(0, 11).overlaps({10, 20}));
}

TEST(RangeTest, AnEndBeyondTheLargestNumberDoesNotWrapAround) {
  EXPECT_EQ(Range::of(10, Range::no_end - 5), (Range{10, Range::no_end}));
  EXPECT_EQ(pages_touched({0, Range::no_end - 1}), Range());
  EXPECT_EQ(pages_covered({1, Range::no_end}), (Range{4096, Range::no_end}));
}

TEST(RangeSetTest, JoinsWhatTouches) {
  RangeSet set;
  set.add({0, 10});
  set.add({20, 30});
  set.add({10, 20});
  EXPECT_THAT(set.ranges(), ElementsAre(Range{0, 30}));
}

TEST(RangeSetTest, RemovesFromTheMiddle) {
  RangeSet set;
  set.add({0, 30});
  set.remove({10, 20});
  EXPECT_THAT(set.ranges(), ElementsAre(Range{0, 10}, Range{20, 30}));
  EXPECT_TRUE(set.overlaps({5, 6}));
  EXPECT_FALSE(set.overlaps({10, 20}));
}

TEST(RangeSetTest, RemembersMoreRatherThanLess) {
  RangeSet set;
  for (std::uint64_t i = 0; i <= RangeSet::limit; ++i) set.add({i * 10, i * 10 + 1});
  EXPECT_THAT(set.ranges(), ElementsAre(Range{0, RangeSet::limit * 10 + 1}));
}

}  // namespace
}  // namespace plumeria::fuse::range_test
