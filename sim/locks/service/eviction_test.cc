// An administrator's eviction (docs/design/leases.md, "Eviction"). These clerks ignore the notice,
// as that of a mount does whose write-back hangs.
#include <gtest/gtest.h>

#include "sim/locks/service/service_fixture.h"

namespace plumeria::lock_test::eviction_test {
namespace {

class EvictionTest : public ServiceTest {
 protected:
  // Client 0 has pinned the lock, and client 1 waits for it.
  void SetUp() override {
    make({.clients = 2});
    pin_ = acquire(0, lock_seven, Mode::exclusive).value();
    lease_ = holder().join_result().lease;
    wait_for(1, &waiting_, &is_granted_);
    ASSERT_FALSE(run_until([this] { return is_granted_; }, 5s));
  }
  clerk::Clerk& holder() { return world_->client(0).clerk(); }
  void evict(bool at_once) {
    sim::Node& node = world_->server_node();
    node.deliver(node.life(),
                 [this, at_once] { world_->server().evict(lease_, "order", at_once); });
  }

  clerk::Pin pin_;
  LeaseNumber lease_{};
  bool is_granted_ = false;
  TaskScope waiting_;
};

TEST_F(EvictionTest, TheLockChangesHandsOnlyAfterTheEvictedClerkHasStoppedUsingIt) {
  evict(/*at_once=*/false);
  ASSERT_TRUE(run_until([this] { return lease_status(lease_).is_evicted; }, 1s));
  ASSERT_TRUE(run_until([this] { return world_->client(0).suspensions() > 0; }, 5s));
  EXPECT_FALSE(is_granted_);
  EXPECT_EQ(world_->recoveries(), 0u);
  ASSERT_TRUE(run_until([this] { return is_granted_; }, 5s));
  EXPECT_EQ(world_->recoveries(), 1u);
  const std::vector<stats::Death> deaths = world_->server().status().deaths;
  ASSERT_EQ(deaths.size(), 1u);
  EXPECT_EQ(deaths[0].why, "order");
  EXPECT_TRUE(deaths[0].recovered_at);
}

TEST_F(EvictionTest, AtOnceItStillReplaysTheLogFirst) {
  world_->set_recovery_fails(true);
  evict(/*at_once=*/true);
  ASSERT_TRUE(run_until([this] { return lease_status(lease_).state == "recovering"; }, 500ms));
  EXPECT_FALSE(run_until([this] { return is_granted_; }, 5s));
  world_->set_recovery_fails(false);
  EXPECT_TRUE(run_until([this] { return is_granted_; }, 60s));
}

TEST_F(EvictionTest, TheServerNamesTheHolderAndTheWaiter) {
  const lock::Parties parties = world_->server().parties(lock_seven);
  ASSERT_EQ(parties.holders.size(), 1u);
  ASSERT_EQ(parties.waiters.size(), 1u);
  EXPECT_EQ(parties.holders[0].lease, lease_);
  EXPECT_GE(parties.waiters[0].since.value(), 4s);
  EXPECT_EQ(world_->client(1).clerk().pending_locks().size(), 1u);
}

}  // namespace
}  // namespace plumeria::lock_test::eviction_test
