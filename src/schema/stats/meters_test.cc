#include "schema/stats/meters.h"

#include <gtest/gtest.h>

#include "schema/stats/pending_calls.h"

namespace plumeria::stats::meters_test {
namespace {

constexpr TimePoint start{1h};
constexpr lock::LockName inode_lock(std::uint64_t number) {
  return {lock::LockClass::inode, number};
}

TEST(CallMeterTest, BytesCountOnlyForReadsAndWritesThatSucceed) {
  CallMeter meter;
  meter.finished({.operation = Operation::read}, start, Outcome::ok, 10);
  meter.finished({.operation = Operation::readdir}, start, Outcome::ok, 100);
  meter.finished({.operation = Operation::write}, start, Outcome::no_space, 1000);
  EXPECT_EQ(meter.activity().bytes_read, 10u);
  EXPECT_EQ(meter.activity().bytes_written, 0u);
  EXPECT_EQ(meter.activity().no_space_errors, 1u);
  EXPECT_EQ(meter.activity().of_all().latency.count(), 3u);
}

TEST(CallMeterTest, LookingAtAFileIsNoUseOfIt) {
  CallMeter meter;
  meter.finished({Operation::write, 41, 0, 7}, start, Outcome::ok, 1);
  meter.finished({Operation::getattr, 42, 0, 7}, start, Outcome::ok, 0);
  EXPECT_EQ(meter.last_use(7).value().thread, 41u);
  EXPECT_FALSE(meter.last_use(7 + (1 << 20)));
}

TEST(FileLockOwnersTest, AnOwnerHoldsFromItsFirstLockToItsLastUnlock) {
  FileLockOwners owners;
  const auto change = [&owners](Duration at, std::uint64_t byte, lock::Mode mode) {
    owners.changed(start + at, {.inode = 7, .start = byte, .end = byte, .mode = mode}, 1000);
  };
  change(0s, 1, lock::Mode::shared);
  change(1s, 5, lock::Mode::exclusive);
  change(2s, 1, lock::Mode::none);
  EXPECT_TRUE(owners.all().at({7, false, 0}).since == start);
  change(3s, 5, lock::Mode::none);
  EXPECT_TRUE(owners.all().empty());
}

TEST(ContentionTest, ARoundTripAloneIsNoContention) {
  Contention contention;
  contention.waited(7, 1ms);
  EXPECT_TRUE(contention.worst(10).empty());
  contention.conflict(7);
  contention.waited(7, 1ms);
  EXPECT_EQ(contention.worst(10).at(0).waited, 1ms);
}

TEST(ContentionTest, AScanOfManyFilesDoesNotDisplaceAHotOne) {
  Contention contention;
  contention.conflict(7);
  contention.conflict(7);
  for (std::uint64_t i = 0; i < 3 * Contention::inodes_max; ++i) contention.conflict(100 + i);
  EXPECT_EQ(contention.worst(1).at(0).inode, 7u);
  EXPECT_LE(contention.worst(~0u).size(), Contention::inodes_max);
}

TEST(ContentionTest, AConflictIsForgottenAfterTwoPeriods) {
  Contention contention;
  contention.age(start);
  contention.conflict(7);
  contention.age(start + Contention::period);
  EXPECT_EQ(contention.worst(10).size(), 1u);
  contention.age(start + 2 * Contention::period);
  EXPECT_TRUE(contention.worst(10).empty());
}

TEST(AwaitedLocksTest, CallsAreMatchedByInodeAndOtherwiseByTime) {
  const std::vector<PendingCall> calls = {
      {.call = {.inode = 1, .since = start}, .name = "unknown to the kernel"},
      {.call = {.inode = 7, .since = start + 1s}},
      {.call = {.inode = 1, .since = start + 3s}, .name = "another"},
      {.call = {.inode = 20, .since = start + 5s}},
      {.call = {.inode = 21, .since = start + 6s}, .wants_file_lock = true}};
  const std::vector<PendingLock> locks = {
      {inode_lock(7), start + 1s}, {inode_lock(8), start + 2s}, {inode_lock(9), start + 4s}};
  const std::vector<std::optional<lock::LockName>> expected = {
      inode_lock(8), inode_lock(7), inode_lock(9), std::nullopt, inode_lock(21)};
  EXPECT_TRUE(awaited_locks(calls, locks) == expected);
}

}  // namespace
}  // namespace plumeria::stats::meters_test
