#include "lock_service/lockd/members/report_table.h"

#include <gtest/gtest.h>

#include "lock_service/lockd/test_checked.h"

namespace plumeria::lockd::report_table_test {
namespace {

constexpr LeaseNumber one{1}, two{2}, three{3};
constexpr Epoch first{1}, second{2};

TEST(ReportTableTest, NothingIsKnownBeforeEveryLeaseHasReportedOrIsGone) {
  Checked<ReportTable> table(60s);
  table->add(TimePoint{}, one, false);
  table->add(TimePoint{}, two, true);
  table->begin(TimePoint{}, first);
  EXPECT_FALSE(table->complete());
  EXPECT_FALSE(table->report(one, 1, true).acknowledge);  // page 0 is missing
  EXPECT_TRUE(table->report(one, 0, false).accept);
  EXPECT_FALSE(table->report(one, 0, false).accept);  // a duplicate
  EXPECT_TRUE(table->report(one, 0, false).acknowledge);
  EXPECT_TRUE(table->report(one, 1, true).accept);
  EXPECT_FALSE(table->complete());
  table->gone(two);
  EXPECT_TRUE(table->complete());
}

TEST(ReportTableTest, OneThatDiesWhileItReportsCountsAsUnknown) {
  Checked<ReportTable> table(60s);
  table->add(TimePoint{}, one, false);
  table->begin(TimePoint{}, first);
  EXPECT_TRUE(table->report(one, 0, false).accept);
  table->dying(one);
  EXPECT_FALSE(table->report(one, 1, true).accept);
  EXPECT_FALSE(table->complete());
  table->gone(one);
  EXPECT_TRUE(table->complete());
}

TEST(ReportTableTest, EveryEpochIsReportedAnew) {
  Checked<ReportTable> table(60s);
  table->begin(TimePoint{}, first);
  table->add_new(one);
  table->add_new(two);
  EXPECT_TRUE(table->complete());
  table->begin(TimePoint{}, second);
  EXPECT_FALSE(table->complete());
  EXPECT_EQ(table->known(one), first);
  EXPECT_TRUE(table->report(one, 0, true).accept);
  EXPECT_EQ(table->known(one), second);
  table->add_new(three);  // It has joined in this epoch.
  EXPECT_FALSE(table->complete());
  EXPECT_TRUE(table->report(two, 0, true).accept);
  EXPECT_TRUE(table->complete());
  table->dying(one);  // What it holds is known, and stays frozen.
  EXPECT_TRUE(table->complete());
}

TEST(ReportTableTest, OneThatDoesNotReportIsDue) {
  Checked<ReportTable> table(60s);
  table->add(TimePoint{}, one, false);
  table->add(TimePoint{}, two, false);
  table->begin(TimePoint{}, first);
  EXPECT_TRUE(table->report(one, 0, false).accept);
  table->extend(TimePoint{30s}, one);
  EXPECT_EQ(table->due(TimePoint{60s}), std::vector<LeaseNumber>{two});
  table->extend_all(TimePoint{60s});
  EXPECT_TRUE(table->due(TimePoint{61s}).empty());
}

}  // namespace
}  // namespace plumeria::lockd::report_table_test
