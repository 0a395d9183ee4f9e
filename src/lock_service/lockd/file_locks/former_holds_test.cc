#include "lock_service/lockd/file_locks/former_holds.h"

#include <gtest/gtest.h>

#include "lock_service/lockd/file_locks/file_lock_table.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/test_random.h"

namespace plumeria::lockd::former_holds_test {
namespace {

using lock::FileLockKind;
using lock::FileLockResult;
using lock::Mode;

constexpr LeaseNumber a{1}, b{2}, a2{3}, a3{4};
constexpr lock::Epoch epoch{5};

constexpr FileLock bytes(std::uint64_t first, std::uint64_t last, Mode mode,
                         std::uint64_t inode = 1) {
  return {.inode = inode, .start = first, .end = last, .mode = mode};
}
constexpr FileLock exclusive = bytes(0, 9, Mode::exclusive), shared = bytes(0, 9, Mode::shared),
                   unlock = bytes(0, 9, Mode::none);

// A coordinator's table, with clerks that apply each answer at once.
struct Service {
  Service() { table.begin(epoch); }

  template <class Call>
  lock::FileLockAnswer send(LeaseNumber from, Call call) {
    call.call = call.done_below = CallNumber{++calls[from]};
    FileLockTable::Output out;
    table.call(TimePoint{}, from, call, out);
    return out.answers.empty() ? lock::FileLockAnswer{.result = FileLockResult::again}
                               : out.answers[0].answer;
  }
  template <class Call>
  bool succeeds(LeaseNumber from, const Call& call) {
    return send(from, call).result == FileLockResult::ok;
  }
  bool set(LeaseNumber from, const FileLock& lock, bool wait = false) {
    return succeeds(from, lock::FileLockCall{.wait = wait, .lock = lock});
  }
  // Returns the mark under the lock.
  std::uint64_t lock_and_unlock(LeaseNumber from, FileLock lock) {
    EXPECT_TRUE(set(from, lock));
    const std::uint64_t under_lock = mark(from);
    lock.mode = Mode::none;
    EXPECT_TRUE(set(from, lock));
    return under_lock;
  }
  void gone(LeaseNumber lease, bool has_reported = true) {
    FileLockTable::Output out;
    table.gone(TimePoint{}, lease, has_reported, out);
  }
  std::uint64_t mark(LeaseNumber of) { return lock::file_lock_mark(epoch, CallNumber{calls[of]}); }
  std::uint64_t taken(LeaseNumber former = a, LeaseNumber asker = a2) {
    return send(asker, lock::FileLockInquiry{.holder = former}).lock.end;
  }

  FileLockTable table;
  std::map<LeaseNumber, std::uint64_t> calls;
};
struct FormerHoldsTest : testing::Test, Service {};

TEST_F(FormerHoldsTest, AReleasedLockCountsUpToItsRelease) {
  const std::uint64_t first = lock_and_unlock(a, exclusive);
  lock_and_unlock(b, exclusive);
  const std::uint64_t second = lock_and_unlock(a, exclusive);
  gone(a);
  EXPECT_EQ(taken(), first);
  lock_and_unlock(b, shared);
  EXPECT_EQ(taken(), second);
}

TEST_F(FormerHoldsTest, AWaiterTakesTheLockAtTheEndOfTheLease) {
  ASSERT_TRUE(set(a, exclusive));
  ASSERT_FALSE(set(b, exclusive, /*wait=*/true));
  table.dying(a);
  gone(a);
  EXPECT_EQ(taken(), mark(a));
}

TEST_F(FormerHoldsTest, ADowngradeThatHasWaitedIsARelease) {
  ASSERT_TRUE(set(a, exclusive));
  const std::uint64_t under_lock = mark(a);
  ASSERT_TRUE(set(b, bytes(10, 19, Mode::exclusive)));
  ASSERT_FALSE(set(a, bytes(0, 19, Mode::shared), /*wait=*/true));
  ASSERT_TRUE(set(b, bytes(0, 19, Mode::none)));
  ASSERT_TRUE(set(b, shared));
  gone(a);
  EXPECT_EQ(taken(), under_lock);
}

TEST_F(FormerHoldsTest, TheSuccessorsOwnGrantsCountOnlyForOthers) {
  const std::uint64_t under_lock = lock_and_unlock(a, exclusive);
  gone(a);
  lock_and_unlock(a2, exclusive);
  EXPECT_EQ(taken(a, a2), 0u);
  EXPECT_EQ(taken(a, a3), under_lock);
}

TEST_F(FormerHoldsTest, AReclaimIsNoGrantAndNeitherIsATestThatFindsIt) {
  ASSERT_TRUE(set(a, exclusive));
  gone(a);
  ASSERT_TRUE(succeeds(a2, lock::FileLockReclaim{{.holder = a, .locks = {exclusive}}}));
  EXPECT_EQ(send(b, lock::FileLockCall{.kind = FileLockKind::test, .lock = shared}).lock,
            exclusive);
  gone(a2);
  EXPECT_EQ(taken(a, a3), 0u);
  EXPECT_TRUE(succeeds(a3, lock::FileLockReclaim{{.holder = a, .locks = {exclusive}}}));
  ASSERT_TRUE(set(a3, unlock));
  ASSERT_TRUE(set(b, shared));
  EXPECT_EQ(taken(a, a3), mark(a));
  EXPECT_EQ(taken(a2, a3), mark(a2));
}

TEST_F(FormerHoldsTest, ACopyIsNoGrantButIsHeld) {
  ASSERT_TRUE(set(a, exclusive));
  ASSERT_TRUE(succeeds(a2, lock::FileLockCopy{.holder = a, .locks = {exclusive}}));
  ASSERT_TRUE(set(a, unlock));
  gone(a);
  gone(a2);
  EXPECT_EQ(taken(a, a3), 0u);
  ASSERT_TRUE(set(b, shared));
  EXPECT_EQ(taken(a2, a3), mark(a2));
}

TEST_F(FormerHoldsTest, ADelegatedFileIsHeldUntilItsReturn) {
  ASSERT_TRUE(set(a, shared));
  ASSERT_TRUE(succeeds(a, lock::DelegationRequest{.inode = 1}));
  const CallNumber delegation{calls[a]};
  const std::uint64_t while_delegated = mark(a);
  ASSERT_FALSE(set(b, {.inode = 1, .is_flock = true, .mode = Mode::shared}));  // is deferred
  ASSERT_TRUE(succeeds(a, lock::DelegationReturn{.inode = 1, .delegation = delegation}));
  gone(a);
  EXPECT_EQ(taken(), while_delegated);
}

TEST_F(FormerHoldsTest, ADelegatedFileIsHeldUntilTheEnd) {
  ASSERT_TRUE(set(a, shared));
  ASSERT_TRUE(succeeds(a, lock::DelegationRequest{.inode = 1}));
  gone(a);
  EXPECT_EQ(taken(), 0u);
  ASSERT_TRUE(set(b, bytes(50, 50, Mode::shared)));
  EXPECT_EQ(taken(), mark(a));
}

TEST_F(FormerHoldsTest, ADelegationTakesAllLocks) {
  const std::uint64_t under_lock = lock_and_unlock(a, shared);
  gone(a);
  ASSERT_TRUE(set(b, shared));
  for (int i = 0; i < 3; ++i) ASSERT_TRUE(set(b, shared));
  EXPECT_EQ(taken(), 0u);
  FileLockTable::Output out;
  table.call(TimePoint{} + 1h, b, lock::DelegationRequest{CallNumber{99}, {}, 1}, out);
  ASSERT_EQ(out.answers.at(0).answer.result, FileLockResult::ok);
  EXPECT_EQ(taken(), under_lock);
}

TEST_F(FormerHoldsTest, ANewCoordinatorVouchesOnlyForItsOwnEpochs) {
  const std::uint64_t first = lock::file_lock_mark(epoch, CallNumber::none);
  table.inherited(a);
  table.reported(a, exclusive);
  table.begin(lock::Epoch{raw(epoch) + 1});
  gone(a);
  EXPECT_EQ(taken(), first - 1);
  ASSERT_TRUE(set(b, shared));
  EXPECT_GT(taken(), first);
}

TEST_F(FormerHoldsTest, AllOfAnUnknownLeaseCountsAsTakenUnlessItWasAlone) {
  table.inherited(a);
  gone(a, /*has_reported=*/false);
  EXPECT_EQ(taken(a), UINT64_MAX);
  EXPECT_EQ(taken(b), UINT64_MAX);
  table.was_alone(b);
  EXPECT_EQ(taken(b), 0u);
}

TEST_F(FormerHoldsTest, WhatIsForgottenCountsAsTaken) {
  const std::uint64_t under_lock = lock_and_unlock(a, exclusive);
  gone(a);
  for (std::uint64_t i = 0; i < FormerHolds::holds_max; ++i) {
    if (i + 1 == FormerHolds::holds_max) {
      EXPECT_EQ(taken(), 0u);
    }
    lock_and_unlock(b, bytes(0, 0, Mode::shared, /*inode=*/2 + i));
  }
  EXPECT_EQ(taken(), under_lock);
  for (std::uint64_t i = 0; i < FormerHolds::ended_leases_max; ++i) {
    lock_and_unlock(LeaseNumber{10 + i}, shared);
    gone(LeaseNumber{10 + i});
  }
  EXPECT_EQ(taken(), UINT64_MAX);
}

// Keeps each byte of each lock, with the last mark at which it was held.
class Model {
 public:
  void set(LeaseNumber by, const FileLock& lock, bool is_granted) {
    for (std::uint64_t byte = lock.start; byte <= lock.end; ++byte) {
      const Byte key{lock.inode, lock.is_flock, byte};
      // A flock conversion releases the old lock even if it is refused.
      if (is_granted || lock.is_flock) held_[by].erase({key, lock.owner});
      if (!is_granted || lock.mode == Mode::none) continue;
      held_[by][{key, lock.owner}] = lock.mode;
      for (const auto& [hold, mark] : last_held_[key]) {
        if (hold.first == by || lock::compatible(hold.second, lock.mode)) continue;
        taken_[hold.first][by] = std::max(taken_[hold.first][by], mark);
      }
    }
  }
  void reach(LeaseNumber lease, std::uint64_t mark) {
    for (const auto& [key, mode] : held_[lease]) last_held_[key.first][{lease, mode}] = mark;
  }
  std::uint64_t taken(LeaseNumber former, LeaseNumber asker) {
    std::uint64_t most = 0;
    for (const auto& [by, mark] : taken_[former]) most = std::max(most, by == asker ? 0 : mark);
    return most;
  }

 private:
  using Byte = std::tuple<std::uint64_t, bool, std::uint64_t>;
  std::map<LeaseNumber, std::map<std::pair<Byte, std::uint64_t>, Mode>> held_;
  std::map<Byte, std::map<std::pair<LeaseNumber, Mode>, std::uint64_t>> last_held_;
  std::map<LeaseNumber, std::map<LeaseNumber, std::uint64_t>> taken_;
};

// With four bytes, no lease has enough different ranges on a file for any to be merged.
TEST(FormerHolds, AgreeWithAModelAndErrOnlyUpwards) {
  int merged = 0, nonzero = 0;
  for (std::uint64_t seed = 1; seed <= 60; ++seed) {
    SeededRandom random(seed);
    const bool is_exact = seed % 2 == 0;
    const std::uint64_t size = is_exact ? 4 : 400;
    Service service;
    Model model;
    std::vector<LeaseNumber> live{a, b, a2}, ended;
    for (int step = 0; step < 600; ++step) {
      LeaseNumber& from = live[random.below(2) * random.below(3)];
      if (random.below(is_exact ? 40 : 200) == 0) {
        service.gone(from);
        if (service.calls[from] > 0) ended.push_back(from);
        from = LeaseNumber{10u + step};
      } else if (!ended.empty() && random.below(4) == 0) {
        const LeaseNumber former = ended[random.below(ended.size())];
        const std::uint64_t taken = service.taken(former, from), least = model.taken(former, from);
        ASSERT_TRUE(is_exact ? taken == least : taken >= least) << "seed " << seed;
        merged += taken > least;
        nonzero += taken > 0;
      } else {
        FileLock lock = bytes(random.below(size), 0, Mode(random.below(3)), random.below(2));
        lock.end = std::min(size - 1, lock.start + random.below(8));
        lock.owner = random.below(2);
        lock.is_flock = is_exact && random.below(4) == 0;
        if (lock.is_flock) lock.start = 0, lock.end = size - 1;
        model.set(from, lock, service.set(from, lock));
      }
      model.reach(from, service.mark(from));
    }
  }
  EXPECT_GT(merged, 0);
  EXPECT_GT(nonzero, 1000);
}

}  // namespace
}  // namespace plumeria::lockd::former_holds_test
