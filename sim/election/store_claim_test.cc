// Rule 13 of docs/design/election.md, "Fourteen rules": fsck on a store that others can open too.
#include "file_system/fsck/repair/store_claim.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "file_system/fsck/repair/repair.h"
#include "file_system/fsck/scan/test_store.h"
#include "sim/election/cluster.h"

namespace plumeria::election_test {
namespace {

using testing::HasSubstr;

class ElectionAndFsck : public testing::Test {
 protected:
  ElectionAndFsck() { cluster.disk.set_image(fsck::test_store::TestStore().medium.image()); }
  ~ElectionAndFsck() override {
    if (tool.node.alive()) tool.node.crash();
  }

  fsck::StoreUse observe() {
    return cluster.simulation.run(tool.node, fsck::observe_use(tool.node.world(), tool.disk))
        .value();
  }
  void start_repair() {
    fsck::RepairOptions options{.tell = [](std::string_view) {}, .is_shared = true};
    tool.start(scope, fsck::repair(tool.node.world(), tool.disk, std::move(options)), repaired);
  }
  bool repair_ends() {
    return cluster.run_until([&] { return repaired.has_value(); }, 2 * lease_time);
  }
  // Returns when the repair holds the store, and waits to write to it.
  void start_slow_repair() {
    cluster.gate.holds = [](const Call& call) { return call.kind == Call::write; };
    start_repair();
    ASSERT_TRUE(cluster.run_until([&] { return cluster.calls(Call::write, "fsck") > 0; }, 20s));
  }

  Cluster cluster;
  Process& tool = cluster.start_process("fsck");
  std::optional<Result<fsck::RepairReport>> repaired;
  TaskScope scope;
};

TEST_F(ElectionAndFsck, Rule13_AStoreThatBeatsIsRefused) {
  Mount& a = cluster.add_mount("host:/mnt", {.starts_candidates = true});
  EXPECT_THAT(fsck::refuse_if_in_use(observe()).error().message(), HasSubstr("used by host:/mnt"));
  start_repair();
  ASSERT_TRUE(repair_ends());
  EXPECT_EQ(repaired->error().code, Errc::in_use);
  EXPECT_EQ(cluster.calls(Call::admit, "fsck"), 0u);
  EXPECT_FALSE(a.is_lost);
}

TEST_F(ElectionAndFsck, Rule13_AStoreWhoseMountsAreElectingIsRefusedToo) {
  cluster.add_mount("a", {.starts_candidates = true});
  cluster.lockds.front().node.pause();
  EXPECT_TRUE(observe().is_in_use);
}

TEST_F(ElectionAndFsck, Rule13_ARepairEndsNoLeaseBeforeItHasRunOut) {
  Lockd& first = cluster.add_coordinator("first");
  Mount& a = cluster.add_mount("a");
  first.node.crash();
  start_repair();
  ASSERT_TRUE(cluster.run_until([&] { return cluster.disk.is_fenced(a.lease()); }, 20s));
  EXPECT_FALSE(a.clerk->lasts());
  ASSERT_TRUE(repair_ends());
  EXPECT_EQ(repaired->value().losses, 1u);
  EXPECT_THAT(cluster.view().leases, testing::IsEmpty());
  EXPECT_EQ(cluster.view().coordinator.lease, LeaseNumber::none);
}

TEST_F(ElectionAndFsck, Rule13_ARepairKeepsCandidatesOut) {
  start_slow_repair();
  Lockd& lockd = cluster.start_lockd("lockd");
  Mount& a = cluster.start_mount("a", {.starts_candidates = true});
  cluster.run_for(3 * lease_time);
  EXPECT_EQ(lockd.candidate.role(), Role::waiting);
  EXPECT_EQ(cluster.lockds.size(), 1u);
  EXPECT_THAT(fsck::refuse_if_in_use(observe()).error().message(), HasSubstr("fsck --repair"));
  cluster.gate.holds = nullptr;
  ASSERT_TRUE(repair_ends());
  EXPECT_TRUE(repaired->has_value());
  EXPECT_LT(cluster.acquire(a, contested), 1s);
}

TEST_F(ElectionAndFsck, Rule13_ARepairThatWasStoppedIsFencedAndRecovered) {
  start_slow_repair();
  tool.node.pause();
  cluster.gate.holds = nullptr;
  Mount& a = cluster.start_mount("a", {.starts_candidates = true});
  cluster.acquire(a, contested);
  tool.node.resume();
  ASSERT_TRUE(repair_ends());
  EXPECT_FALSE(repaired->has_value());
  EXPECT_EQ(cluster.view().leases.size(), 2u);
}

TEST_F(ElectionAndFsck, Rule13_NoMountJoinsBeforeADeposedHolderIsFenced) {
  fsck::StoreClaim claim(tool.node.world(), tool.disk);
  ASSERT_TRUE(cluster.simulation.run(tool.node, claim.take(observe(), "removal")).has_value());
  tool.node.pause();
  cluster.gate.holds = [](const Call& call) { return call.kind == Call::fence; };
  cluster.add_coordinator("lockd");
  Mount& a = cluster.start_mount("a");
  cluster.run_for(lease_time);
  EXPECT_FALSE(a.is_joined());
  cluster.gate.holds = nullptr;
  tool.node.resume();
  cluster.acquire(a, contested, 1s);
  EXPECT_TRUE(claim.is_deposed());
  tool.node.crash();
}

TEST_F(ElectionAndFsck, Rule13_ACheckRightAfterTheLastUnmountWaitsInsteadOfRefusing) {
  Mount& a = cluster.add_mount("a", {.starts_candidates = true});
  ASSERT_TRUE(cluster.simulation.run(a.node, a.clerk->leave()).has_value());
  a.node.crash();
  const Duration begun = cluster.simulation.now();
  EXPECT_FALSE(observe().is_in_use);
  EXPECT_LT(cluster.simulation.now() - begun, 2s);
}

}  // namespace
}  // namespace plumeria::election_test
