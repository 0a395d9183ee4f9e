// What a lock server grants before every lease has reported (docs/design/lock-servers.md, "Proven
// locks").
#include <gtest/gtest.h>

#include "schema/lock/open_locks.h"
#include "sim/locks/service/service_fixture.h"

namespace plumeria::lock_test::rebuild_test {
namespace {

constexpr LockName open_seven{lock::LockClass::open, 7};
constexpr LockName location_seven{lock::LockClass::open, lock::location_lock_bit | 7};

class RebuildTest : public ServiceTest {
 protected:
  void take(int client, LockName name, Mode mode) { ASSERT_TRUE(acquire(client, name, mode)); }
  void restart_without(int client) {
    world_->client(client).node().pause();
    world_->crash_server();
    world_->start_server();
  }
  bool is_rebuilding() { return world_->server().status().rebuilding; }
};

TEST_F(RebuildTest, AnExclusiveLockOfASurvivorKeepsMoving) {
  make({.clients = 3, .lease = 20s});
  take(1, lock_seven, Mode::exclusive);
  restart_without(0);
  take(2, lock_seven, Mode::shared);
  take(2, lock_seven, Mode::exclusive);
  take(1, lock_seven, Mode::exclusive);
  EXPECT_TRUE(is_rebuilding());
}

TEST_F(RebuildTest, ASharedLockOfASurvivorIsGrantedOnlyShared) {
  make({.clients = 3, .lease = 20s});
  take(1, lock_seven, Mode::shared);
  restart_without(0);
  take(2, lock_seven, Mode::shared);
  EXPECT_TRUE(is_rebuilding());
  take(2, lock_seven, Mode::exclusive);
  EXPECT_EQ(world_->recoveries(), 1u);
}

TEST_F(RebuildTest, OpenLocksFollowTheInodeAndALateClerkDowngradesItsOwn) {
  make({.clients = 2, .lease = 20s});
  take(0, open_seven, Mode::exclusive);
  take(1, lock_seven, Mode::exclusive);
  restart_without(0);
  take(1, open_seven, Mode::shared);
  take(1, location_seven, Mode::shared);
  EXPECT_TRUE(is_rebuilding());
  world_->client(0).node().resume();
  world_->simulation().run_for(5s);
  EXPECT_FALSE(is_rebuilding());
  EXPECT_EQ(world_->client(0).clerk().held(open_seven), Mode::shared);
}

TEST_F(RebuildTest, OtherOpenLocksWait) {
  make({.clients = 2});
  restart_without(0);
  take(1, open_seven, Mode::shared);
  EXPECT_EQ(world_->recoveries(), 1u);
}

// The member hears at once that the lock has moved, and that the holder it knows of is gone.
TEST_F(RebuildTest, AFormerServerDoesNotGrantTheLockOfALeaseThatIsGone) {
  ServiceWorld& world = make({.clients = 3, .members = 1, .lease = 60s});
  LockName name = lock_seven;
  while (world.server().layout().of(name).server == 0) ++name.number;
  auto pin = acquire(0, name, Mode::exclusive);
  TaskScope scope;
  bool granted = false;
  wait_for(1, &scope, &granted, name);
  world.simulation().run_for(10ms);
  const std::string coordinator = world.server_node().name();
  world.network().cut_both(coordinator, world.client(1).node().name());
  world.network().cut_both(coordinator, world.member_node(0).name());
  world.simulation().run_for(5s);
  pin->drop();
  take(2, name, Mode::exclusive);
  world.client(0).abandon();
  world.simulation().run_for(1s);
  ASSERT_EQ(world.recoveries(), 1u);
  world.network().heal();
  world.network().cut_both(coordinator, world.client(1).node().name());
  world.simulation().run_for(10s);
  EXPECT_FALSE(granted);
}

}  // namespace
}  // namespace plumeria::lock_test::rebuild_test
