// Several lock servers (docs/design/lock-servers.md, "Several lock servers"), as they run in
// production, on simulated machines.
#include <gtest/gtest.h>

#include <algorithm>
#include <array>

#include "lock_service/lockd/members/groups.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/test_marks.h"
#include "schema/lock/layout.h"
#include "sim/locks/service/service_fixture.h"

namespace plumeria::lock_test::servers_test {
namespace {

Task<void> take_one(clerk::Clerk* clerk, LockName name, std::vector<clerk::Pin>* pins,
                    std::size_t* taken) {
  Task<Result<clerk::Pin>> taking = clerk->acquire(name, Mode::exclusive);
  auto pin = co_await taking;
  if (!pin) co_return;
  pins->push_back(std::move(*pin));
  ++*taken;
}

class ServersTest : public ServiceTest {
 protected:
  // A lock that server number `server` of the status has: 0 the coordinator, then as in the layout.
  LockName lock_of_server(std::size_t server, std::uint64_t from = 0) {
    const lock::Layout layout = world_->server().layout();
    for (std::uint64_t number = from;; ++number) {
      const LockName name{lock::LockClass::inode, number};
      if (layout.of(name).server == server) return name;
    }
  }
  std::size_t served_twice(std::uint64_t seed);
  // Client 0 has a lock of member 0 and client 1 waits for it. The member is stopped, and the
  // release comes to its socket; the others turn to the coordinator.
  LockName stop_member_with_a_waiter(TaskScope* scope);
  // Where member `index` is in the layout.
  std::size_t place_of(int index) {
    const auto& servers = world_->server().layout().servers;
    for (std::size_t i = 1; i < servers.size(); ++i) {
      if (servers[i].address == world_->member_node(index).name()) return i;
    }
    return servers.size();
  }
};

TEST_F(ServersTest, LocksAreSpreadOverAllServers) {
  ServiceWorld& world = make({.clients = 2, .members = 2});
  const lockd::LockServerStatus before = world.server().status();
  ASSERT_EQ(before.servers.size(), 3u);
  for (const lockd::ServerStatus& server : before.servers) EXPECT_GE(server.groups, 85u);
  for (std::uint64_t number = 0; number < 30; ++number) {
    EXPECT_TRUE(acquire(0, {lock::LockClass::inode, number}, Mode::exclusive).has_value());
    EXPECT_TRUE(acquire(1, {lock::LockClass::inode, number}, Mode::exclusive).has_value());
  }
  std::uint64_t grants = world.server().status().grants;
  for (int i = 0; i < 2; ++i) {
    EXPECT_GE(world.member(i).status().grants, 8u);
    grants += world.member(i).status().grants;
  }
  EXPECT_GE(grants, 60u);
}

LockName ServersTest::stop_member_with_a_waiter(TaskScope* scope) {
  const LockName name = lock_of_server(1);
  auto pin = acquire(0, name, Mode::exclusive);
  bool granted = false;
  wait_for(1, scope, &granted, name);
  world_->simulation().run_for(10ms);
  EXPECT_EQ(world_->member(0).status().waiting, 1u);
  world_->member_node(0).pause();
  pin->drop();
  EXPECT_TRUE(run_until([&] { return granted; }, 20s));
  return name;
}

TEST_F(ServersTest, AServerThatWasStoppedComesBackAsAnother) {
  ServiceWorld& world = make({.clients = 3, .members = 1});
  TaskScope scope;
  const LockName name = stop_member_with_a_waiter(&scope);
  EXPECT_EQ(world.server().status().servers.size(), 1u);
  EXPECT_EQ(world.client(1).clerk().held(name), Mode::exclusive);
  world.member_node(0).resume();
  EXPECT_TRUE(run_until([&] { return world.all_take_part(); }, 10s));
  EXPECT_EQ(world.client(1).clerk().held(name), Mode::exclusive);
  EXPECT_TRUE(acquire(2, name, Mode::exclusive).has_value());
}

// A server is stopped while a third one joins and gets some of its groups. When it continues, it
// finds releases in its sockets and makes stale grants. Returns how many locks two clients then
// both hold.
std::size_t ServersTest::served_twice(std::uint64_t seed) {
  ServiceWorld& world = make({.seed = seed, .clients = 2, .members = 2});
  EXPECT_TRUE(world.leave_member(1).has_value());
  constexpr std::size_t count = 40;
  std::vector<LockName> names;
  std::vector<clerk::Pin> pins[2];
  std::size_t taken = 0;
  TaskScope scope;
  const auto take = [&](int index, LockName name) {
    Machine& client = world.client(index);
    client.node().deliver(client.node().life(), [&, index, name] {
      scope.spawn(take_one(&client.clerk(), name, &pins[index], &taken));
    });
  };
  for (std::size_t i = 0; i < count; ++i) {
    names.push_back(lock_of_server(1, i == 0 ? 0 : names.back().number + 1));
    pins[0].push_back(*acquire(0, names.back(), Mode::exclusive));
    take(1, names.back());
  }
  world.simulation().run_for(10ms);
  EXPECT_EQ(world.member(0).status().waiting, count);
  world.member_node(0).pause();
  pins[0].clear();
  world.simulation().run_for(50ms);
  for (const LockName name : names) take(0, name);  // So both ask the new server.
  world.start_member(1);
  EXPECT_TRUE(run_until([&] { return world.member(1).status().groups > 0; }, 2s));
  world.simulation().run_for(200ms);
  world.member_node(0).resume();
  world.simulation().run_for(2ms);  // It sends before it learns of the change.
  const auto held_by = [&](int index, LockName name) {
    return world.client(index).clerk().held(name) == Mode::exclusive;
  };
  const auto twice = std::count_if(names.begin(), names.end(), [&](LockName name) {
    return held_by(0, name) && held_by(1, name);
  });
  if (twice > 0) return static_cast<std::size_t>(twice);
  const auto everybody_is_served = [&] {
    for (auto& of_client : pins) of_client.clear();
    return taken == 2 * count;
  };
  EXPECT_TRUE(run_until(everybody_is_served, 10s));
  EXPECT_EQ(world.server().status().expired, 0u);
  return 0;
}

TEST_F(ServersTest, TwoServersServeOneGroup) {
  const std::string_view mark = "clerk: a message of a server that does not have this lock";
  const std::uint64_t ignored = times_reached(mark);
  for (std::uint64_t seed = 1; seed <= 10; ++seed) EXPECT_EQ(served_twice(seed), 0u);
  EXPECT_GT(times_reached(mark), ignored);
}

using PlantedServersDeathTest = ServersTest;

TEST_F(PlantedServersDeathTest, BelievingAServerThatHadTheLockBeforeIsFound) {
  plant(Fault::old_server_believed);
  std::size_t twice = 0;
  for (std::uint64_t seed = 1; seed <= 10; ++seed) twice += served_twice(seed);
  EXPECT_GT(twice, 0u);
  plant(Fault::none);
}

// A client gets a lock from a server that has not had its first report yet; then the servers
// change, and the report that comes names that lock.
TEST(GroupsTest, AReportMayNameWhatWasGrantedHere) {
  sim::Simulation simulation(1);
  sim::SimNetwork network(simulation, {});
  sim::Node& node = simulation.add_node("lockd");
  sim::SimTransport transport(network, node);
  lockd::Groups groups(node.world(), transport, 60s,
                       [](LeaseNumber, const std::string& why) { ADD_FAILURE() << why; });
  constexpr LeaseNumber client{7};
  constexpr lock::Sequence first{1};
  const lock::Layout layout = lock::layout_of_one(lock::Epoch{1});
  groups.install(lock::Epoch{1}, layout, 0);
  groups.add(client, /*dying=*/false);
  groups.receive(client, lock::Epoch{1}, lock::Request{lock_seven, first, Mode::exclusive});
  EXPECT_EQ(groups.locks().mode_of(client, lock_seven), Mode::exclusive);
  groups.install(lock::Epoch{2}, layout, 0);
  groups.receive(client, lock::Epoch{2},
                 lock::Report{0, true, {{lock_seven, first, Mode::exclusive}}, {}});
  EXPECT_EQ(groups.locks().mode_of(client, lock_seven), Mode::exclusive);
  EXPECT_EQ(groups.reports().known(client), lock::Epoch{2});
}

TEST_F(ServersTest, ALockServerThatDiesTakesNoLockWithIt) {
  ServiceWorld& world = make({.clients = 2, .members = 2});
  const LockName name = lock_of_server(place_of(0));
  auto pin = acquire(0, name, Mode::exclusive);
  world.crash_member(0);
  bool granted = false;
  TaskScope scope;
  wait_for(1, &scope, &granted, name);
  world.simulation().run_for(8s);
  EXPECT_EQ(world.server().status().servers.size(), 2u);
  EXPECT_FALSE(granted);
  EXPECT_TRUE(pin->holds());
  pin->drop();
  EXPECT_TRUE(run_until([&] { return granted; }, 1s));
  EXPECT_EQ(world.server().status().expired, 0u);
}

// What the clerk held is known to nobody any more, so all locks that the dead server had wait for
// the replay of the clerk's log; the others do not.
TEST_F(ServersTest, ClerkAndLockServerDieTogether) {
  ServiceWorld& world = make({.clients = 2, .members = 1});
  const LockName of_dead = lock_of_server(1), of_coordinator = lock_of_server(0);
  {
    auto pin = acquire(0, of_dead, Mode::exclusive);
  }
  world.crash_client(0);
  world.crash_member(0);
  EXPECT_TRUE(acquire(1, of_coordinator, Mode::exclusive).has_value());
  EXPECT_EQ(world.recoveries(), 0u);
  EXPECT_TRUE(acquire(1, of_dead, Mode::exclusive).has_value());
  EXPECT_EQ(world.recoveries(), 1u);
}

TEST_F(ServersTest, TwoClerksAndALockServerDieTogether) {
  ServiceWorld& world = make({.clients = 3, .members = 2});
  std::vector<LockName> names;
  for (std::size_t server = 0; server < 3; ++server) {
    names.push_back(lock_of_server(server));
    names.push_back(lock_of_server(server, 1000));
  }
  for (std::size_t i = 0; i < names.size(); ++i) {
    auto pin = acquire(static_cast<int>(i % 2), names[i], Mode::exclusive);
    EXPECT_TRUE(pin.has_value());
  }
  world.crash_client(0);
  world.crash_client(1);
  world.crash_member(1);
  for (LockName name : names) EXPECT_TRUE(acquire(2, name, Mode::exclusive).has_value());
  EXPECT_EQ(world.recoveries(), 2u);
}

TEST_F(ServersTest, ServersRestartWithEmptyTablesUnderLoad) {
  ServiceWorld& world = make({.clients = 4, .members = 2, .locks = 20});
  world.start_workers();
  world.demand_progress(20, 10s);
  world.crash_member(0);
  world.start_member(0);
  world.demand_progress(20, 10s);
  world.crash_server();
  world.crash_member(1);
  world.simulation().run_for(1s);
  world.start_server();
  world.start_member(1);
  world.demand_progress(20, 20s);
  EXPECT_TRUE(run_until([&] { return world.server().status().servers.size() == 3; }, 10s));
  EXPECT_EQ(world.server().status().expired, 0u);
}

// Locks that stay where they are can be had all the time, even if a clerk cannot report; what has
// moved waits for it.
TEST_F(ServersTest, AChangeOfTheServersInterruptsOnlyWhatMoves) {
  ServiceWorld& world = make({.clients = 2, .members = 1, .lease = 10s});
  world.network().cut_both("client1", "server");
  world.network().cut_both("client1", "member0");
  const LockName stays = lock_of_server(0), moves = lock_of_server(1);
  ASSERT_TRUE(world.leave_member(0).has_value());
  Duration before = world.simulation().now();
  EXPECT_TRUE(acquire(0, stays, Mode::exclusive).has_value());
  EXPECT_LT(world.simulation().now() - before, Duration(5ms));
  before = world.simulation().now();
  EXPECT_TRUE(acquire(0, moves, Mode::exclusive).has_value());
  EXPECT_GT(world.simulation().now() - before, Duration(5s));
  EXPECT_EQ(world.recoveries(), 1u);
}

TEST_F(ServersTest, JoinAndLeaveUnderLoadCostMillisecondsOnly) {
  ServiceWorld& world = make({.clients = 4, .members = 3, .locks = 50});
  world.start_workers();
  world.demand_progress(20, 10s);
  for (int round = 0; round < 5; ++round) {
    for (int i = 0; i < 3; ++i) {
      ASSERT_TRUE(world.leave_member(i).has_value());
      world.demand_progress(5, 700ms);
      world.start_member(i);
      world.demand_progress(5, 700ms);
    }
  }
  EXPECT_EQ(world.server().status().expired, 0u);
}

TEST_F(ServersTest, ALeaseWhoseEndADeadCoordinatorHadNotRecordedLivesOnAtTheMembers) {
  ServiceWorld& world = make({.clients = 2, .members = 1, .silence_limit = {}});
  world.disk().fail_after(0, /*done=*/false);  // The coordinator cannot record the end at once.
  world.client(0).node().pause();
  ASSERT_TRUE(run_until([&] { return world.server().status().expired == 1; }, 10s));
  world.simulation().run_for(10ms);  // The member hears of it.
  world.crash_server();
  world.start_server();
  world.client(0).node().resume();
  world.simulation().run_for(5s);

  ASSERT_FALSE(world.client(0).is_lost());
  ASSERT_GT(world.server().layout().of_server(1).count(), 0u);
  const LockName name = lock_of_server(1);
  for (const int client : {0, 1, 0})
    EXPECT_TRUE(acquire(client, name, Mode::exclusive).has_value());
  EXPECT_EQ(world.server().status().expired, 0u);
}

// A clerk that cannot reach one lock server would hold up everybody who wants its locks there, so
// that server has to go, not the clerk.
TEST_F(ServersTest, AServerOutOfAClerksReachIsRemoved) {
  ServiceWorld& world = make({.clients = 2, .members = 1});
  const LockName name = lock_of_server(1);
  {
    auto pin = acquire(0, name, Mode::exclusive);
  }
  world.network().cut_both("client0", "member0");
  EXPECT_TRUE(acquire(1, name, Mode::exclusive).has_value());
  EXPECT_EQ(world.server().status().servers.size(), 1u);
  EXPECT_FALSE(world.client(0).is_lost());
  EXPECT_TRUE(run_until([&] { return !world.member(0).status().why_not.empty(); }, 1s));
  world.network().heal();
  EXPECT_TRUE(run_until([&] { return world.all_take_part(); }, 10s));
  EXPECT_EQ(world.server().status().expired, 0u);
}

// The mount that cannot reach it stays, so it would only be removed again.
TEST_F(ServersTest, AServerThatIsRemovedAgainAndAgainComesBackMoreAndMoreRarely) {
  ServiceWorld& world = make({.clients = 2, .members = 1});
  world.simulation().run_for(11min);
  world.network().cut_both("client0", "member0");
  const std::uint64_t before = world.server().status().epoch;
  world.simulation().run_for(10min);
  EXPECT_GT(world.server().status().epoch, before + 6);
  EXPECT_LT(world.server().status().epoch, before + 30);
  EXPECT_EQ(world.server().status().expired, 0u);
}

TEST_F(ServersTest, LocksOfProgramsAreSpreadAndTheirFencesGrowWhereverTheyMove) {
  ServiceWorld& world = make({.clients = 2, .members = 1, .programs = true});
  std::array<std::uint64_t, 40> fences{};
  const auto take_all = [&](int client) {
    clerk::Clerk& clerk = world.client(client).clerk();
    for (std::size_t i = 0; i < fences.size(); ++i) {
      const LockName name = clerk.program_lock({"t", std::to_string(i)});
      ASSERT_TRUE(acquire(client, name, Mode::exclusive).has_value());
      EXPECT_GT(clerk.fence(name), fences[i]);
      fences[i] = clerk.fence(name);
    }
  };
  take_all(0);
  EXPECT_GT(world.member(0).program_locks({}).locks.size(), 10u);
  EXPECT_GT(world.server().program_locks({}).locks.size(), 10u);
  world.crash_member(0);
  take_all(1);
  world.start_member(0);
  EXPECT_TRUE(run_until([&] { return world.all_take_part(); }, 10s));
  take_all(0);
}

TEST_F(ServersTest, ARevokeFindsAClerkWhoseConnectionHasBroken) {
  ServiceWorld& world = make({.clients = 2, .members = 1});
  const LockName name = lock_of_server(1);
  for (int round = 0; round < 10; ++round) {
    {
      auto pin = acquire(0, name, Mode::exclusive);
    }
    world.network().break_connections("client0", "member0");
    world.simulation().run_for(300ms);  // It connects again, and has nothing to say.
    const Duration before = world.simulation().now();
    EXPECT_TRUE(acquire(1, name, Mode::exclusive).has_value());
    EXPECT_LT(world.simulation().now() - before, Duration(100ms));
  }
}

// The holder never answers the revoke of a member, which has it evicted by the coordinator.
TEST_F(ServersTest, AHolderThatDoesNotGiveUpToAMemberLosesItsLease) {
  ServiceWorld& world = make({.clients = 2, .members = 1});
  const LockName name = lock_of_server(1);
  auto pin = acquire(0, name, Mode::exclusive);
  const Duration before = world.simulation().now();
  EXPECT_TRUE(acquire(1, name, Mode::exclusive).has_value());
  EXPECT_GT(world.simulation().now() - before, Duration(60s));
  EXPECT_LT(world.simulation().now() - before, Duration(70s));
  EXPECT_EQ(world.server().status().expired, 1u);
}

TEST_F(ServersTest, TheCoordinatorsDeadlineForProgramsHoldsOnEveryServer) {
  ServiceWorld& world = make({.members = 1, .program_deadline = 10s, .programs = true});
  for (const int server : {0, 1}) {
    LockName name{lock::LockClass::program, 0};
    while (world.server().layout().of(name).server != server) ++name.number;
    auto pin = acquire(server, name, Mode::exclusive);
    world.simulation().run_for(30s);  // Nobody waits yet.
    const Duration before = world.simulation().now();
    EXPECT_TRUE(acquire(2, name, Mode::exclusive).has_value());
    EXPECT_GT(world.simulation().now() - before, Duration(10s));
    EXPECT_LT(world.simulation().now() - before, Duration(15s));
  }
  EXPECT_EQ(world.server().status().expired, 2u);
}

// Stopped for longer than the revoke deadline, it has every reason to complain of a holder that it
// has not heard of since, and none of its complaints counts.
TEST_F(ServersTest, AServerThatWasStoppedEvictsNobody) {
  ServiceWorld& world = make({.clients = 2, .members = 1});
  TaskScope scope;
  const LockName name = stop_member_with_a_waiter(&scope);
  world.simulation().run_for(100s);
  world.member_node(0).resume();
  world.simulation().run_for(20s);
  EXPECT_EQ(world.server().status().expired, 0u);
  EXPECT_TRUE(acquire(0, name, Mode::exclusive).has_value());
}

TEST_F(ServersTest, FiftyClerksAndFiveServers) {
  ServiceWorld& world = make({.clients = 50, .members = 4, .workers = 2, .locks = 200});
  world.start_workers();
  world.demand_progress(10, 20s);
  world.crash_member(2);
  world.member_node(3).pause();
  for (int i = 0; i < 5; ++i) world.crash_client(i);
  for (int i = 0; i < 5; ++i) world.start_client(i);
  world.simulation().run_for(5s);
  world.member_node(3).resume();
  world.start_member(2);
  world.demand_progress(10, 30s);
  EXPECT_TRUE(run_until([&] { return world.all_take_part(); }, 10s));
}

}  // namespace
}  // namespace plumeria::lock_test::servers_test
