#include "lock_service/lockd/file_locks/ended_leases.h"

#include <gtest/gtest.h>

namespace plumeria::lockd::ended_leases_test {
namespace {

using lock::FileLock;
using lock::Mode;

constexpr lock::LeaseNumber former{7};
constexpr TimePoint start{};

FileLock bytes(std::uint64_t first, std::uint64_t last, Mode mode, std::uint64_t inode = 1) {
  return {.inode = inode, .owner = 3, .start = first, .end = last, .mode = mode};
}

struct EndedLeasesTest : testing::Test {
  EndedLeasesTest() { ended.add(start, former, EndedLeases::Files{1}); }
  bool reclaims(const FileLock& lock) { return ended.reclaim(former, {lock}); }
  EndedLeases ended;
};

TEST_F(EndedLeasesTest, OnlyAConflictingGrantCostsALock) {
  ended.granted(bytes(0, 9, Mode::shared));
  ended.granted(bytes(20, 29, Mode::exclusive));
  ended.granted(bytes(0, 99, Mode::shared));
  EXPECT_TRUE(reclaims(bytes(0, 19, Mode::shared)));
  EXPECT_FALSE(reclaims(bytes(0, 20, Mode::shared)));
  EXPECT_FALSE(reclaims(bytes(99, 200, Mode::exclusive)));
  EXPECT_TRUE(reclaims(bytes(100, 200, Mode::exclusive)));
  EXPECT_TRUE(reclaims({.inode = 1, .is_flock = true, .mode = Mode::exclusive}));
}

TEST_F(EndedLeasesTest, WhatIsNotKnownIsLost) {
  EXPECT_FALSE(reclaims(bytes(0, 0, Mode::shared, /*inode=*/2)));
  EXPECT_FALSE(ended.reclaim(lock::LeaseNumber{8}, {bytes(0, 0, Mode::shared)}));
}

TEST_F(EndedLeasesTest, ALeaseThatHasNotReportedMayHaveHadAnyLock) {
  ended.add(start, lock::LeaseNumber{8}, std::nullopt);
  ended.granted(bytes(0, 0, Mode::shared, /*inode=*/2));
  EXPECT_FALSE(ended.reclaim(lock::LeaseNumber{8}, {bytes(0, 0, Mode::exclusive, 2)}));
  EXPECT_TRUE(ended.reclaim(lock::LeaseNumber{8}, {bytes(0, 0, Mode::exclusive, 3)}));
}

TEST_F(EndedLeasesTest, ADelegationIsDelayedAndThenCostsAllLocks) {
  EXPECT_TRUE(ended.delays_delegation(start, 1));
  EXPECT_FALSE(ended.delays_delegation(start, 2));
  EXPECT_FALSE(ended.delays_delegation(start + EndedLeases::delegation_delay, 1));
  ended.delegated(1);
  EXPECT_FALSE(reclaims(bytes(0, 0, Mode::shared)));
}

TEST_F(EndedLeasesTest, TooManyGrantsMakeItForgetTheLease) {
  for (std::uint64_t i = 1; i <= EndedLeases::locks_max; ++i) {
    ended.granted(bytes(2 * i, 2 * i, Mode::shared));
  }
  EXPECT_FALSE(reclaims(bytes(0, 0, Mode::shared)));
}

TEST_F(EndedLeasesTest, AMachineThatEndsManyLeasesDisplacesOnlyItsOwn) {
  for (std::uint64_t i = 1; i <= EndedLeases::locks_max / EndedLeases::per_lease - 1400; ++i) {
    ended.add(start, lock::LeaseNumber{100 + i}, EndedLeases::Files{2}, MachineKey{1});
  }
  EXPECT_FALSE(ended.reclaim(lock::LeaseNumber{101}, {bytes(0, 0, Mode::shared, 2)}));
  EXPECT_TRUE(reclaims(bytes(0, 0, Mode::exclusive)));
}

TEST_F(EndedLeasesTest, LargeLeasesOfTheSameMachineDoNotDisplaceASmallOne) {
  EndedLeases::Files many;
  while (many.size() < EndedLeases::locks_max / 4) many.insert(2 + many.size());
  for (std::uint64_t i = 1; i <= 5; ++i) ended.add(start, lock::LeaseNumber{100 + i}, many);
  EXPECT_FALSE(ended.reclaim(lock::LeaseNumber{101}, {bytes(0, 0, Mode::shared, 2)}));
  EXPECT_TRUE(reclaims(bytes(0, 0, Mode::exclusive)));
}

}  // namespace
}  // namespace plumeria::lockd::ended_leases_test
