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

TEST_P(OtherProtocol, ANewcomerDoesNotUnseatACoordinatorWhoseHoldersAreDead) {
  Lockd& second = cluster.add_member("second");
  cluster.start_lockd("new");
  cluster.run_for(1s);
  holder.node.crash();
  end_coordinator();
  cluster.acquire(cluster.add_mount("d"), contested, lease_time + 2s);
  EXPECT_TRUE(second.coordinates());
}

}  // namespace
}  // namespace plumeria::election_test
