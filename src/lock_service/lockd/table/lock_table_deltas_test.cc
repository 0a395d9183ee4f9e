#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>
#include <gtest/gtest.h>

#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "lock_service/lockd/table/lock_table.h"
#include "runtime/base/number.h"

namespace plumeria::lockd::lock_table_deltas_test {
namespace {

constexpr LockName name{lock::LockClass::inode, 1};
constexpr std::uint64_t base = 5;
constexpr std::uint64_t plain = 9;  // the lease without the feature

lock::Delta delta_with(std::uint64_t serial) { return {.base = base, .serial = serial}; }

// Each step returns what the table has decided, as text.
class AttachedDeltasTest : public ::testing::Test {
 protected:
  AttachedDeltasTest() { table_.start_granting(now_, out_); }

  std::string request(std::uint64_t from, Mode mode, std::uint64_t sequence = 1,
                      std::optional<lock::Delta> copy = {}) {
    return send(from, {name, Sequence{sequence}, mode, false, {}, from != plain, std::move(copy)});
  }
  std::string send(std::uint64_t from, const lock::Request& item) {
    table_.request(now_, LeaseNumber{from}, item, out_);
    return decided();
  }
  std::string release(std::uint64_t from, lock::Release item) {
    item.name = name;
    item.sequence = Sequence{1};
    table_.release(now_, LeaseNumber{from}, item, out_);
    return decided();
  }
  std::string gone(std::uint64_t lease) {
    table_.gone(now_, LeaseNumber{lease}, out_);
    return decided();
  }
  // Lease 1 has had the lock, under fence number 1, and has left a delta behind.
  void attach() {
    request(1, Mode::exclusive);
    release(1, {.delta = delta_with(1), .image = lock::InodeImage{.fence = 1}});
  }

  std::string decided() {
    table_.check_invariants();
    std::vector<std::string> all;
    for (const Decision& one : std::exchange(out_, {})) {
      constexpr const char* kinds[] = {"grant", "refuse", "revoke", "expire", "recall"};
      std::string text = absl::StrCat(kinds[raw(one.kind)], " ", raw(one.lease));
      if (one.kind == Decision::Kind::grant) absl::StrAppend(&text, " ", mode_name(one.mode));
      if (one.cargo.delta) absl::StrAppend(&text, " delta ", one.cargo.delta->serial);
      if (one.cargo.image) text += " image";
      if (one.may_transfer) text += " may transfer";
      all.push_back(std::move(text));
    }
    return absl::StrJoin(all, ", ");
  }

  LockTable table_{{}};
  TimePoint now_{};
  Decisions out_;
};

TEST_F(AttachedDeltasTest, ARevokeAllowsADeltaOnlyIfTheNextHolderTakesIt) {
  request(1, Mode::exclusive);
  EXPECT_EQ(request(2, Mode::exclusive), "revoke 1 may transfer");
  request(plain, Mode::exclusive);
  EXPECT_EQ(release(1, {}), "grant 2 exclusive, revoke 2");
}

TEST_F(AttachedDeltasTest, AReaderGetsTheDeltaWithAnExclusiveGrant) {
  attach();
  EXPECT_EQ(request(2, Mode::shared), "grant 2 exclusive delta 1 image");
  EXPECT_EQ(request(2, Mode::shared), "grant 2 exclusive delta 1") << "a retry";
}

TEST_F(AttachedDeltasTest, ReadersShareTheLockOnceAReleaseNamesAHigherVersion) {
  attach();
  request(2, Mode::shared);
  request(3, Mode::shared);
  EXPECT_EQ(release(2, {.keep = Mode::shared, .version = base + 1}), "grant 3 shared");
}

TEST_F(AttachedDeltasTest, AGrantThatNobodyWantedLeavesTheDeltaButNotTheImage) {
  attach();
  request(2, Mode::exclusive);
  release(2, {.version = base});
  EXPECT_EQ(request(3, Mode::shared), "grant 3 exclusive delta 1");
}

TEST_F(AttachedDeltasTest, ARequestThatOvertakesItsReleaseBringsTheDelta) {
  request(1, Mode::exclusive);
  request(2, Mode::exclusive);
  EXPECT_EQ(request(1, Mode::exclusive, 2, delta_with(1)),
            "grant 2 exclusive delta 1, revoke 2 may transfer");
}

TEST_F(AttachedDeltasTest, TheOldCopyOfOneThatHoldsNothingIsNotAttached) {
  request(2, Mode::shared);
  EXPECT_EQ(request(1, Mode::shared, 2, delta_with(1)), "grant 1 shared");
}

TEST_F(AttachedDeltasTest, ASharedHolderAttachesNothing) {
  request(1, Mode::shared);
  release(1, {.delta = delta_with(1)});
  EXPECT_FALSE(table_.has_delta(name));
}

TEST_F(AttachedDeltasTest, ASerialOfTheFutureDoesNotDisplaceLaterDeltas) {
  table_.forget(lock::GroupSet().set());
  table_.reported_delta(LeaseNumber{1}, {name, delta_with(50)});
  table_.start_granting(now_, out_);
  request(1, Mode::exclusive);
  release(1, {.delta = delta_with(3)});
  request(2, Mode::exclusive);
  release(2, {.delta = delta_with(2)});
  EXPECT_EQ(request(3, Mode::exclusive), "grant 3 exclusive delta 2");
}

TEST_F(AttachedDeltasTest, AKeeperOfManyDeltasHandsOverThroughTheDiskUntilSomeAreCommitted) {
  LockName other = name;
  const auto hold_and_release = [&](lock::Release item) {
    send(1, {other, Sequence{1}, Mode::exclusive, false, {}, true});
    table_.release(now_, LeaseNumber{1}, item, out_);
  };
  for (std::size_t i = 0; i < AttachedDeltas::kept_to_transfer_max; ++i) {
    ++other.number;
    hold_and_release({.name = other, .sequence = Sequence{1}, .delta = delta_with(1)});
  }
  request(1, Mode::exclusive);
  EXPECT_EQ(request(2, Mode::exclusive), "revoke 1");
  hold_and_release({.name = other, .sequence = Sequence{1}, .version = base + 1});
  EXPECT_EQ(request(1, Mode::exclusive), "grant 1 exclusive, revoke 1 may transfer");
}

TEST_F(AttachedDeltasTest, TheDuplicateOfAnOldReleaseBringsNoImage) {
  attach();
  attach();  // Both messages come again, and the second grant has another fence number.
  EXPECT_EQ(request(2, Mode::exclusive), "grant 2 exclusive delta 1");
}

TEST_F(AttachedDeltasTest, TheDeltaOfADyingLeaseIsNotTaken) {
  request(1, Mode::exclusive);
  table_.dying(now_, LeaseNumber{1}, out_);
  release(1, {.delta = delta_with(1)});
  EXPECT_FALSE(table_.has_delta(name));
}

TEST_F(AttachedDeltasTest, TheDeltaOutlivesItsHolderButNotAllItsKeepers) {
  attach();
  request(2, Mode::exclusive);
  request(3, Mode::exclusive);
  EXPECT_EQ(gone(2), "grant 3 exclusive delta 1");
  gone(1);
  EXPECT_TRUE(table_.has_delta(name));
  gone(3);
  EXPECT_FALSE(table_.has_delta(name));
}

TEST_F(AttachedDeltasTest, ARebuildKeepsTheNewestCopy) {
  attach();
  table_.forget(lock::GroupSet().set());
  table_.number_grants_from(100);
  EXPECT_FALSE(table_.has_delta(name));
  table_.reported_delta(LeaseNumber{1}, {name, delta_with(7)});
  request(2, Mode::shared, 1, delta_with(8));
  table_.reported_delta(LeaseNumber{3}, {name, delta_with(6)});
  table_.start_granting(now_, out_);
  EXPECT_EQ(decided(), "grant 2 exclusive delta 8");
}

TEST_F(AttachedDeltasTest, AClientWithoutTheFeatureWaitsUntilAKeeperHasCommitted) {
  attach();
  EXPECT_EQ(request(plain, Mode::shared), "recall 1");
  EXPECT_EQ(request(plain, Mode::shared), "recall 1") << "a retry";
  EXPECT_EQ(request(2, Mode::exclusive), "grant 2 exclusive delta 1 image, revoke 2");
  EXPECT_EQ(release(2, {.keep = Mode::shared, .version = base + 1}), "grant 9 shared");
}

TEST_F(AttachedDeltasTest, AClientWithoutTheFeatureIsRefusedWhenCommitsKeepFailing) {
  attach();
  request(plain, Mode::shared);
  now_ += 5s;
  for (const std::uint64_t keeper : {2u, 3u}) {
    request(keeper, Mode::exclusive);
    EXPECT_NE(release(keeper, {.version = base}).find("recall"), std::string::npos);
  }
  request(4, Mode::exclusive);
  EXPECT_EQ(release(4, {.version = base}), "refuse 9");
  EXPECT_TRUE(table_.has_delta(name));
}

TEST_F(AttachedDeltasTest, AClientWithoutTheFeatureDoesNotWaitForTheDead) {
  attach();
  request(plain, Mode::exclusive);
  EXPECT_EQ(gone(1), "grant 9 exclusive");
}

TEST_F(AttachedDeltasTest, ARangeWaitsForTheCommitAndATryIsRefused) {
  attach();
  EXPECT_EQ(send(2, {name, Sequence{1}, Mode::shared, true, {}, true}), "refuse 2");
  EXPECT_EQ(send(3, {name, Sequence{1}, Mode::exclusive, false, Range{0, 9}}), "recall 1");
}

TEST_F(AttachedDeltasTest, RangesThatWereFreedDuringARecallAreGrantedWhenTheDeltaIsGone) {
  table_.forget(lock::GroupSet().set());
  table_.number_grants_from(100);
  table_.reported_delta(LeaseNumber{1}, {name, delta_with(1)});
  table_.reported(LeaseNumber{2}, {name, Sequence{1}, Mode::exclusive, lock::all_bytes});
  table_.start_granting(now_, out_);
  EXPECT_EQ(send(3, {name, Sequence{1}, Mode::exclusive, false, Range{0, 9}}), "revoke 2");
  EXPECT_EQ(send(4, {name, Sequence{1}, Mode::exclusive, false, Range{10, 19}}), "revoke 2");
  EXPECT_EQ(release(2, {.range = lock::all_bytes}), "recall 1, recall 1");
  EXPECT_EQ(gone(1), "grant 3 exclusive, grant 4 exclusive");
}

// A rebuild in which lease 1 has reported the lock as exclusive, and lease 2 waits for it.
class ProvenLockTest : public AttachedDeltasTest {
 protected:
  ProvenLockTest() {
    table_.forget(lock::GroupSet().set());
    table_.number_grants_from(100);
    EXPECT_EQ(request(2, Mode::exclusive), "");
    EXPECT_EQ(report(1), "revoke 1 may transfer");
  }
  std::string report(std::uint64_t from) {
    table_.reported(LeaseNumber{from}, {name, Sequence{1}, Mode::exclusive});
    table_.prove(now_, name, Mode::exclusive, out_);
    return decided();
  }
  std::string end_with_a_late_keeper() {
    table_.reported_delta(LeaseNumber{4}, {name, delta_with(1)});
    table_.start_granting(now_, out_);
    return decided();
  }
  std::string tick_after(Duration duration) {
    table_.tick(now_ += duration, out_);
    return decided();
  }
};

TEST_F(ProvenLockTest, ItMovesWithItsDeltaAndAnOldReportDoesNotBringItBack) {
  EXPECT_EQ(release(1, {.delta = delta_with(2)}), "grant 2 exclusive delta 2");
  EXPECT_EQ(report(1), "");
  EXPECT_EQ(table_.mode_of(LeaseNumber{1}, name), Mode::none);
}

TEST_F(ProvenLockTest, ItWaitsForAllKeepersWhenItsHolderIsGone) {
  EXPECT_EQ(gone(1), "");
  EXPECT_EQ(end_with_a_late_keeper(), "grant 2 exclusive delta 1");
}

TEST_F(ProvenLockTest, ItWaitsForAllKeepersWhenTheKnownOnesAreGone) {
  release(2, {});
  release(1, {.delta = delta_with(2)});
  gone(1);
  EXPECT_EQ(request(3, Mode::exclusive), "");
  EXPECT_EQ(end_with_a_late_keeper(), "grant 3 exclusive delta 1");
}

TEST_F(ProvenLockTest, TheRevokeDeadlineBeginsWhenTheRebuildEnds) {
  EXPECT_EQ(tick_after(100s), "revoke 1 may transfer");
  table_.start_granting(now_, out_);
  EXPECT_EQ(tick_after(50s), "revoke 1 may transfer");
  EXPECT_EQ(tick_after(10s), "expire 1 may transfer");
}

}  // namespace
}  // namespace plumeria::lockd::lock_table_deltas_test
