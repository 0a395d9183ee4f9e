// The fence of a disk on a pool is a barrier, and costs nothing where nobody has crashed.
#include "runtime/base/coro/run_all.h"
#include "sim/pool/test_pool.h"
#include "virtual_disk/disk/object/control/lease_records.h"

namespace plumeria::sim {
namespace {

constexpr std::uint64_t written_objects = 16;

Task<void> overwrite_until_refused(Process* process, Address place) {
  for (std::uint64_t number = 1;; ++number) {
    const Status done = co_await process->writing(place, number);
    if (done) continue;
    EXPECT_EQ(done.error().code, Errc::fenced);
    co_return;
  }
}

enum class Victim { runs, crashes, is_paused, is_cut_off };

// Fences a process in the middle of its writes. Returns how many of them land afterwards.
std::uint64_t late_writes(std::uint64_t seed, Victim fate, bool has_data_pool = false) {
  PoolWithStore store(
      seed, {.stragglers = 100'000, .map_delay_max = 200ms, .has_data_pool = has_data_pool});
  Process &victim = store.add_process(), &fencer = store.add_process();
  for (std::uint64_t i = 0; i < written_objects; ++i) {
    victim.start(overwrite_until_refused(&victim, {file, i * object_size}));
  }
  // With some seeds the victim is still binding its lease.
  store.simulation.run_for(store.simulation.stream("test").between(1ms, Duration(150ms)));
  if (fate == Victim::crashes) victim.node.crash();
  if (fate == Victim::is_paused) victim.node.pause();
  store.pool.set_cut_off(victim.node, fate == Victim::is_cut_off);
  EXPECT_TRUE(fencer.run(fencer.disk->fence(victim.lease)));

  std::uint64_t late = 0;
  store.pool.on_change([&](const AppliedChange& change) { late += change.object != "control"; });
  store.pool.heal();
  if (fate == Victim::is_paused) victim.node.resume();
  store.simulation.run_for(2s);
  if (fate != Victim::crashes) {
    EXPECT_EQ(victim.background.running(), 0u);
  }
  return late;
}

TEST(PoolFence, NoWriteLandsAfterIt) {
  for (const Victim fate : {Victim::runs, Victim::crashes, Victim::is_paused, Victim::is_cut_off}) {
    for (std::uint64_t seed = 1; seed <= 15; ++seed) {
      EXPECT_EQ(late_writes(seed, fate), 0u) << "seed " << seed << ", fate " << raw(fate);
      EXPECT_EQ(late_writes(seed, fate, /*has_data_pool=*/true), 0u) << seed << ", " << raw(fate);
    }
  }
}

TEST(PoolFence, WithoutTheBarrierWritesLandAfterIt) {
  const Planted fault(Fault::fence_without_barrier);
  std::uint64_t late = 0;
  for (std::uint64_t seed = 1; seed <= 5; ++seed) late += late_writes(seed, Victim::is_cut_off);
  EXPECT_GT(late, 0u);
}

TEST(PoolFence, WritesLandAfterItIfOnlyOnePoolIsProbed) {
  const Planted fault(Fault::fence_probes_one_pool);
  std::uint64_t late = 0;
  for (std::uint64_t seed = 1; seed <= 5; ++seed) {
    late += late_writes(seed, Victim::is_cut_off, /*has_data_pool=*/true);
  }
  EXPECT_GT(late, 0u);
}

// Fences a process that is cut off during a write. Nobody else changes that object, so only the
// blocklist can stop the write. sequence_test.cc tests objects that others have changed since.
class ClearedBlocklist : public testing::Test {
 protected:
  ClearedBlocklist() {
    CHECK(victim.write({file, 0}, 1));
    store.pool.set_cut_off(victim.node, true);
    victim.start(victim.writing({file, 0}, 2), late);
    store.simulation.run_for(10s);
    CHECK(fencer.run(fencer.disk->fence(victim.lease)));
  }
  void heal() {
    store.pool.heal();
    store.simulation.run_for(10s);
  }

  PoolWithStore store{1, {.map_delay_max = 1000s}};
  Process &victim = store.add_process(), &fencer = store.add_process();
  std::optional<Status> late;
};

TEST_F(ClearedBlocklist, IsRestoredByAnyProcess) {
  Process& successor = store.add_process();
  EXPECT_EQ(successor.run(successor.disk->restore_blocklist())->size(), 0u);
  store.pool.clear_blocklist();
  EXPECT_EQ(successor.run(successor.disk->restore_blocklist())->size(), 1u);
  heal();
  EXPECT_EQ(error_of(late.value()), Errc::fenced);
  EXPECT_EQ(fencer.read({file, 0}), 1u);
}

TEST_F(ClearedBlocklist, WriteThatSlipsThroughIsReportedAndIsTheLast) {
  store.pool.clear_blocklist();
  testing::internal::CaptureStderr();
  heal();
  EXPECT_THAT(testing::internal::GetCapturedStderr(), testing::HasSubstr("S may be damaged"));
  EXPECT_EQ(error_of(late.value()), Errc::fenced);
  EXPECT_EQ(error_of(victim.write({file, 0}, 4)), Errc::fenced);
  EXPECT_EQ(fencer.read({file, 0}), 2u);
}

TEST_F(ClearedBlocklist, WriteThatSlipsThroughFailsAlsoIfTheEntryIsBackBeforeItsAnswer) {
  store.pool.clear_blocklist();
  victim.node.pause();
  heal();
  ASSERT_EQ(fencer.read({file, 0}), 2u);
  ASSERT_TRUE(fencer.run(fencer.disk->restore_blocklist()));
  victim.node.resume();
  store.simulation.run_for(10s);
  EXPECT_EQ(error_of(late.value()), Errc::fenced);
}

TEST(PoolFence, OnlyTheLatestEntriesAreRemembered) {
  constexpr std::size_t limit = disk::object::LeaseRecords::remembered_entries_max;
  PoolWithStore store;
  Process &oldest_lease = store.add_process(), &fencer = store.add_process();
  ASSERT_TRUE(oldest_lease.write({file, 0}, 1));
  for (std::size_t i = 1; i <= limit; ++i) {
    store.pool.peek("control")
        ->keys[absl::StrCat("was-writer/", disk::object::sortable(i), "/dead:", i)];
  }
  ASSERT_TRUE(fencer.run(fencer.disk->fence(oldest_lease.lease)));
  store.pool.clear_blocklist();
  const std::vector<std::string> restored = fencer.run(fencer.disk->restore_blocklist()).value();
  ASSERT_EQ(restored.size(), limit);
  EXPECT_EQ(restored.front(), "dead:2");
  EXPECT_THAT(restored.back(), testing::StartsWith("process1:"));
}

TEST(PoolFence, FollowsAWriterToItsNewAddress) {
  PoolWithStore store;
  Process &victim = store.add_process(), &fencer = store.add_process();
  ASSERT_TRUE(victim.write({file, 0}, 1));
  store.pool.reconnect_writers();
  ASSERT_TRUE(victim.write({file, 0}, 2));
  EXPECT_TRUE(fencer.run(fencer.making_snapshot("it-still-pauses")));
  ASSERT_TRUE(fencer.run(fencer.disk->fence(victim.lease)));
  EXPECT_EQ(store.pool.blocklist_entries(), 1u);
  EXPECT_EQ(error_of(victim.write({file, 0}, 3)), Errc::fenced);
  store.pool.reconnect_writers();
  EXPECT_EQ(error_of(victim.write({file, 0}, 4)), Errc::fenced);
  EXPECT_EQ(fencer.read({file, 0}), 2u);
}

TEST(PoolFence, AnInterruptedOneIsFinishedByTheNext) {
  std::uint64_t requests = 0;
  for (bool crashed = true; crashed; ++requests) {
    PoolWithStore store(requests, {.map_delay_max = 1000s});
    Process &victim = store.add_process(), &first = store.add_process();
    Process& second = store.add_process();
    ASSERT_TRUE(victim.write({file, 0}, 1));
    crashed = store.crash_during(first.node, requests, first.disk->fence(victim.lease));
    ASSERT_TRUE(second.run(second.disk->fence(victim.lease)));
    for (std::uint64_t i = 0; i < written_objects; ++i) {
      EXPECT_EQ(error_of(victim.write({inodes, i * object_size}, 2)), Errc::fenced) << requests;
    }
  }
  EXPECT_GT(requests, PoolOptions().placement_groups);
}

TEST(PoolFence, ItWaitsForAPlacementGroupThatIsDown) {
  PoolWithStore store;
  Process &victim = store.add_process(), &fencer = store.add_process();
  ASSERT_TRUE(victim.write({file, 0}, 1));
  const std::uint32_t down =
      (store.pool.placement_group_of("control") + 1) % store.pool.placement_groups();
  store.pool.set_stalled(down, true);
  std::optional<Status> fenced, probed;
  fencer.start(fencer.disk->fence(victim.lease), fenced);
  fencer.start(fencer.disk->probe(), probed);
  store.simulation.run_for(100s);
  EXPECT_FALSE(fenced || probed);
  store.pool.heal();
  store.simulation.run_for(1s);
  EXPECT_TRUE(fenced && *fenced && probed && *probed);
}

TEST(PoolFence, ALeaseThatEndsCleanlyLeavesNoBlocklistEntry) {
  using Ending = std::function<Status(Process&)>;
  const Ending endings[] = {
      [](Process& process) { return process.run(process.disk->unbind(process.lease)); },
      [](Process& process) { return process.run(process.disk->fence(process.lease)); },
      [](Process& process) { return process.run(process.disk->close()); },
      [](Process& process) {
        process.disk->forget(process.lease);
        process.disk->forget(process.lease);
        process.node.simulation().run_for(1s);
        return Status();
      }};
  for (const Ending& end : endings) {
    PoolWithStore store;
    Process &writer = store.add_process(), &fencer = store.add_process();
    std::optional<Status> written;
    writer.start(writer.writing({file, 0}, 7), written);
    store.simulation.run_until([&] { return store.pool.peek("index") != nullptr; }, 1s);
    ASSERT_TRUE(end(writer));
    EXPECT_TRUE(written && *written);
    EXPECT_EQ(store.pool.instances(), 2u);
    store.pool.set_monitors_away(true);
    ASSERT_TRUE(fencer.run(fencer.disk->fence(writer.lease)));
    EXPECT_EQ(store.pool.blocklist_entries(), 0u);
  }
}

TEST(PoolFence, ALeaseThatWritesAgainIsBoundAgain) {
  PoolWithStore store;
  Process &writer = store.add_process(), &fencer = store.add_process();
  ASSERT_TRUE(writer.write({file, 0}, 1));
  ASSERT_TRUE(writer.run(writer.disk->unbind(writer.lease)));
  ASSERT_TRUE(writer.write({file, 0}, 2));
  ASSERT_TRUE(fencer.run(fencer.disk->fence(writer.lease)));
  EXPECT_EQ(error_of(writer.write({file, 0}, 3)), Errc::fenced);
  EXPECT_EQ(error_of(writer.discard({inodes, 0})), Errc::fenced);
}

TEST(PoolFence, EveryProcessThatWritesUnderTheLeaseIsShutOut) {
  PoolWithStore store;
  Process &one = store.add_process(), &other = store.add_process(), &fencer = store.add_process();
  other.lease = one.lease;
  ASSERT_TRUE(one.write({file, 0}, 1));
  ASSERT_TRUE(other.write({file, 8}, 1));
  ASSERT_TRUE(fencer.run(fencer.disk->fence(one.lease)));
  EXPECT_EQ(error_of(one.write({file, 0}, 2)), Errc::fenced);
  EXPECT_EQ(error_of(other.write({file, 8}, 2)), Errc::fenced);
}

TEST(PoolFence, AFencedProcessStillReadsAndGoesOnUnderANewLease) {
  PoolWithStore store;
  Process &victim = store.add_process(), &fencer = store.add_process();
  ASSERT_TRUE(victim.write({file, 0}, 1));
  ASSERT_TRUE(fencer.run(fencer.disk->fence(victim.lease)));
  EXPECT_EQ(victim.read({file, 0}), 1u);
  victim.disk->forget(std::exchange(victim.lease, LeaseNumber{9}));
  ASSERT_TRUE(fencer.run(fencer.disk->admit(victim.lease)));
  EXPECT_TRUE(victim.write({file, 0}, 2));
  EXPECT_TRUE(victim.run(victim.disk->close()));
  EXPECT_EQ(store.pool.instances(), 2u);
}

TEST(PoolFence, ManyAtOnceShareTheirUpdatesAndTheirProbes) {
  constexpr std::uint64_t victim_count = 30, groups = 64;
  PoolWithStore store(1, {.placement_groups = groups,
                          .stragglers = 0,
                          .monitor_time_max = 0ms,
                          .map_delay_max = 1000s});
  Process& fencer = store.add_process();
  std::vector<Process*> victims;
  std::vector<Task<Status>> fences;
  while (victims.size() < victim_count) {
    Process& victim = *victims.emplace_back(&store.add_process());
    ASSERT_TRUE(victim.write({file, 0}, 1));
    fences.push_back(fencer.disk->fence(victim.lease));
  }
  const std::uint64_t requests = store.requests_of(
      [&] { EXPECT_TRUE(fencer.run(run_all(fencer.node.world().executor, std::move(fences)))); });
  // Each fence lists its writer and blocklists it.
  EXPECT_LT(requests, 3 * victim_count + 8 * groups);
  for (Process* victim : victims) {
    EXPECT_EQ(error_of(victim->write({inodes, raw(victim->lease) * object_size}, 2)), Errc::fenced);
    EXPECT_EQ(error_of(fencer.run(fencer.disk->admit(victim->lease))), Errc::fenced);
  }
}

TEST(PoolFence, OneThatNeedsNoProbeDoesNotWaitForThatOfAnother) {
  PoolWithStore store;
  Process &victim = store.add_process(), &leaver = store.add_process();
  Process& fencer = store.add_process();
  ASSERT_TRUE(victim.write({file, 0}, 1));
  const std::uint32_t down =
      (store.pool.placement_group_of("control") + 1) % store.pool.placement_groups();
  store.pool.set_stalled(down, true);
  std::optional<Status> fenced;
  fencer.start(fencer.disk->fence(victim.lease), fenced);
  store.simulation.run_for(1s);
  EXPECT_TRUE(fencer.run(fencer.disk->fence(leaver.lease)));
  EXPECT_FALSE(fenced);
  store.pool.heal();
  store.simulation.run_for(1s);
  EXPECT_TRUE(fenced && *fenced);
}

TEST(PoolFence, ItWinsAgainstAConcurrentAdmission) {
  for (std::uint64_t seed = 1; seed <= 20; ++seed) {
    PoolWithStore store(seed);
    Process &admitter = store.add_process(), &fencer = store.add_process();
    admitter.lease = LeaseNumber{9};
    std::optional<Status> admitted;
    admitter.start(admitter.disk->admit(admitter.lease), admitted);
    ASSERT_TRUE(fencer.run(fencer.disk->fence(admitter.lease)));
    store.simulation.run_for(1s);
    EXPECT_EQ(error_of(admitter.write({file, 0}, 1)), Errc::fenced) << seed;
  }
}

}  // namespace
}  // namespace plumeria::sim
