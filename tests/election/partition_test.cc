// Machines that half work, and never heal (docs/protocol.md, "Election", rules 11 and 14).
#include <absl/strings/str_cat.h>
#include <gtest/gtest.h>

#include <cstdlib>

#include "cluster.h"

namespace plumeria::election_test {
namespace {

// The machines below `sick` get broken links, one way or both, and may miss parts of the disk.
void break_links(Cluster& cluster, const std::vector<Mount*>& mounts, std::size_t sick,
                 sim::RandomStream& random) {
  std::vector<std::pair<std::string, bool>> without_disk;  // and whether without all of it
  for (std::size_t i = 0; i < sick; ++i) {
    for (std::size_t other = i + 1; other < mounts.size(); ++other) {
      const std::uint64_t ways = random.between(1, 3);
      if ((ways & 1) != 0) cluster.cut_machines(mounts[i]->name, mounts[other]->name);
      if ((ways & 2) != 0) cluster.cut_machines(mounts[other]->name, mounts[i]->name);
    }
    if (random.with_probability(1, 3)) {
      without_disk.emplace_back(mounts[i]->name, random.with_probability(1, 2));
    }
  }
  cluster.gate.holds = [without_disk](const Call& call) {
    return std::ranges::any_of(without_disk, [&](const auto& one) {
      return machine_of(call.by) == one.first &&
             (one.second || call.kind == Call::probe || call.kind == Call::fence);
    });
  };
}

void expect_progress_of_the_majority(std::uint64_t seed) {
  SCOPED_TRACE(absl::StrCat("seed ", seed));
  Cluster cluster(seed);
  sim::RandomStream random = cluster.simulation.stream("partition");
  std::vector<Mount*> mounts(random.between(3, 7));
  const std::size_t sick = random.between(1, (mounts.size() - 1) / 2);
  const std::size_t first = random.below(sick + 1);  // Its machine has the coordinator.
  for (std::size_t i = 0; i < mounts.size(); ++i) {
    const std::size_t at = (first + i) % mounts.size();
    mounts[at] = &cluster.add_mount(absl::StrCat("m", at), {.starts_candidates = true});
    cluster.run_for(random.between(1ms, 1000ms));
  }
  cluster.acquire(*mounts[0], contested);
  const LeaseNumber term = cluster.view().coordinator.lease;
  break_links(cluster, mounts, sick, random);
  cluster.acquire(*mounts.back(), contested, (2 + sick) * lease_time);
  const LeaseNumber last_term = cluster.view().coordinator.lease;
  EXPECT_EQ(last_term == term, first == sick) << "only a sick coordinator is to be replaced";
  cluster.run_for(3 * lease_time);
  EXPECT_EQ(cluster.view().coordinator.lease, last_term);
  for (std::size_t i = sick; i < mounts.size(); ++i) cluster.acquire(*mounts[i], contested, 1s);
}

TEST(Partition, TheMajorityGoesOnAndKeepsItsLeases) {
  const std::uint64_t seeds = std::getenv("PLUMERIA_LONG") != nullptr ? 2000 : 40;
  for (std::uint64_t seed = 1; seed <= seeds && !HasFailure(); ++seed) {
    expect_progress_of_the_majority(seed);
  }
}

TEST(Partition, ANewcomerReplacesACoordinatorThatServesNobody) {
  Cluster cluster;
  cluster.add_coordinator("first");
  cluster.network.cut_both("first", "a");
  cluster.add_mount("a", {.starts_candidates = true});
}

class HalfADisk : public testing::Test {
 protected:
  HalfADisk() { cluster.acquire(a, contested); }
  void miss_a_part(const std::string& who) {  // Empty: everybody.
    cluster.gate.holds = [who](const Call& call) {
      return (who.empty() || call.by == who) &&
             (call.kind == Call::probe || call.kind == Call::fence);
    };
  }

  Cluster cluster;
  Lockd& first = cluster.add_coordinator("first");
  Mount& a = cluster.add_mount("a", {.starts_candidates = true});
  Mount& b = cluster.add_mount("b", {.starts_candidates = true});
};

TEST_F(HalfADisk, Rule11_ACoordinatorThatCannotFenceIsReplaced) {
  miss_a_part("first");
  a.node.crash();
  cluster.acquire(b, contested);
  EXPECT_NE(cluster.view().coordinator.address, first.name);
}

TEST_F(HalfADisk, Rule14_AMountThatMissesTheDiskIsEvicted) {
  a.can_write_back = false;
  a.is_stalled = true;
  cluster.acquire(b, contested, 2 * lease_time);
}

TEST_F(HalfADisk, Rule14_ASuccessorGivesAMountTimeToConnectAgain) {
  a.is_stalled = true;
  first.node.crash();
  cluster.run_for(2 * lease_time);
  a.is_stalled = false;
  cluster.run_for(2 * lease_time);
  EXPECT_FALSE(a.is_lost);
}

TEST_F(HalfADisk, Rule14_NobodyIsBlamedIfAllMissIt) {
  miss_a_part("");
  a.can_write_back = false;
  a.is_stalled = true;
  b.want(contested);
  cluster.run_for(10 * lease_time);
  cluster.gate.holds = nullptr;
  cluster.run_for(2 * lease_time);  // The mount is slow to connect again.
  a.can_write_back = true;
  a.is_stalled = false;
  cluster.run_for(2 * lease_time);
  EXPECT_TRUE(b.holds(contested));
  EXPECT_FALSE(a.is_lost);
  EXPECT_EQ(cluster.lockds.size(), 1u);
}

}  // namespace
}  // namespace plumeria::election_test
