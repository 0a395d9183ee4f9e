// Machines that half work or leave (docs/design/election.md, "The ballot" and "Handing over").
// Random partitions of whole clusters are in sim/cluster/faults/lasting_faults.h.
#include <absl/strings/str_cat.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "sim/election/cluster.h"

namespace plumeria::election_test {
namespace {

TEST(Partition, ANewcomerReplacesACoordinatorThatServesNobody) {
  Cluster cluster;
  cluster.add_coordinator("first");
  cluster.network.cut_both("first", "a");
  cluster.add_mount("a", {.starts_candidates = true});
}

// The provisional coordinator is on the machine of `a`, which holds the contested lock.
class Machines : public testing::Test {
 protected:
  Machines() { cluster.acquire(a, contested); }
  Mount& add(const std::string& name) {
    return cluster.add_mount(name, {.starts_candidates = true});
  }
  std::string machine() const { return machine_of(cluster.view().coordinator.address); }
  bool moves_to(const std::string& name, Duration limit) {
    return cluster.run_until([&] { return machine() == name; }, limit);
  }
  void unmount(Mount& mount) {
    EXPECT_TRUE(cluster.simulation.run(mount.node, mount.clerk->leave()).has_value());
    cluster.simulation.run(mount.node,
                           dynamic_cast<serve::CoordinatorFinder&>(*mount.route).leave());
    mount.node.crash();
  }
  void expect_calm_on(const std::string& name) {
    EXPECT_EQ(machine(), name);
    const LeaseNumber term = cluster.view().coordinator.lease;
    cluster.run_for(10 * lease_time);
    EXPECT_EQ(cluster.view().coordinator.lease, term);
    EXPECT_FALSE(a.is_lost || b.is_lost);
  }

  Cluster cluster;
  Mount& a = add("a");
  Mount& b = add("b");
  Lockd& first = cluster.lockds.front();
};

TEST_F(Machines, Rule11_ANewcomerThatEverybodyReachesTakesOver) {
  cluster.network.cut_both(first.name, "c");  // A firewall admits no new connections.
  add("c");
  expect_calm_on("c");
}

TEST_F(Machines, Rule11_OneMachineWithManyMountsDeposesNobody) {
  for (const char* name : {"c-1", "c-2", "c-3"}) {
    add(name);
    for (const char* other : {"a", "b"}) cluster.cut_machines(name, other);
  }
  expect_calm_on("a");
  EXPECT_GT(cluster.lockds.size(), 1u) << "it was meant to challenge";
}

TEST_F(Machines, Rule11_OnATieTheCoordinatorStays) {
  unmount(b);
  add("c");
  cluster.cut_machines("c", "a");
  expect_calm_on("a");
}

TEST_F(Machines, Rule11_AThirdMachineThatBothSidesReachBreaksATie) {
  add("c");
  cluster.cut_machines("a", "b");
  cluster.acquire(b, contested, 2 * lease_time);
  expect_calm_on("c");
}

TEST_F(Machines, Rule11_ReadersHaveNoVote) {
  Identity reader = Identity::trusted();
  reader.role = PeerRole::read_only;
  cluster.network.set_identity("c", reader);
  cluster.network.cut_both(first.name, "c");
  cluster.start_mount("c", {.starts_candidates = true});
  expect_calm_on("a");
}

// Otherwise `c` would win the next ballot for a provisional coordinator, and so on for ever.
TEST_F(Machines, Rule11_ALockdThatFewerMachinesReachLeavesAProvisionalCoordinatorAlone) {
  Mount& c = add("c");  // It goes on voting without a lease, as a mount that tries to join does.
  ASSERT_TRUE(cluster.simulation.run(c.node, c.clerk->leave()).has_value());
  cluster.network.cut_both("lockd", "c");
  Lockd& lockd = cluster.start_lockd("lockd");
  ASSERT_TRUE(cluster.run_until([&] { return lockd.has_groups(); }, lease_time));
  expect_calm_on("a");
  c.node.crash();
  EXPECT_TRUE(moves_to("lockd", lease_time));
}

// `c` could not follow the winner. So its vote would count for whoever listens at the address that
// it has last read, and for each challenger of that one, and the two would take turns for ever.
TEST_F(Machines, Rule11_AMountThatCannotReadTheViewHasNoVote) {
  Mount& c = add("c");
  ASSERT_TRUE(cluster.simulation.run(c.node, c.clerk->leave()).has_value());
  cluster.network.cut_both("lockd", "c");
  cluster.start_lockd("lockd");
  expect_calm_on("a");
  cluster.gate.holds = [](const Call& call) { return call.by == "c"; };
  cluster.network.break_connections(first.name, "c");  // That makes it read the view.
  EXPECT_TRUE(moves_to("lockd", 2 * lease_time));
  expect_calm_on("lockd");
}

TEST_F(Machines, TheLastUnmountOfAMachineHandsOverBeforeItReturns) {
  Mount& neighbour = add("a-second");
  unmount(a);
  expect_calm_on("a");
  unmount(neighbour);
  EXPECT_EQ(machine(), "b");
  cluster.acquire(b, contested, 100ms);
}

TEST_F(Machines, ACoordinatorThatIsStoppedServesUntilItsSuccessorIsReady) {
  first.candidate.stop();
  for (int i = 0; i < 100; ++i) {
    cluster.acquire(i % 2 == 0 ? b : a, contested, process_start_time / 2);
    cluster.run_for(20ms);
  }
  EXPECT_TRUE(first.ended.value().has_value());
  expect_calm_on("b");
}

TEST_F(Machines, ACoordinatorRecoversItsKilledStarterAndThenLeavesThatMachine) {
  a.node.crash();
  cluster.acquire(b, contested, lease_time + 100ms);
  EXPECT_TRUE(moves_to("b", lease_time));
}

TEST_F(Machines, AnAdministratorMovesTheOfficeButNotOutOfReach) {
  add("c");
  add("d");
  EXPECT_THAT(first.candidate.hand_over("e").error().what, testing::HasSubstr("c:/mnt"));
  cluster.cut_machines("b", "d");
  ASSERT_TRUE(first.candidate.hand_over("d").has_value());
  expect_calm_on("a");
  ASSERT_TRUE(first.candidate.hand_over("c").has_value());
  EXPECT_TRUE(moves_to("c", 2s));
  expect_calm_on("c");
}

TEST_F(Machines, ALockdThatHasHandedOverDoesNotTakeTheOfficeBack) {
  Lockd& lockd = cluster.add_coordinator("lockd");
  cluster.run_for(1s);
  ASSERT_TRUE(lockd.candidate.hand_over("b").has_value());
  ASSERT_TRUE(moves_to("b", 2s));
  expect_calm_on("b");
  ASSERT_TRUE(cluster.lockds.back().candidate.hand_over("lockd").has_value());
  EXPECT_TRUE(moves_to("lockd", 2s));
}

TEST_F(Machines, ACoordinatorEndsWhenItsMountsAndItsStoreAreGone) {
  cluster.gate.holds = [](const Call&) { return true; };
  cluster.run_for(10 * lease_time);
  EXPECT_TRUE(first.node.alive());
  a.node.crash();
  b.node.crash();
  cluster.run_for(4 * lease_time);
  EXPECT_EQ(cluster.running_candidates(), 0u);
}

TEST(Partition, ProgramsWithAListOfAddressesGetTheLockdThatTheyReach) {
  Cluster cluster;
  cluster.add_coordinator("first");
  cluster.add_member("second");
  Mount& program = cluster.add_mount("program", {.addresses = {"first", "second"}});
  for (const char* other : {"second", "program"}) cluster.network.cut_both("first", other);
  cluster.run_for(2 * lease_time);
  cluster.acquire(program, contested, 1s);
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

TEST_F(HalfADisk, Rule14_AMountThatMissesTheDiskLosesItsLease) {
  a.can_write_back = false;
  a.is_stalled = true;
  cluster.acquire(b, contested, lease_time + 100ms);
}

TEST_F(HalfADisk, Rule14_ItKeepsItsLeaseIfNobodyWaits) {
  a.is_stalled = true;
  first.node.crash();
  cluster.run_for(2 * lease_time);
  a.is_stalled = false;
  cluster.run_for(2 * lease_time);
  EXPECT_FALSE(a.is_lost);
}

TEST_F(HalfADisk, Rule14_AfterAShortPartitionItGetsTimeToConnectAgain) {
  a.can_write_back = false;
  a.is_stalled = true;
  b.want(contested);
  for (const char* other : {"first", "b"}) cluster.network.cut_both("a", other);
  cluster.run_for(lease_time * 7 / 10);
  cluster.network.heal();
  cluster.run_for(lease_time * 9 / 10);
  EXPECT_FALSE(a.is_lost);
  cluster.acquire(b, contested, lease_time / 2);
}

TEST_F(HalfADisk, Rule14_NobodyIsBlamedIfAllMissIt) {
  miss_a_part("");
  a.can_write_back = false;
  a.is_stalled = true;
  b.want(contested);
  cluster.run_for(10 * lease_time);
  cluster.gate.holds = nullptr;
  cluster.run_for(lease_time * 3 / 2);  // The mount is slow to connect again.
  a.can_write_back = true;
  a.is_stalled = false;
  cluster.run_for(2 * lease_time);
  EXPECT_TRUE(b.holds(contested));
  EXPECT_FALSE(a.is_lost);
  EXPECT_EQ(cluster.lockds.size(), 1u);
}

// A coordinator is often in trouble because the cluster is overloaded. A challenger on every
// machine would add to that load.
class ManyMachines : public testing::Test {
 protected:
  static constexpr std::size_t machines = 64;

  ManyMachines() {
    while (cluster.mounts.size() < machines)
      cluster.add_mount(absl::StrCat("m", cluster.mounts.size()), {.starts_candidates = true});
  }
  void expect_few_challengers_to_replace_it() {
    cluster.run_for(2 * lease_time);
    EXPECT_NE(cluster.view().coordinator.address, first.name);
    EXPECT_LE(cluster.lockds.size(), machines / 2);
    for (const Mount& mount : cluster.mounts) EXPECT_FALSE(mount.is_lost) << mount.name;
  }

  Cluster cluster;
  Lockd& first = cluster.add_coordinator("first");
};

TEST_F(ManyMachines, FewChallengeACoordinatorThatNobodyReaches) {
  for (const Mount& mount : cluster.mounts) cluster.network.cut_both(first.name, mount.name);
  expect_few_challengers_to_replace_it();
}

TEST_F(ManyMachines, FewChallengeACoordinatorThatCannotFence) {
  cluster.gate.holds = [](const Call& call) {
    return call.by == "first" && call.kind == Call::probe;
  };
  expect_few_challengers_to_replace_it();
}

}  // namespace
}  // namespace plumeria::election_test
