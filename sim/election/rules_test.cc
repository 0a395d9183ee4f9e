// One interleaving for each of the rules 1 to 12 of docs/design/election.md, "Fourteen rules". Rule
// 13 is in store_claim_test.cc.
#include <gtest/gtest.h>

#include "sim/election/cluster.h"

namespace plumeria::election_test {
namespace {

constexpr lock::LockName uncontested{lock::LockClass::inode, 8};

// Two lock servers and two mounts, of which the first holds the contested lock.
class Election : public testing::Test {
 protected:
  Election() { cluster.acquire(a, contested); }

  void hold(std::function<bool(const Call&)> calls) { cluster.gate.holds = std::move(calls); }
  void let_go() { cluster.gate.holds = nullptr; }
  bool wins(const Lockd& lockd) {
    return cluster.run_until([&] { return lockd.coordinates(); }, lease_time);
  }
  void expect_no_lease_lost() {
    EXPECT_FALSE(a.is_lost);
    EXPECT_FALSE(b.is_lost);
  }

  Cluster cluster;
  Lockd& first = cluster.add_coordinator("first");
  const LeaseNumber first_lease = cluster.view().coordinator.lease;
  Lockd& second = cluster.add_member("second");
  Mount& a = cluster.add_mount("a", {.starts_candidates = true});
  Mount& b = cluster.add_mount("b", {.starts_candidates = true});
};

TEST_F(Election, Rule01_ACoordinatorThatIsCutOffFromTheDiskRenewsNoLease) {
  // `first` and `a` reach each other, and nothing else.
  hold([](const Call& call) { return call.by == "first" || call.by == "a"; });
  cluster.network.cut_both("first", "b");
  cluster.network.cut_both("second", "a");
  ASSERT_TRUE(wins(second));
  cluster.acquire(b, contested);
  EXPECT_TRUE(first.coordinates()) << "it was not meant to notice";
  EXPECT_FALSE(a.clerk->lasts());
}

TEST_F(Election, Rule01_AJoinIsNotConfirmedFromMemoryEither) {
  // The lease is recorded, but the answer is lost, so the clerk asks again.
  Mount& c = cluster.start_mount("c");
  ASSERT_TRUE(cluster.run_until([&] { return cluster.view().leases.size() == 4; }, 1s));
  cluster.network.cut("first", "c");
  cluster.run_for(100ms);
  hold([](const Call& call) { return call.by == "first" || call.by == "c"; });
  cluster.network.break_connections("first", "c");
  cluster.run_for(100ms);
  cluster.network.heal();
  cluster.run_for(lease_time);
  EXPECT_FALSE(c.is_joined());
}

TEST_F(Election, Rule02_ANewCoordinatorLeavesTheLogsOfLivingMountsAlone) {
  first.node.crash();
  cluster.acquire(b, contested);
  cluster.run_for(2 * lease_time);
  EXPECT_TRUE(second.coordinates());
  EXPECT_EQ(cluster.calls(Call::read_log, "second"), 0u);
}

TEST_F(Election, Rule03_AClaimEndsNoLeaseOfAMount) {
  // The machine of `first` and `a` falls silent, but `a` goes on using its lock.
  first.node.pause();
  hold([](const Call& call) { return call.by == "a"; });
  cluster.network.cut_both("second", "a");
  ASSERT_TRUE(wins(second));
  EXPECT_EQ(cluster.view().find(a.lease())->state, lock::LeaseState::live);
  EXPECT_GT(cluster.acquire(b, contested), lease_time * 99 / 100);
  EXPECT_FALSE(b.is_lost);
}

TEST_F(Election, Rule04_ALateClaimDeposesNobody) {
  Lockd& third = cluster.add_member("third");
  hold([](const Call& call) { return call.by == "second" && call.kind == Call::write_view; });
  first.node.crash();
  ASSERT_TRUE(wins(third));
  const LeaseNumber winner = cluster.view().coordinator.lease;
  cluster.run_for(1s);
  ASSERT_EQ(cluster.calls(Call::admit, "second"), 1u) << "it was meant to claim too";
  let_go();
  cluster.run_for(lease_time);
  EXPECT_EQ(cluster.view().coordinator.lease, winner);
  EXPECT_TRUE(cluster.disk.is_admitted(winner)) << "both have tried this number";
  EXPECT_TRUE(second.has_groups());
}

TEST_F(Election, Rule04_ACandidateOutlivesTheFenceOfTheNumberThatItTried) {
  Lockd& third = cluster.add_member("third");
  hold([](const Call& call) { return call.by == "second" && call.kind == Call::admit; });
  first.node.crash();
  ASSERT_TRUE(wins(third));
  const LeaseNumber tried = cluster.view().coordinator.lease;
  cluster.run_for(500ms);
  ASSERT_EQ(cluster.calls(Call::admit, "second"), 1u) << "it was meant to claim too";
  third.candidate.stop();
  ASSERT_TRUE(cluster.run_until([&] { return cluster.disk.is_fenced(tried); }, 1s));
  let_go();
  EXPECT_TRUE(wins(second));
  EXPECT_GT(cluster.view().coordinator.lease, tried);
}

TEST_F(Election, Rule05_NoReplayBeginsBeforeTheFormerReplayerIsFenced) {
  hold([&](const Call& call) {
    return (call.kind == Call::read_log && call.by == "first") ||
           (call.kind == Call::fence && call.lease == first_lease);
  });
  a.node.crash();
  b.want(contested);
  ASSERT_TRUE(cluster.run_until([&] { return cluster.calls(Call::read_log, "first") > 0; }, 20s));
  first.node.pause();
  ASSERT_TRUE(wins(second));
  cluster.run_for(lease_time);
  EXPECT_EQ(cluster.calls(Call::read_log, "second"), 0u);
  EXPECT_NE(cluster.view().find(first_lease), nullptr) << "a third would not fence it";
  EXPECT_FALSE(b.holds(contested));
  let_go();
  cluster.acquire(b, contested);
  EXPECT_TRUE(cluster.disk.is_fenced(first_lease));
  EXPECT_EQ(cluster.view().find(first_lease), nullptr);
  EXPECT_EQ(cluster.calls(Call::unbind, "second"), 1u);
}

TEST_F(Election, Rule06_ANewCoordinatorServesWhileItsFenceHangs) {
  hold([](const Call& call) { return call.kind == Call::fence; });
  first.node.crash();
  EXPECT_LT(cluster.acquire(b, contested), 3s);
  cluster.run_for(2 * lease_time);
  EXPECT_EQ(a.suspensions + b.suspensions, 0);
  EXPECT_EQ(cluster.calls(Call::fence, "second"), 1u);
}

TEST_F(Election, Rule07_ACoordinatorWhoseWriteIsFencedStepsDown) {
  first.node.pause();
  ASSERT_TRUE(cluster.run_until([&] { return cluster.disk.is_fenced(first_lease); }, lease_time));
  cluster.run_for(2 * lease_time);
  first.node.resume();
  EXPECT_TRUE(cluster.run_until([&] { return first.has_groups(); }, 2s));
  cluster.acquire(b, contested);
  EXPECT_TRUE(second.coordinates());
  expect_no_lease_lost();
}

TEST_F(Election, Rule08_ACoordinatorThatWasCutOffExpiresNobody) {
  hold([](const Call&) { return true; });
  cluster.network.cut_both("first", "a");
  cluster.network.cut_both("first", "b");
  cluster.run_for(3 * lease_time);
  let_go();                         // The disk is back before the clerks are.
  cluster.run_for(lease_time / 8);  // too short for a ballot
  cluster.network.heal();
  cluster.acquire(b, contested);
  EXPECT_EQ(cluster.view().coordinator.lease, first_lease);
  expect_no_lease_lost();
}

TEST_F(Election, Rule09_AStallOfTheViewIsNotTakenForADeadCoordinator) {
  const auto is_beat = [](const Call& call) {
    return call.kind == Call::write_view && call.by == "first";
  };
  hold(is_beat);
  cluster.run_for(250ms);  // The candidate reads the last beat before the stall.
  hold([](const Call&) { return true; });
  cluster.run_for(3 * lease_time);
  hold(is_beat);  // The readers are served first, and find that beat again.
  cluster.run_for(250ms);
  let_go();
  cluster.acquire(b, contested);
  EXPECT_EQ(cluster.view().coordinator.lease, first_lease);
  EXPECT_EQ(cluster.lockds.size(), 2u) << "a mount has started a candidate";
  expect_no_lease_lost();
}

TEST_F(Election, Rule10_NoMountIsEvictedWhileAPartOfTheDiskIsDown) {
  hold([](const Call& call) { return call.kind == Call::probe; });
  a.can_write_back = false;
  b.want(contested);
  cluster.run_for(200s);
  expect_no_lease_lost();
  let_go();
  cluster.run_for(30s);
  EXPECT_FALSE(a.is_lost) << "it needs time to write back";
  EXPECT_TRUE(cluster.run_until([&] { return a.is_lost; }, 60s)) << "but not for ever";
}

TEST_F(Election, Rule10_NoMountIsEvictedWhileADiscardMakesProgress) {
  a.can_write_back = false;
  a.is_discarding = true;
  b.want(contested);
  cluster.run_for(200s);
  expect_no_lease_lost();
  a.is_discarding = false;
  EXPECT_TRUE(cluster.run_until([&] { return a.is_lost; }, 60s));
}

TEST_F(Election, Rule11_MountsReplaceAWinnerThatTheyCannotReach) {
  cluster.network.cut_both("second", "a");
  cluster.network.cut_both("second", "b");
  first.node.crash();
  ASSERT_TRUE(wins(second));
  cluster.acquire(b, contested);
  const lock::Coordinator replacement = cluster.view().coordinator;
  EXPECT_TRUE(replacement.is_provisional);
  cluster.run_for(10 * lease_time);
  EXPECT_EQ(cluster.view().coordinator.lease, replacement.lease) << "`second` has taken over again";
  expect_no_lease_lost();
}

TEST_F(Election, Rule11_TheSidesOfAPartitionDoNotTakeTurnsForEver) {
  cluster.network.cut_both("a", "b");
  second.node.crash();
  first.node.crash();
  a.want(uncontested);
  b.want(uncontested);
  EXPECT_TRUE(cluster.run_until([&] { return a.holds(uncontested) || b.holds(uncontested); },
                                4 * lease_time));
}

TEST_F(Election, Rule12_AMemberForgetsADeathThatWasNeverRecorded) {
  Lockd& third = cluster.add_member("third");
  const auto time_left = [&] { return first.candidate.status().locks.leases.at(0).left; };
  cluster.network.cut_both("first", "a");
  cluster.network.cut_both("b", "a");  // So its challenger loses.
  b.want(contested);
  ASSERT_TRUE(cluster.run_until([&] { return time_left() < 100ms; }, 2 * lease_time));
  hold([](const Call& call) { return call.by == "first"; });
  cluster.run_for(200ms);
  ASSERT_EQ(first.candidate.status().locks.expired, 1u);
  ASSERT_EQ(cluster.view().find(a.lease())->state, lock::LeaseState::live);
  first.node.crash();
  // The member gets groups only if it accepts the report of `a`.
  const auto serve_together = [](const Lockd& coordinator, const Lockd& member) {
    return coordinator.coordinates() && member.has_groups() &&
           member.candidate.member().status().epoch == coordinator.candidate.status().locks.epoch;
  };
  EXPECT_TRUE(cluster.run_until(
      [&] { return serve_together(second, third) || serve_together(third, second); }, lease_time));
  for (std::uint64_t i = 100; i < 120; ++i) cluster.acquire(a, {lock::LockClass::inode, i}, 1s);
  expect_no_lease_lost();
}

}  // namespace
}  // namespace plumeria::election_test
