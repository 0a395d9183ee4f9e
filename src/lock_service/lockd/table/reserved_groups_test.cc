#include "lock_service/lockd/table/reserved_groups.h"

#include <gtest/gtest.h>

#include "lock_service/lockd/table/lock_table.h"

namespace plumeria::lockd::reserved_groups_test {
namespace {

constexpr LeaseNumber dead{1}, other{2}, successor{3};

class ReservedGroupsTest : public ::testing::Test {
 protected:
  ReservedGroupsTest() {
    Decisions out;
    table_.start_granting(now_, out);
    EXPECT_TRUE(tries(dead, 0));
  }
  ~ReservedGroupsTest() override { table_.check_invariants(); }

  static LockName group(std::uint64_t number) { return {lock::LockClass::alloc_group, number}; }
  bool gets(LeaseNumber from, LockName name, bool is_try) {
    Decisions out;
    table_.request(now_, from, {name, Sequence{++sequence_}, Mode::exclusive, is_try}, out);
    return out.at(0).kind == Decision::Kind::grant;
  }
  bool tries(LeaseNumber from, std::uint64_t number) { return gets(from, group(number), true); }
  void release_last(LeaseNumber from, std::uint64_t number) {
    Decisions out;
    table_.release(now_, from, {group(number), Sequence{sequence_}, Mode::none}, out);
  }
  void end(LeaseNumber lease) {
    Decisions out;
    table_.reserve_groups_of(now_, lease);
    table_.gone(now_, lease, out);
  }

  LockTable table_{{}};
  TimePoint now_{};
  std::uint64_t sequence_ = 0;
};

TEST_F(ReservedGroupsTest, EverySearchPassesAReservedGroupByForAnHour) {
  end(dead);
  now_ += ReservedGroups::duration - 1s;
  for (std::uint64_t next = 1; next <= 3; ++next) {
    EXPECT_FALSE(tries(other, 0));
    EXPECT_TRUE(tries(other, next));
  }
  now_ += 1s;
  EXPECT_TRUE(tries(other, 0));
}

TEST_F(ReservedGroupsTest, OtherLocksOfTheLeaseAreFree) {
  EXPECT_TRUE(gets(dead, {lock::LockClass::inode, 5}, true));
  end(dead);
  EXPECT_TRUE(gets(other, {lock::LockClass::inode, 0}, true));
  EXPECT_TRUE(gets(other, {lock::LockClass::inode, 5}, true));
  EXPECT_TRUE(tries(other, 5));
}

TEST_F(ReservedGroupsTest, ARequestThatWaitsEndsTheReservation) {
  end(dead);
  EXPECT_TRUE(gets(successor, group(0), false));
  release_last(successor, 0);
  EXPECT_TRUE(tries(other, 0));
}

TEST_F(ReservedGroupsTest, AGroupThatSomebodyWaitsForIsNotReserved) {
  EXPECT_FALSE(gets(successor, group(0), false));
  end(dead);
  release_last(successor, 0);
  EXPECT_TRUE(tries(other, 0));
}

TEST_F(ReservedGroupsTest, ASecondTryInARowBorrowsTheGroup) {
  end(dead);
  EXPECT_FALSE(tries(other, 0));
  --sequence_;  // The same try is sent again.
  EXPECT_FALSE(tries(other, 0));
  EXPECT_FALSE(tries(successor, 0));
  EXPECT_TRUE(tries(other, 0));
  --sequence_;
  EXPECT_TRUE(tries(other, 0));
  release_last(other, 0);
  EXPECT_FALSE(tries(LeaseNumber{4}, 0));
}

TEST_F(ReservedGroupsTest, TheOldestOfTooManyReservationsEnds) {
  for (std::uint64_t i = 1; i <= ReservedGroups::groups_max; ++i) EXPECT_TRUE(tries(dead, i));
  end(dead);
  EXPECT_TRUE(tries(other, 0));
  EXPECT_FALSE(tries(other, 1));
}

}  // namespace
}  // namespace plumeria::lockd::reserved_groups_test
