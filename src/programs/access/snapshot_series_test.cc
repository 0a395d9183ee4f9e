#include "programs/access/snapshot_series.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace plumeria::access::snapshot_series_test {
namespace {

std::vector<std::string> surplus_of_daily(const std::vector<std::string>& names, std::size_t keep) {
  std::vector<disk::Snapshot> all;
  for (const std::string& name : names) all.push_back({.name = name});
  return SnapshotSeries::of("daily")->surplus(all, keep);
}

TEST(SnapshotSeries, NamesHaveTheTimeInUtc) {
  EXPECT_EQ(SnapshotSeries::of("daily")->name_at(WallTime{1'700'000'000'999'999'999}),
            "daily-2023-11-14-221320");
}

TEST(SnapshotSeries, TheLastMadeAreKeptWhateverTheClockSaid) {
  const std::vector<std::string> names{"daily-2024-01-01-000000", "daily-2099-01-01-000000",
                                       "daily-2024-01-03-000000"};
  EXPECT_THAT(surplus_of_daily(names, 1), testing::ElementsAre(names[0], names[1]));
  EXPECT_THAT(surplus_of_daily(names, 3), testing::IsEmpty());
  EXPECT_THAT(surplus_of_daily(names, 4), testing::IsEmpty());
}

TEST(SnapshotSeries, OtherNamesAreNeitherPrunedNorCounted) {
  for (const char* other :
       {"daily", "daily-before-upgrade", "daily-db-2024-01-01-000000", "daily2-2024-01-01-000000",
        "daily-2024-01-01", "daily-2024-01-01-000000.keep", "daily-2024-01-01-00000x",
        "yearly-2024-01-01-000000"}) {
    EXPECT_THAT(surplus_of_daily({other, "daily-2024-01-02-000000"}, 1), testing::IsEmpty())
        << other;
  }
}

TEST(SnapshotSeries, APrefixMustLeaveRoomForTheTime) {
  const auto longest = SnapshotSeries::of(std::string(46, 'a'));
  ASSERT_TRUE(longest);
  EXPECT_TRUE(disk::check_snapshot_name(longest->name_at(WallTime{})));
  EXPECT_FALSE(SnapshotSeries::of(std::string(47, 'a')));
  EXPECT_FALSE(SnapshotSeries::of("a/b"));
}

}  // namespace
}  // namespace plumeria::access::snapshot_series_test
