// Programs of different versions on one store (docs/design/versions.md).
#include <absl/strings/str_cat.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "sim/election/cluster.h"

namespace plumeria::election_test {
namespace {

// The holder has a lock under the coordinator `old`. Newcomers speak another protocol.
class OtherProtocol : public testing::TestWithParam<std::uint64_t> {
 protected:
  OtherProtocol() {
    for (const char* name : {"new", "b", "c"}) cluster.network.protocol_of(name) = 1;
    cluster.acquire(holder, contested);
    cluster.run_for(cluster.simulation.stream("moment").between(3s, 6s));
  }
  void end_coordinator() {
    GetParam() % 2 == 0 ? old.candidate.stop() : old.node.crash();
    EXPECT_TRUE(cluster.run_until([&] { return !old.node.alive(); }, lease_time));
  }
  // The process of a mount ends if it cannot start.
  void expect_refusal_of(Mount& mount) {
    const auto is_refused = [&] { return mount.is_lost || (mount.joined && !*mount.joined); };
    EXPECT_TRUE(cluster.run_until(is_refused, lease_time));
    mount.node.crash();
  }
  void expect_holder_goes_on() {
    cluster.run_for(3 * lease_time);
    EXPECT_TRUE(holder.holds(contested));
    cluster.acquire(holder, {lock::LockClass::inode, 8}, 1s);
  }

  Cluster cluster{GetParam()};
  Lockd& old = cluster.add_coordinator("old");
  Mount& holder = cluster.add_mount("a", {.starts_candidates = true});
};
INSTANTIATE_TEST_SUITE_P(Seeds, OtherProtocol, testing::Range<std::uint64_t>(1, 7));

TEST_P(OtherProtocol, ACandidateThatHasMetTheCoordinatorDoesNotStand) {
  Lockd& newcomer = cluster.start_lockd("new");
  cluster.run_for(1s);
  EXPECT_THAT(newcomer.candidate.mismatch(), testing::HasSubstr("old speaks another protocol"));
  end_coordinator();
  EXPECT_FALSE(cluster.run_until([&] { return newcomer.coordinates(); }, 2 * lease_time));
  expect_holder_goes_on();
  EXPECT_EQ(holder.suspensions, 0);
}

TEST_P(OtherProtocol, AMajorityOfNewcomersNeitherJoinsNorChallenges) {
  Mount& b = cluster.start_mount("b", {.starts_candidates = true});
  cluster.start_mount("c", {.starts_candidates = true});
  cluster.run_for(1s);
  EXPECT_EQ(b.joined.value().error().code, Errc::version);
  expect_holder_goes_on();
  EXPECT_EQ(cluster.lockds.size(), 1u);
}

TEST_P(OtherProtocol, AWinnerResignsWhenTheHoldersTurnUp) {
  holder.node.pause();
  end_coordinator();
  cluster.run_for(1s);
  if (GetParam() % 3 != 0) cluster.add_coordinator("new");  // Else the mount starts one.
  Mount& b = cluster.add_mount("b", {.starts_candidates = true});
  b.want(contested);
  holder.node.resume();
  expect_refusal_of(b);
  expect_holder_goes_on();
}

TEST_P(OtherProtocol, DeadHoldersKeepNobodyOut) {
  Lockd& newcomer = cluster.start_lockd("new");
  cluster.run_for(1s);
  holder.node.crash();
  end_coordinator();
  EXPECT_TRUE(cluster.run_until([&] { return newcomer.coordinates(); }, lease_time + 1s));
  cluster.acquire(cluster.add_mount("b"), contested, lease_time + 2s);
}

TEST_P(OtherProtocol, ANewcomerThatTriesNowAndThenKeepsNoDeadLeaseAlive) {
  holder.node.crash();
  end_coordinator();
  cluster.add_coordinator("second");
  for (int attempt = 0; attempt * 4s < 2 * lease_time; ++attempt) {
    const std::string name = "new" + std::to_string(attempt);
    cluster.network.protocol_of(name) = 1;
    expect_refusal_of(cluster.start_mount(name));
    cluster.run_for(4s);
  }
  cluster.acquire(cluster.add_mount("d"), contested, 1s);
}

TEST_P(OtherProtocol, ANewcomerDoesNotUnseatACoordinatorWhoseHoldersAreDead) {
  Lockd& second = cluster.add_member("second");
  cluster.start_lockd("new");
  cluster.run_for(1s);
  holder.node.crash();
  end_coordinator();
  cluster.acquire(cluster.add_mount("d"), contested, lease_time + 2s);
  EXPECT_TRUE(second.coordinates());
}

// Mounts with random bits come and go, while coordinators change and are asked to upgrade.
class RandomFeatures : public testing::TestWithParam<std::uint64_t> {
 protected:
  void ask_for_upgrade() {
    for (Lockd& one : cluster.lockds) {
      if (!one.coordinates()) continue;
      one.scope.spawn(Process::keep(one.candidate.locks().upgrade(store_features), &answer));
    }
  }
  bool is_old(const std::string& name) const {
    return !has_all(cluster.network.features_of(name), store_features);
  }
  bool has_old_mount_in_upgraded_store() const {
    const lock::View view = cluster.view();
    return view.features != 0 && std::ranges::any_of(view.leases, [this](const auto& one) {
             return one.is_of_live_clerk() && is_old(one.label);
           });
  }
  void run_for(Duration time) {
    cluster.run_for(time);
    EXPECT_FALSE(has_old_mount_in_upgraded_store());
  }

  std::optional<Result<lockd::UpgradeReport>> answer;
  Cluster cluster{GetParam()};
};
INSTANTIATE_TEST_SUITE_P(Seeds, RandomFeatures, testing::Range<std::uint64_t>(1, 31));

TEST_P(RandomFeatures, NoOldMountSlipsIntoAnUpgradedStore) {
  sim::RandomStream random = cluster.simulation.stream("steps");
  cluster.network.draw_features(feature_quotas);  // It stands for any new store feature.
  cluster.add_coordinator("lockd");
  for (int step = 0; step < 4; ++step) {
    Mount& mount = cluster.start_mount(absl::StrCat("mount", step));
    // The join and the upgrade race, in either order.
    cluster.run_until([&] { return mount.transport.connected(net::PeerId{1}); }, 1s);
    run_for(random.between(1us, 400us));
    ask_for_upgrade();
    run_for(1s);
    EXPECT_EQ(mount.joined.value().has_value(),
              !is_old(mount.name) || cluster.view().features == 0);
    if (random.below(2) == 0) mount.node.crash();
    if (random.below(2) == 0) continue;
    cluster.lockds.back().candidate.stop();
    run_for(1s);
    cluster.add_coordinator(absl::StrCat("lockd", step));
  }
  for (Mount& mount : cluster.mounts) {
    if (mount.node.alive() && is_old(mount.name)) mount.node.crash();
  }
  run_for(6s);  // Their connections end, but not their leases.
  ask_for_upgrade();
  run_for(lease_time);
  EXPECT_EQ(cluster.view().features, store_features);
}

}  // namespace
}  // namespace plumeria::election_test
