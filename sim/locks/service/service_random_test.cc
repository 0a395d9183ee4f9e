// Lock servers and clerks under random faults.
#include <gtest/gtest.h>

#include <cstdio>

#include "runtime/base/testing/fault.h"
#include "sim/locks/flags.h"
#include "sim/locks/service/service_fixture.h"

namespace plumeria::lock_test::service_random_test {
namespace {

constexpr std::uint64_t file_lock_seeds = 5;  // Seeds that are multiples of this use file locks.

void disturb_a_member(ServiceWorld& world, sim::RandomStream& rng, const std::string& client) {
  const int victim = static_cast<int>(rng.below(static_cast<std::uint64_t>(world.members())));
  sim::Node& node = world.member_node(victim);
  if (!world.member_is_up(victim)) {
    world.start_member(victim);
    return;
  }
  switch (rng.below(8)) {
    case 0:
    case 1:
      world.crash_member(victim);
      break;
    case 2:
      if (!node.paused()) (void)world.leave_member(victim);
      break;
    case 3:
      world.network().cut_both(node.name(), "server");
      break;
    case 4:
      world.network().cut_both(node.name(), client);
      break;
    case 5:
    case 6:
      if (node.paused()) {
        node.resume();
      } else {
        node.pause();
      }
      break;
    default:
      break;
  }
}

// Any of the clients and other lock servers, at one moment.
void crash_some(ServiceWorld& world, sim::RandomStream& rng) {
  for (int i = 0; i < world.members(); ++i) {
    if (world.member_is_up(i) && rng.with_probability(1, 2)) world.crash_member(i);
  }
  for (int i = 0; i < world.clients(); ++i) {
    if (rng.with_probability(1, 2)) continue;
    world.crash_client(i);
    world.start_client(i);
  }
}

void evict(ServiceWorld& world, Machine& victim) {
  if (!victim.joined()) return;
  const LeaseNumber lease = victim.clerk().join_result().lease;
  world.server_node().deliver(world.server_node().life(), [&world, lease] {
    world.server().evict(lease, "evicted by the test", /*at_once=*/false);
  });
}

// A request stands behind one of each other clerk at most, and as many grants may be on their way
// when it is made. An operation may need a request for each one of its own clerk before it. That
// holds while no request is lost, so not when the servers change.
void demand_fair_progress(ServiceWorld& world, const ServiceOptions& options, std::uint64_t epoch) {
  world.take_most_overtaken();
  world.demand_progress(20, 30s);
  world.demand_answers(30s);
  const auto bound = static_cast<std::uint64_t>((options.workers + 1) * options.clients);
  if (world.server().status().epoch == epoch && world.take_most_overtaken() > bound) {
    world.simulation().fail("an operation was overtaken too often");
  }
}

// 1 to 5 lock servers and 2 to 50 clerks. Large clusters are rare, because they take long.
ServiceOptions choose_cluster(std::uint64_t seed, sim::RandomStream& rng) {
  ServiceOptions options;
  options.seed = seed;
  options.clients = 2 + static_cast<int>(rng.below(3));
  options.members = seed % 2 == 0 ? 0 : 1 + static_cast<int>(rng.below(4));
  if (options.members > 0) options.locks = 12;
  if (rng.with_probability(1, 50)) {
    options.clients = 5 + static_cast<int>(rng.below(46));
    options.workers = 1;
  } else if (rng.with_probability(1, 4)) {
    options.clients = 5 + static_cast<int>(rng.below(8));
    options.workers = 1;
  }
  options.file_locks = seed % file_lock_seeds == 0;
  options.programs = !options.file_locks && rng.with_probability(1, 5);
  if (options.programs && rng.with_probability(1, 3)) options.program_deadline = 1s;
  options.wild_clocks = !options.programs && !options.file_locks && rng.with_probability(1, 10);
  options.network.lost = static_cast<std::uint32_t>(rng.below(20'000));
  options.network.doubled = static_cast<std::uint32_t>(rng.below(20'000));
  options.network.reordered = static_cast<std::uint32_t>(rng.below(20'000));
  options.network.delayed_long = static_cast<std::uint32_t>(rng.below(5'000));
  return options;
}

// Faults of every kind for a while, then none, and progress is demanded. Returns how long all took.
Duration random_run(std::uint64_t seed, int rounds) {
  sim::RandomStream rng(seed * 77 + 1);
  const ServiceOptions options = choose_cluster(seed, rng);
  ServiceWorld world(options);
  world.set_recovery_failures(30);
  world.start_server();
  for (int i = 0; i < options.members; ++i) world.start_member(i);
  for (int i = 0; i < options.clients; ++i) world.start_client(i);
  world.start_workers();
  for (int round = 0; round < rounds; ++round) {
    world.simulation().run_for(rng.between(Duration(10ms), Duration(1500ms)));
    // At most moments nothing is under way. So a fault strikes between any two steps.
    for (std::uint64_t steps = rng.below(40); steps > 0; --steps) world.simulation().step();
    const int victim = static_cast<int>(rng.below(static_cast<std::uint64_t>(options.clients)));
    sim::Node& node = world.client(victim).node();
    if (rng.with_probability(1, 20)) crash_some(world, rng);
    if (options.file_locks && rng.with_probability(1, 20)) evict(world, world.client(victim));
    switch (rng.below(7)) {
      case 0:
        rng.with_probability(1, 5) ? world.client(victim).abandon() : world.crash_client(victim);
        world.start_client(victim);
        break;
      case 1:
        world.crash_server();
        world.simulation().run_for(rng.between(Duration(0), Duration(5s)));
        world.start_server();
        break;
      case 2:
        world.network().cut_both(node.name(), "server");
        break;
      case 3:
        world.network().cut("server", node.name());
        break;
      case 4:
        if (node.paused()) {
          node.resume();
        } else {
          node.pause();
        }
        break;
      case 5:
        world.server_node().pause();
        world.simulation().run_for(rng.between(Duration(0), Duration(4s)));
        world.server_node().resume();
        break;
      default:
        world.network().heal();
    }
    if (options.members > 0) disturb_a_member(world, rng, node.name());
    for (int i = 0; i < options.clients; ++i) {
      if (!world.client(i).is_lost() || world.client(i).node().paused()) continue;
      world.crash_client(i);
      world.start_client(i);
    }
  }
  world.network().heal();
  world.network().set_options({});
  world.set_recovery_failures(0);
  for (int i = 0; i < options.clients; ++i) {
    if (world.client(i).node().paused()) world.client(i).node().resume();
  }
  for (int i = 0; i < options.members; ++i) {
    if (world.member_node(i).paused()) world.member_node(i).resume();
  }
  world.simulation().run_for(12s);
  for (int i = 0; i < options.clients; ++i) {
    if (!world.client(i).is_lost()) continue;
    world.crash_client(i);
    world.start_client(i);
  }
  const std::uint64_t epoch = world.server().status().epoch;
  world.simulation().run_for(3s);
  demand_fair_progress(world, options, epoch);
  return world.simulation().now();
}

TEST_F(ServiceTest, NothingConflictsUnderFaultsAndEverybodyGoesOnAfterThem) {
  Duration simulated{};
  for (std::uint64_t i = 0; i < seeds; ++i) simulated += random_run(first_seed + i, 30);
  std::printf("%llu seeds, %.1f simulated hours\n", static_cast<unsigned long long>(seeds),
              std::chrono::duration<double, std::ratio<3600>>(simulated).count());
}

TEST_F(ServiceTest, TheCheckOfFairnessCountsForMountsAndForPrograms) {
  for (const bool programs : {false, true}) {
    ServiceWorld& world = make({.locks = 1, .programs = programs});
    world.start_workers();
    world.demand_progress(200, 30s);
    EXPECT_GT(world.take_most_overtaken(), 1u) << programs;
  }
}

using PlantedFaultDeathTest = ServiceTest;

void run_planted(Fault fault, std::uint64_t stride = 1) {
  plant(fault);
  // The first run that finds the fault ends the process. Few runs find a missing fence.
  for (std::uint64_t seed = 1; seed <= 2000; ++seed) random_run(seed * stride, 30);
}

TEST_F(PlantedFaultDeathTest, GrantingBeforeEverybodyHasReportedIsFound) {
  EXPECT_DEATH(run_planted(Fault::gainer_grants_early), "simulation failed");
}
TEST_F(PlantedFaultDeathTest, GrantingExclusiveAfterASharedReportIsFound) {
  EXPECT_DEATH(run_planted(Fault::shared_report_proves_lock), "simulation failed");
}
TEST_F(PlantedFaultDeathTest, ADiskWithoutAFenceIsFound) {
  EXPECT_DEATH(run_planted(Fault::no_fence), "a write of a former holder");
}
TEST_F(PlantedFaultDeathTest, GrantingWhileARevokeIsOnItsWayIsFound) {
  EXPECT_DEATH(run_planted(Fault::in_transition_ignored), "simulation failed");
}
TEST_F(PlantedFaultDeathTest, DelegatingAFileThatOthersHaveLockedIsFound) {
  EXPECT_DEATH(run_planted(Fault::delegated_beside_holder, file_lock_seeds), "two owners hold");
}
TEST_F(PlantedFaultDeathTest, UsingADelegationWithoutALeaseIsFound) {
  EXPECT_DEATH(run_planted(Fault::delegation_used_while_suspended, file_lock_seeds),
               "after the end of its lease");
}
TEST_F(PlantedFaultDeathTest, KeepingADelegationOfAFormerCoordinatorIsFound) {
  EXPECT_DEATH(run_planted(Fault::delegation_outlives_epoch, file_lock_seeds),
               "two owners hold|without cause");
}

}  // namespace
}  // namespace plumeria::lock_test::service_random_test
