#include "file_system/fs/directory/ascending_runs.h"

#include <gtest/gtest.h>

namespace plumeria::fs::ascending_runs_test {
namespace {

using Numbers = AscendingRuns::Numbers;

class AscendingRunsTest : public testing::Test {
 protected:
  Numbers miss(std::uint64_t number) { return runs_.missed(now_, InodeNumber{number}); }
  void expect_nothing(const std::vector<std::uint64_t>& numbers) {
    for (const std::uint64_t number : numbers) EXPECT_EQ(miss(number), Numbers()) << number;
  }

  AscendingRuns runs_;
  TimePoint now_{1h};
};

TEST_F(AscendingRunsTest, TheFourthMissOpensAWindowThatGrowsWhenItIsUsedUp) {
  expect_nothing({100, 101, 103});
  EXPECT_EQ(miss(104), (Numbers{105, 121}));
  expect_nothing({105, 110});  // These wait for the prefetch.
  EXPECT_EQ(miss(121), (Numbers{122, 186}));
}

TEST_F(AscendingRunsTest, ScatteredRepeatedAndDescendingNumbersAreNoRun) {
  expect_nothing({100, 110, 120, 130, 140});
  expect_nothing({200, 200, 200, 200, 200});
  expect_nothing({305, 304, 303, 302, 301});
}

TEST_F(AscendingRunsTest, TwoProgramsHaveARunEach) {
  expect_nothing({100, 900, 101, 901, 102, 902});
  EXPECT_EQ(miss(103), (Numbers{104, 120}));
  EXPECT_EQ(miss(903), (Numbers{904, 920}));
}

TEST_F(AscendingRunsTest, APauseEndsARun) {
  expect_nothing({100, 101, 102});
  now_ += 1s;
  expect_nothing({103});
}

}  // namespace
}  // namespace plumeria::fs::ascending_runs_test
