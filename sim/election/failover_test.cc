// How coordinators come and go, and how long clerks wait meanwhile.
#include <absl/strings/str_cat.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "node/serve/vacancy_watch.h"
#include "sim/election/cluster.h"

namespace plumeria::election_test {
namespace {

MountOptions with_candidates() { return {.starts_candidates = true}; }

// Each seed strikes at another moment between two beats and two renewals.
class Failover : public testing::TestWithParam<std::uint64_t> {
 protected:
  void add_mounts(int count = 2) {
    a = &cluster.add_mount("a", with_candidates());
    b = &cluster.add_mount("b", with_candidates());
    for (int i = 2; i < count; ++i) cluster.add_mount(absl::StrCat("mount", i), with_candidates());
    cluster.acquire(*a, contested);
    cluster.run_for(cluster.simulation.stream("moment").between(3s, 6s));
  }
  void expect_lock_within(Duration limit) {
    EXPECT_LT(cluster.acquire(*b, contested) / 1ms, limit / 1ms);
    cluster.run_for(lease_time);
    EXPECT_EQ(a->suspensions + b->suspensions, 0);
    EXPECT_EQ(cluster.running_candidates(), running_afterwards);
  }

  Cluster cluster{GetParam()};
  Mount *a = nullptr, *b = nullptr;
  std::size_t running_afterwards = 1;
};
INSTANTIATE_TEST_SUITE_P(Seeds, Failover, testing::Range<std::uint64_t>(1, 13));

TEST_P(Failover, AMemberReplacesAKilledCoordinatorWithinThreeSeconds) {
  Lockd& first = cluster.add_coordinator("first");
  cluster.add_member("second");
  add_mounts();
  first.node.crash();
  expect_lock_within(3s);
  EXPECT_EQ(cluster.lockds.size(), 2u) << "a mount has started a candidate";
}

TEST_P(Failover, MountsReplaceAKilledCoordinatorWithinThreeSeconds) {
  add_mounts();
  cluster.lockds.front().node.crash();
  expect_lock_within(3s + process_start_time);
}

// So many mounts notice a silent crash only at their next renewals.
TEST_P(Failover, FewOfManyMountsStartACandidate) {
  add_mounts(64);
  ASSERT_EQ(cluster.lockds.size(), 1u);
  cluster.lockds.front().node.crash();
  expect_lock_within(6s);
  EXPECT_LE(cluster.lockds.size() - 1, 16u) << "candidates";
}

TEST_P(Failover, TheLastOfManyMountsStartsACandidateWithinItsLease) {
  add_mounts(64);
  cluster.lockds.front().node.crash();
  for (Mount& mount : cluster.mounts) {
    if (&mount != b) mount.node.crash();
  }
  ASSERT_TRUE(cluster.run_until([&] { return cluster.lockds.back().coordinates(); }, lease_time));
  cluster.acquire(*b, contested);
  EXPECT_FALSE(b->is_lost);
}

TEST_P(Failover, MountsReplaceAStoppedCoordinatorAsFast) {
  add_mounts();
  cluster.lockds.front().node.pause();
  running_afterwards = 2;
  expect_lock_within(3s + process_start_time);
  cluster.lockds.front().node.resume();
  cluster.run_for(1s);
  EXPECT_EQ(cluster.running_candidates(), 1u);
}

TEST_P(Failover, ACoordinatorThatHasLostOnlyTheDiskIsReplacedAlthoughItKeepsGranting) {
  Lockd& first = cluster.add_coordinator("first");
  add_mounts();
  cluster.gate.holds = [](const Call& call) { return call.by == "first"; };
  for (int i = 0; i < 200; ++i) {
    cluster.acquire(i % 2 == 0 ? *b : *a, contested);
    cluster.run_for(50ms);
  }
  EXPECT_NE(cluster.view().coordinator.address, first.name);
  EXPECT_EQ(a->suspensions + b->suspensions, 0);
}

TEST_P(Failover, ACoordinatorThatResignsIsReplacedAtOnce) {
  Lockd& first = cluster.add_coordinator("first");
  cluster.add_member("second");
  add_mounts();
  first.candidate.stop();
  cluster.run_for(1ms);
  expect_lock_within(1s);
  EXPECT_TRUE(first.ended.value().has_value());
  EXPECT_EQ(cluster.view().coordinator.address, "second");
}

TEST_P(Failover, TheLocksOfAKilledMountWaitForItsLease) {
  add_mounts();
  a->node.crash();
  expect_lock_within(lease_time + 100ms);
}

TEST_P(Failover, TwoMountsThatStartAtOnceEndWithOneCoordinator) {
  a = &cluster.start_mount("a", with_candidates());
  b = &cluster.start_mount("b", with_candidates());
  EXPECT_TRUE(cluster.run_until([&] { return a->is_joined() && b->is_joined(); }, 200ms));
  expect_lock_within(10ms);
  EXPECT_EQ(cluster.lockds.size(), 2u);
  EXPECT_EQ(raw(cluster.view().epoch), 1u);
}

TEST_P(Failover, APermanentCandidateTakesOverFromAProvisionalOne) {
  add_mounts();
  Lockd& permanent = cluster.start_lockd("permanent");
  ASSERT_TRUE(cluster.run_until([&] { return permanent.coordinates(); }, lease_time / 3));
  expect_lock_within(1s);
  EXPECT_TRUE(cluster.lockds.front().ended.value().has_value());
}

TEST_P(Failover, AClerkWithAListOfAddressesFollowsTheCoordinator) {
  Lockd& first = cluster.add_coordinator("first");
  cluster.add_member("second");
  add_mounts();
  b = &cluster.add_mount("listing", {.addresses = {"absent", "second", "first"}});
  cluster.acquire(*b, {lock::LockClass::inode, 8}, 1s);
  first.node.crash();
  expect_lock_within(3500ms);
}

TEST(Provisional, EndsSoonAfterItsLastClerkAndLeavesNothingToWaitFor) {
  Cluster cluster;
  Mount& a = cluster.add_mount("a", with_candidates());
  ASSERT_TRUE(cluster.simulation.run(a.node, a.clerk->leave()).has_value());
  a.node.crash();
  cluster.run_for(700ms);
  EXPECT_EQ(cluster.running_candidates(), 1u);
  cluster.run_for(700ms);
  EXPECT_EQ(cluster.running_candidates(), 0u);
  EXPECT_THAT(cluster.view().leases, testing::IsEmpty());
  Mount& b = cluster.start_mount("b", with_candidates());
  EXPECT_LT(cluster.acquire(b, contested), 2 * process_start_time);
}

TEST(Provisional, WaitsForItsStarterButNotForEver) {
  Cluster cluster;
  cluster.start_provisional("nobody", {});
  cluster.run_for(lease_time * 4 / 10);
  EXPECT_EQ(cluster.running_candidates(), 1u);
  cluster.run_for(lease_time * 2 / 10);
  EXPECT_EQ(cluster.running_candidates(), 0u);
}

TEST(Provisional, LeavesTheLeaseOfItsKilledStarterToASuccessor) {
  const lock::LockName name{lock::LockClass::inode, 7};
  Cluster cluster;
  Mount& a = cluster.add_mount("a", with_candidates());
  cluster.acquire(a, name);
  a.node.crash();
  cluster.run_for(lease_time + 2s);
  EXPECT_EQ(cluster.running_candidates(), 0u);
  EXPECT_NE(cluster.view().find(a.lease()), nullptr);
  cluster.acquire(cluster.add_mount("b", with_candidates()), name);
  EXPECT_EQ(cluster.view().find(a.lease()), nullptr);
}

TEST(Provisional, EndsAlthoughAReplayKeepsFailingSoThatARepairCanRun) {
  Cluster cluster;
  cluster.silence_limit = {};
  Mount& a = cluster.add_mount("a", with_candidates());
  a.node.crash();
  cluster.disk.fail_next(sim::DiskOperation::read, Errc::io, 1000);
  cluster.run_for(lease_time + 2s);
  EXPECT_EQ(cluster.running_candidates(), 0u);
  EXPECT_NE(cluster.view().find(a.lease()), nullptr);
}

TEST(Replays, RunSideBySideAndUnbindOnlyAtTheirEnd) {
  Cluster cluster;
  cluster.silence_limit = {};
  cluster.add_coordinator("first");
  Mount& a = cluster.add_mount("a");
  Mount& b = cluster.add_mount("b");
  cluster.gate.holds = [](const Call& call) { return call.kind == Call::read_log; };
  a.node.crash();
  b.node.crash();
  cluster.run_for(lease_time + 2s);
  EXPECT_EQ(cluster.calls(Call::read_log, "first"), 2u);
  cluster.gate.holds = nullptr;
  cluster.run_for(1s);
  EXPECT_EQ(cluster.view().find(a.lease()), nullptr);
  EXPECT_EQ(cluster.view().find(b.lease()), nullptr);
  EXPECT_EQ(cluster.calls(Call::unbind, "first"), 1u);
}

TEST(Inheritance, ASuccessorWithShorterLeasesWaitsForTheLongerOnes) {
  Cluster cluster;
  Lockd& first = cluster.add_coordinator("first");
  Lockd& second = cluster.start_lockd("second", lease_time / 5);
  Mount& a = cluster.add_mount("a");
  Mount& b = cluster.add_mount("b");
  cluster.acquire(a, contested);
  cluster.run_for(lease_time);
  EXPECT_TRUE(first.coordinates()) << "it beats by its own duration";
  a.node.pause();
  first.node.crash();
  EXPECT_GT(cluster.acquire(b, contested), lease_time);
  EXPECT_TRUE(second.coordinates());
  cluster.run_for(1s);
  EXPECT_EQ(cluster.view().lease_duration, lease_time / 5);
}

TEST(Finder, AmongManyLeasesOnlyAnUnansweredRenewalMakesItReadTheView) {
  constexpr std::size_t few = serve::VacancyWatch::few_leases_max;
  const TimePoint now(1s);
  for (const std::size_t leases : {few, few + 1}) {
    lockd::Sighting sighting;
    while (sighting.view.leases.size() < leases) sighting.view.add(lock::LeaseRecord());
    sighting.view.coordinator.lease = LeaseNumber{1};
    serve::VacancyWatch watch(lease_time, 0);
    EXPECT_FALSE(watch.saw(now, sighting, {}).has_value());
    watch.sent(now, LeaseNumber{2}, /*is_about_lease=*/false);
    EXPECT_EQ(watch.next_look(now, /*is_connected=*/true) == TimePoint::max(), leases > few);
    EXPECT_TRUE(watch.next_look(now, /*is_connected=*/false) < now + 1s);
    watch.sent(now, LeaseNumber{2}, /*is_about_lease=*/true);
    EXPECT_TRUE(watch.next_look(now, /*is_connected=*/true) < now + 1s);
  }
}

// The view names no coordinator, as after a resignation. In epoch 0 a clerk's rank among the others
// is the upper half of its random number.
TEST(Finder, ClerksReportAVacancyInWavesThatDouble) {
  struct Row {
    std::uint64_t clerks, epoch, upper_half;
    std::int64_t delay_ms;
  };
  constexpr Row rows[] = {{0, 0, 999, 0},       {4, 0, 999, 0},        {1000, 0, 3, 0},
                          {1000, 0, 4, 500},    {1000, 0, 7, 500},     {1000, 0, 8, 1000},
                          {1000, 0, 999, 4000}, {5000, 0, 4999, 4000}, {1000, 1, 3, 1000}};
  for (const Row& row : rows) {
    lockd::Sighting sighting;
    sighting.view.epoch = lock::Epoch{row.epoch};
    sighting.view.lease_duration = lease_time;
    while (sighting.view.leases.size() < row.clerks) sighting.view.add(lock::LeaseRecord());
    serve::VacancyWatch watch(lease_time, row.upper_half << 32);
    Duration delay{};
    while (delay < lease_time && !watch.saw(TimePoint(1s) + delay, sighting, false)) delay += 100ms;
    EXPECT_EQ(whole_milliseconds(delay), row.delay_ms)
        << row.upper_half << " among " << row.clerks << " in epoch " << row.epoch;
  }
}

TEST(Finder, ReadsNoViewWhileTheCoordinatorAnswers) {
  Cluster cluster;
  cluster.add_coordinator("first");
  cluster.add_mount("a");
  cluster.run_for(1s);
  int reads = 0;
  cluster.gate.holds = [&reads](const Call& call) {
    if (call.by == "a") ++reads;
    return false;
  };
  cluster.run_for(10 * lease_time);
  EXPECT_EQ(reads, 0);
}

}  // namespace
}  // namespace plumeria::election_test
