#include "lock_service/lockd/leases/lease_table.h"

#include <gtest/gtest.h>

namespace plumeria::lockd::lease_table_test {
namespace {

constexpr LeaseNumber one{1}, two{2};

TEST(LeaseTableTest, ALeaseLivesAsLongAsItIsRenewed) {
  LeaseTable table(10s);
  table.joined(TimePoint{}, one);
  EXPECT_TRUE(table.due(TimePoint{9s}).empty());
  EXPECT_TRUE(table.renew(TimePoint{9s}, one));
  EXPECT_EQ(table.left(TimePoint{10s}, one), Duration(9s));
  EXPECT_TRUE(table.due(TimePoint{18s}).empty());
  EXPECT_EQ(table.due(TimePoint{19s}).size(), 1u);
  table.dying(one);
  EXPECT_FALSE(table.renew(TimePoint{19s}, one));
  EXPECT_TRUE(table.due(TimePoint{30s}).empty());
}

TEST(LeaseTableTest, AnInheritedLeaseHasTheLongestTimeThatItMayHaveBeenGiven) {
  LeaseTable table(10s);
  table.inherited(TimePoint{}, one, 30s);
  table.inherited_dying(two);
  EXPECT_FALSE(table.live(two));
  EXPECT_TRUE(table.due(TimePoint{29s}).empty());
  EXPECT_TRUE(table.renew(TimePoint{5s}, one));
  EXPECT_TRUE(table.due(TimePoint{29s}).empty());
  EXPECT_EQ(table.due(TimePoint{30s}).size(), 1u);
}

// Its clerk goes on using what it holds until its lease has run out (tests/model/lease.pml, fault
// ended_before_it_ran_out).
TEST(LeaseTableTest, AEvictedLeaseEndsWhenItRunsOut) {
  LeaseTable table(10s);
  table.joined(TimePoint{}, one);
  EXPECT_TRUE(table.renew(TimePoint{4s}, one));
  EXPECT_TRUE(table.evict(one, "it keeps a lock"));
  EXPECT_FALSE(table.evict(one, "again"));
  EXPECT_FALSE(table.renew(TimePoint{8s}, one));
  EXPECT_TRUE(table.live(one));
  EXPECT_TRUE(table.due(TimePoint{13s}).empty());
  const auto due = table.due(TimePoint{14s});
  ASSERT_EQ(due.size(), 1u);
  EXPECT_EQ(due[0].why, "it keeps a lock");
}

}  // namespace
}  // namespace plumeria::lockd::lease_table_test
