#include "lock_service/lockd/table/lock_table.h"

#include <gtest/gtest.h>

#include "runtime/base/number.h"
#include "runtime/base/testing/heap_size.h"

namespace plumeria::lockd::lock_table_test {
namespace {

constexpr LockName name{lock::LockClass::inode, 1};

LeaseNumber lease(std::uint64_t number) { return LeaseNumber{number}; }

class LockTableTest : public ::testing::Test {
 protected:
  LockTableTest() { table_.start_granting(now_, out_); }
  ~LockTableTest() override { table_.check_invariants(); }

  void request(std::uint64_t from, Mode mode, std::uint64_t sequence = 1, LockName which = name) {
    table_.request(now_, lease(from), {which, Sequence{sequence}, mode, false}, out_);
  }
  void release(std::uint64_t from, Mode keep, std::uint64_t sequence = 1) {
    table_.release(now_, lease(from), {name, Sequence{sequence}, keep}, out_);
  }
  std::size_t count(Decision::Kind kind) const {
    std::size_t count = 0;
    for (const Decision& decision : out_) count += decision.kind == kind;
    return count;
  }

  LockTable table_{{}};
  TimePoint now_{};
  Decisions out_;
};

TEST_F(LockTableTest, AllOfALeaseIsFoundWhetherOrNotItHasOnlyLocksOfPrograms) {
  constexpr LockName of_program{lock::LockClass::program, 5};
  for (std::uint64_t i = 1; i <= 100; ++i) request(1, Mode::shared, 1, {name.lock_class, i});
  request(2, Mode::shared, 1, of_program);
  request(3, Mode::shared, 1, of_program);
  request(3, Mode::shared);
  request(2, Mode::exclusive);
  table_.gone(now_, lease(2), out_);
  EXPECT_EQ(table_.waiting(), 0u);
  table_.gone(now_, lease(3), out_);
  EXPECT_FALSE(table_.has(of_program));
  EXPECT_EQ(table_.mode_of(lease(3), name), Mode::none);
}

TEST_F(LockTableTest, GrantsAreNumberedInTheirOrder) {
  table_.number_grants_from(100);
  request(1, Mode::exclusive);
  request(2, Mode::exclusive);
  request(1, Mode::exclusive);  // a repetition
  release(1, Mode::none);
  std::vector<std::pair<LeaseNumber, std::uint64_t>> grants;
  for (const Decision& decision : out_) {
    if (decision.kind == Decision::Kind::grant) grants.push_back({decision.lease, decision.fence});
  }
  const std::vector<std::pair<LeaseNumber, std::uint64_t>> expected = {
      {lease(1), 101}, {lease(1), 101}, {lease(2), 102}};
  EXPECT_EQ(grants, expected);
}

TEST_F(LockTableTest, TellsWhoHoldsAndWhoWaitsInWhichOrder) {
  const LockName mine{lock::LockClass::program, 7};
  now_ = TimePoint(5s);
  request(3, Mode::shared, 1, mine);
  request(2, Mode::exclusive, 1, mine);
  now_ = TimePoint(9s);
  request(1, Mode::shared, 1, mine);
  request(1, Mode::shared, 2, name);
  const auto all = table_.parties(mine);
  EXPECT_EQ(table_.of_programs().size(), 1u);
  ASSERT_EQ(all.holders.size(), 1u);
  EXPECT_EQ(all.holders[0].lease, lease(3));
  EXPECT_EQ(all.holders[0].asked_to_keep, Mode::none);
  EXPECT_EQ(all.holders[0].since, TimePoint(5s));
  ASSERT_EQ(all.waiters.size(), 2u);
  EXPECT_EQ(all.waiters[0].lease, lease(2));
  EXPECT_EQ(all.waiters[1].lease, lease(1));
  EXPECT_EQ(all.waiters[1].since, TimePoint(9s));
}

TEST_F(LockTableTest, ATryOfADeadMountsOpenLockGivesWayToItsSuccessor) {
  constexpr LockName open{lock::LockClass::open, 5};
  request(1, Mode::shared, 1, open);
  table_.request(now_, lease(2), {open, Sequence{1}, Mode::exclusive, /*is_try=*/true}, out_);
  request(3, Mode::shared, 1, open);
  EXPECT_EQ(count(Decision::Kind::refused), 1u);
  EXPECT_EQ(table_.mode_of(lease(3), open), Mode::shared);
}

TEST_F(LockTableTest, NobodyIsAskedForTheSakeOfALeaseThatIsOver) {
  request(1, Mode::exclusive);
  request(2, Mode::exclusive);
  table_.dying(now_, lease(2), out_);
  EXPECT_EQ(table_.parties(name).holders.at(0).asked_to_keep, Mode::exclusive);
  EXPECT_EQ(table_.next_tick(), TimePoint::max());
}

TEST_F(LockTableTest, NobodyIsAskedOnceTheReaderBehindAWriterThatHasGoneIsServed) {
  request(1, Mode::shared);
  request(2, Mode::exclusive);
  request(3, Mode::shared);
  table_.dying(now_, lease(2), out_);
  EXPECT_EQ(table_.mode_of(lease(3), name), Mode::shared);
  EXPECT_EQ(table_.next_tick(), TimePoint::max());
}

TEST_F(LockTableTest, AllLocksOfALeaseGoWithItHoweverLongAgoTheyWereUsed) {
  constexpr std::uint64_t locks = 20'000;
  for (std::uint64_t i = 0; i < locks; ++i) {
    table_.request(now_, lease(1 + i % 2),
                   {{lock::LockClass::inode, i}, Sequence{i + 1}, Mode::exclusive, false}, out_);
  }
  table_.gone(now_, lease(1), out_);
  EXPECT_EQ(table_.locks(), locks / 2);
  EXPECT_EQ(table_.held_by(lease(2)), locks / 2);
}

TEST_F(LockTableTest, ALeaseThatHasReleasedOneOfTwoRangesIsGoneFromTheOther) {
  table_.forget(lock::GroupSet().set());
  table_.reported(lease(1), {name, Sequence{1}, Mode::exclusive, Range{1, 1}});
  table_.reported(lease(1), {name, Sequence{2}, Mode::exclusive, Range{2, 2}});
  table_.start_granting(now_, out_);
  EXPECT_EQ(table_.held_by(lease(1)), 2u);
  table_.release(now_, lease(1), {name, Sequence{1}, Mode::none, lock::all_bytes}, out_);
  EXPECT_EQ(table_.held_by(lease(1)), 1u);
  table_.check_invariants();
  table_.gone(now_, lease(1), out_);
  EXPECT_FALSE(table_.has(name));
}

// Its command may run for as long as it likes.
TEST_F(LockTableTest, AProgramIsNotHurried) {
  const LockName mine{lock::LockClass::program, 7};
  for (const LockName which : {mine, name}) {
    request(1, Mode::exclusive, 1, which);
    request(2, Mode::exclusive, 1, which);
  }
  for (int second = 0; second < 200; ++second) table_.tick(now_ += 1s, out_);
  for (const Decision& decision : out_) {
    EXPECT_TRUE(decision.kind != Decision::Kind::expire || decision.name == name);
  }
  EXPECT_GT(count(Decision::Kind::expire), 0u);
}

TEST_F(LockTableTest, ADeadlineForProgramsEndsOnlyWhoKeepsAnotherWaitingThatLong) {
  const LockName mine{lock::LockClass::program, 7};
  table_.set_program_deadline(10s);
  table_.forget(lock::GroupSet().set());
  for (std::uint64_t i = 1; i <= 4; ++i) {
    table_.reported(lease(i), {mine, Sequence{1}, Mode::exclusive, Range{i, i}});
  }
  table_.start_granting(now_, out_);
  const auto ask = [&](std::uint64_t from, std::uint64_t byte) {
    table_.request(now_, lease(from), {mine, Sequence{2}, Mode::shared, false, Range{byte, byte}},
                   out_);
  };
  ask(11, 1);
  ask(2, 2);  // It waits for itself.
  ask(13, 3);
  table_.tick(now_ += 9s, out_);
  EXPECT_EQ(count(Decision::Kind::expire), 0u);
  table_.release(now_, lease(13), {mine, Sequence{2}, Mode::none, lock::all_bytes}, out_);
  ask(14, 4);
  table_.tick(now_ += 2s, out_);
  ASSERT_EQ(count(Decision::Kind::expire), 1u);
  EXPECT_EQ(out_.back().lease, lease(1));
}

TEST_F(LockTableTest, AHolderDoesNotEscapeTheDeadlineBehindItsOwnRequests) {
  const LockName mine{lock::LockClass::program, 7};
  table_.set_program_deadline(10s);
  table_.forget(lock::GroupSet().set());
  table_.reported(lease(1), {mine, Sequence{1}, Mode::shared, Range{1, 1}});
  table_.start_granting(now_, out_);
  const auto ask = [&](std::uint64_t from, std::uint64_t sequence, Range range) {
    table_.request(now_, lease(from), {mine, Sequence{sequence}, Mode::exclusive, false, range},
                   out_);
  };
  ask(1, 2, {1, 2});
  ask(1, 3, {2, 3});
  table_.tick(now_ += 20s, out_);
  ask(2, 1, {3, 3});
  table_.tick(now_ += 9s, out_);
  EXPECT_EQ(count(Decision::Kind::expire), 0u);
  table_.tick(now_ += 2s, out_);
  ASSERT_EQ(count(Decision::Kind::expire), 1u);
  EXPECT_EQ(out_.back().lease, lease(1));
}

TEST_F(LockTableTest, ModesThatGoTogetherAreGrantedTogether) {
  struct Row {
    Mode held, wanted;
    bool granted;
    Mode keep;
  };
  constexpr Row rows[] = {
      {Mode::shared, Mode::shared, true, Mode::none},
      {Mode::shared, Mode::exclusive, false, Mode::none},
      {Mode::exclusive, Mode::shared, false, Mode::shared},
      {Mode::exclusive, Mode::exclusive, false, Mode::none},
  };
  std::uint64_t number = 10;
  for (const Row& row : rows) {
    const LockName which{lock::LockClass::inode, ++number};
    request(1, row.held, 1, which);
    out_.clear();
    request(2, row.wanted, 1, which);
    ASSERT_EQ(out_.size(), 1u);
    EXPECT_EQ(out_[0].kind, row.granted ? Decision::Kind::grant : Decision::Kind::revoke);
    EXPECT_EQ(out_[0].mode, row.granted ? row.wanted : row.keep);
  }
}

TEST_F(LockTableTest, FiveThousandReadersAreRevokedByOneWriter) {
  for (std::uint64_t i = 1; i <= 5000; ++i) request(i, Mode::shared);
  EXPECT_EQ(count(Decision::Kind::grant), 5000u);
  out_.clear();
  request(6000, Mode::exclusive);
  EXPECT_EQ(count(Decision::Kind::revoke), 5000u);
  out_.clear();
  for (std::uint64_t i = 1; i <= 5000; ++i) release(i, Mode::none);
  ASSERT_EQ(out_.size(), 1u);
  EXPECT_EQ(out_[0].lease, lease(6000));
}

TEST_F(LockTableTest, ReadersBehindAWriterWaitAndAreThenGrantedTogether) {
  request(1, Mode::shared);
  request(2, Mode::exclusive);
  request(3, Mode::shared);
  request(4, Mode::shared);
  EXPECT_EQ(count(Decision::Kind::grant), 1u);
  release(1, Mode::none);
  EXPECT_EQ(count(Decision::Kind::grant), 2u);
  release(2, Mode::shared);
  EXPECT_EQ(count(Decision::Kind::grant), 4u);
}

TEST_F(LockTableTest, ReleasesOfOneGrantMayBeDoubledAndReordered) {
  request(1, Mode::exclusive);
  release(1, Mode::none);
  release(1, Mode::shared);  // was sent before
  EXPECT_EQ(table_.mode_of(lease(1), name), Mode::none);
  request(1, Mode::exclusive, 2);
  release(1, Mode::none, 1);
  EXPECT_EQ(table_.mode_of(lease(1), name), Mode::exclusive);
}

TEST_F(LockTableTest, ARequestSaysThatItsSenderHoldsNothing) {
  request(1, Mode::shared);
  request(2, Mode::exclusive);
  request(1, Mode::exclusive, 2);  // its release is still on the way
  EXPECT_EQ(table_.mode_of(lease(2), name), Mode::exclusive);
  EXPECT_TRUE(table_.waits(lease(1), name));
  request(1, Mode::shared, 1);  // an old duplicate changes nothing
  EXPECT_TRUE(table_.waits(lease(1), name));
}

TEST_F(LockTableTest, RevokesAreRepeatedThenTheHolderIsReported) {
  request(1, Mode::exclusive);
  request(2, Mode::exclusive);
  std::size_t revokes = 0;
  for (out_.clear(); count(Decision::Kind::expire) == 0; out_.clear()) {
    ASSERT_LT(now_, TimePoint{70s});
    now_ = table_.next_tick();
    table_.tick(now_, out_);
    revokes += count(Decision::Kind::revoke);
    if (count(Decision::Kind::expire) > 0) break;
  }
  EXPECT_GE(now_, TimePoint{60s});
  EXPECT_GT(revokes, 25u);
  EXPECT_EQ(out_[0].lease, lease(1));
}

TEST_F(LockTableTest, ALockOfOneHolderIsSmall) {
  constexpr std::uint64_t locks = 100'000;
  const std::size_t before = heap_size();
  for (std::uint64_t number = 2; number < 2 + locks; ++number) {
    request(1, Mode::exclusive, number, {lock::LockClass::inode, number});
    out_.clear();
  }
  EXPECT_LE((heap_size() - before) / locks, 55u);
  EXPECT_EQ(table_.held_by(lease(1)), locks);
  request(2, Mode::shared, 1, {lock::LockClass::inode, 7});
  ASSERT_EQ(count(Decision::Kind::revoke), 1u);
  EXPECT_EQ(out_.back().sequence, Sequence{7});
}

}  // namespace
}  // namespace plumeria::lockd::lock_table_test
