#include "schema/format/expected_data.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>
#include <random>

namespace plumeria::format {
namespace {

using Range = ExpectedData::Range;
using testing::ElementsAre;

constexpr std::uint64_t unit = expected_unit;

TEST(ExpectedData, RangesReachBackToTheStartOfTheirUnitAndJoin) {
  ExpectedData data;
  data.add_range(unit + 100, unit + 200);
  data.add_range(10, 20);
  EXPECT_THAT(data.ranges(), ElementsAre(Range{0, 20}, Range{unit, unit + 200}));
  data.add_range(unit - 1, unit);
  EXPECT_THAT(data.ranges(), ElementsAre(Range{0, unit + 200}));
}

TEST(ExpectedData, TheShortestOfTooManyRangesOverflowsButNeitherTheFirstNorTheLast) {
  ExpectedData data;
  for (std::uint64_t i = 0; i <= expected_ranges_max; ++i) {
    EXPECT_TRUE(data.take_overflow().empty());
    EXPECT_FALSE(data.is_incomplete());
    data.add_range(i * unit, i * unit + (i % expected_ranges_max == 0 ? 1 : i == 3 ? 2 : 100));
  }
  EXPECT_THAT(data.take_overflow().ranges(), ElementsAre(Range{3 * unit, 3 * unit + 2}));
  EXPECT_TRUE(data.is_incomplete());
  EXPECT_FALSE(data.covers(3 * unit, 3 * unit + 1));
  EXPECT_EQ(data.ranges().size(), expected_ranges_max);
}

// The test keeps a model of the objects' lengths. As in Ceph, a hole that reaches the end of an
// object shortens that object.
TEST(ExpectedData, NoSequenceOfWritesAndHolesMakesARangeFalse) {
  std::mt19937_64 random(1);
  for (int run = 0; run < 300; ++run) {
    ExpectedData data;
    // The end of each object, by the offset at which the object begins.
    std::map<std::uint64_t, std::uint64_t> ends;
    for (int step = 0; step < 60; ++step) {
      const std::uint64_t begin = random() % 120 * (unit / 4);
      const std::uint64_t end = begin + (1 + random() % 9) * (unit / 4);
      const bool is_write = random() % 3 != 0;
      is_write ? data.add_range(begin, end) : data.punch(begin, end);
      for (std::uint64_t at = unit_start(begin); at < end; at += unit) {
        if (is_write) ends[at] = std::max(ends[at], std::min(end, at + unit));
        if (!is_write && end >= ends[at]) ends[at] = std::min(ends[at], begin);
      }
      for (std::uint64_t at = 0; at < 40 * unit; at += unit) {
        ASSERT_LE(data.end_within(at, at + unit), std::max(at, ends[at])) << run << " " << step;
      }
    }
  }
}

TEST(ExpectedData, ASentinelIsTheLastByteThatIsNotZero) {
  Bytes page(block_size);
  ExpectedData data;
  data.choose_sentinel(block_size, page);
  EXPECT_TRUE(data.empty());
  page[5] = page[70] = std::byte{1};
  data.choose_sentinel(block_size, page);
  EXPECT_EQ(data.sentinel(1), block_size + 70);
  EXPECT_EQ(data.find_lost_page(block_size, page), std::nullopt);
  page[70] = std::byte{0};
  EXPECT_EQ(data.find_lost_page(block_size, page), block_size);
  data.erase_sentinels(block_size, page);
  EXPECT_EQ(data.sentinel(1), std::nullopt);
}

TEST(ExpectedData, AnInodeKeepsWhatFitsItsSizeAndPlaces) {
  Bytes block(block_size);
  InodeEditor editor(block);
  editor.mode(0100644);
  editor.size(unit);
  editor.data_segment(data_segment_bit);
  editor.small(0, 7);
  ExpectedData data;
  data.add_range(0, unit);
  data.choose_sentinel(0, Bytes(9, std::byte{1}));
  data.store(block);
  EXPECT_EQ(ExpectedData::of(InodeView(block)), data);
  editor.size(100);
  editor.small(0, 0);
  EXPECT_THAT(ExpectedData::of(InodeView(block)).ranges(), ElementsAre(Range{0, 100}));
  EXPECT_EQ(ExpectedData::of(InodeView(block)).sentinel(0), std::nullopt);
}

}  // namespace
}  // namespace plumeria::format
