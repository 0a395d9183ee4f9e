// Programs of different versions on one store (docs/design/versions.md).
#include <absl/strings/str_cat.h>
#include <gtest/gtest.h>

#include "sim/election/cluster.h"

namespace plumeria::election_test {
namespace {

// Mounts of both releases come and go, while coordinators change and are asked to upgrade.
class RandomReleases : public testing::TestWithParam<std::uint64_t> {
 protected:
  void ask_for_upgrade() {
    for (Lockd& one : cluster.lockds) {
      if (!one.coordinates()) continue;
      one.scope.spawn(Process::keep(one.candidate.locks().upgrade(own_release), &answer));
    }
  }
  bool is_old(const std::string& name) const {
    return cluster.network.release_of(name) < own_release;
  }
  bool has_old_mount_in_upgraded_store() const {
    const lock::View view = cluster.view();
    return view.release == own_release && std::ranges::any_of(view.leases, [this](const auto& one) {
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
INSTANTIATE_TEST_SUITE_P(Seeds, RandomReleases, testing::Range<std::uint64_t>(1, 31));

TEST_P(RandomReleases, NoOldMountSlipsIntoAnUpgradedStore) {
  sim::RandomStream random = cluster.simulation.stream("steps");
  cluster.add_coordinator("lockd");
  for (int step = 0; step < 4; ++step) {
    const std::string name = absl::StrCat("mount", step);
    if (random.below(2) == 0) cluster.network.set_release(name, previous_release);
    Mount& mount = cluster.start_mount(name);
    // The join and the upgrade race, in either order.
    cluster.run_until([&] { return mount.transport.connected(net::PeerId{1}); }, 1s);
    run_for(random.between(1us, 400us));
    ask_for_upgrade();
    run_for(1s);
    EXPECT_EQ(mount.joined.value().has_value(),
              !is_old(mount.name) || cluster.view().release < own_release);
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
  EXPECT_EQ(cluster.view().release, own_release);
}

}  // namespace
}  // namespace plumeria::election_test
