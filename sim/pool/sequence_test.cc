// A fence raises the snapshot sequence, which stops late changes where the blocklist does not.
#include "sim/pool/test_pool.h"

namespace plumeria::sim::sequence_test {
namespace {

constexpr Address place{file, 0};

// The victim and the survivor have both written, so they know the sequence from before the fence.
struct Scene {
  explicit Scene(bool has_data_pool, std::uint64_t seed = 1)
      : store(seed, {.has_data_pool = has_data_pool}) {
    CHECK(survivor.write(place, 1));
    CHECK(victim.write(place, 1));
  }
  void hold_up(Task<Status> change) {
    store.pool.set_cut_off(victim.node, true);
    victim.start(std::move(change), late);
    store.simulation.run_for(10ms);
  }
  void fence() { CHECK(fencer.run(fencer.disk->fence(victim.lease))); }
  void expect_newer_data_to_stay() {
    survivor.disk->note_fence();
    ASSERT_TRUE(survivor.write(place, 3));
    store.pool.clear_blocklist();
    store.pool.heal();
    store.simulation.run_for(10s);
    EXPECT_EQ(error_of(late.value()), Errc::fenced);
    EXPECT_EQ(error_of(victim.write({inodes, 0}, 4)), Errc::fenced);
    EXPECT_EQ(survivor.read(place), 3u);
  }

  PoolWithStore store;
  Process &victim = store.add_process(), &fencer = store.add_process(),
          &survivor = store.add_process();
  std::optional<Status> late;
};

// The parameter tells whether the store has a data pool.
class FenceSequence : public testing::TestWithParam<bool>, public Scene {
 protected:
  FenceSequence() : Scene(GetParam()) {}
};
INSTANTIATE_TEST_SUITE_P(Pools, FenceSequence, testing::Bool());

TEST_P(FenceSequence, StopsALateWriteAndClonesNothing) {
  hold_up(victim.writing(place, 2));
  fence();
  expect_newer_data_to_stay();
  EXPECT_EQ(store.pool.clones(), 0u);
  EXPECT_THAT(survivor.snapshots(), testing::IsEmpty());
}

TEST_P(FenceSequence, StopsALateDiscard) {
  hold_up(victim.disk->discard(place, to_the_end, victim.lease));
  fence();
  expect_newer_data_to_stay();
  EXPECT_THAT(survivor.segments(), testing::ElementsAre(file));
}

TEST_P(FenceSequence, SnapshotsBeforeAndAfterKeepTheirData) {
  const SnapshotId before = survivor.make_snapshot("before");
  ASSERT_TRUE(victim.write({inodes, 0}, 1));
  ASSERT_TRUE(survivor.run(survivor.disk->prepare_snapshot()));  // The fence overtakes these ids.
  hold_up(victim.writing(place, 2));
  fence();
  expect_newer_data_to_stay();
  const SnapshotId after = survivor.make_snapshot("after");
  ASSERT_TRUE(survivor.write(place, 5));
  EXPECT_EQ(survivor.read(place, before), 1u);
  EXPECT_EQ(survivor.read(place, after), 3u);
  for (const SnapshotId id : {before, after}) {
    ASSERT_TRUE(survivor.run(survivor.disk->delete_snapshot(id, survivor.lease)));
  }
  store.simulation.run_for(10s);
  EXPECT_EQ(store.pool.clones(), 0u);
}

TEST_P(FenceSequence, IsRaisedWhileASnapshotWaitsForTheVictim) {
  for (std::uint64_t seed = 1; seed <= 30; ++seed) {
    Scene scene(GetParam(), seed);
    scene.hold_up(scene.victim.writing(place, 2));
    std::optional<Result<SnapshotId>> made;
    scene.survivor.start(scene.survivor.making_snapshot("waits"), made);
    scene.store.simulation.run_for(Duration(seed * 150ms));
    scene.fence();
    ASSERT_TRUE(scene.store.simulation.run_until([&] { return made.has_value(); }, 10s));
    scene.expect_newer_data_to_stay();
    EXPECT_EQ(scene.survivor.read(place, made->value()), 1u);
  }
}

TEST_P(FenceSequence, IsRaisedByTheNextFenceAfterAnInterruptedOne) {
  std::uint64_t requests = 0;
  for (bool crashed = true; crashed; ++requests) {
    Scene scene(GetParam(), requests);
    scene.hold_up(scene.victim.writing(place, 2));
    Process& first = scene.store.add_process();
    crashed = scene.store.crash_during(first.node, requests, first.disk->fence(scene.victim.lease));
    scene.fence();
    scene.expect_newer_data_to_stay();
  }
}

TEST_P(FenceSequence, ASilentWriterDelaysNoFenceAndCatchesUpWhenItIsRefused) {
  survivor.node.pause();
  const Duration began = store.simulation.now();
  fence();
  EXPECT_LT(store.simulation.now() - began, 500ms);
  ASSERT_TRUE(fencer.write(place, 2));
  survivor.node.resume();
  EXPECT_TRUE(survivor.write(place, 3));
  EXPECT_EQ(fencer.read(place), 3u);
}

TEST_P(FenceSequence, IsReadBeforeAWriteNeedsIt) {
  fence();
  survivor.disk->note_fence();
  store.simulation.run_for(1s);
  EXPECT_EQ(store.requests_of([&] { EXPECT_TRUE(survivor.write(place, 3)); }), 1u);
}

TEST_P(FenceSequence, StopsTheStrayWriteOfAReplacedInstance) {
  store.pool.reconnect_writers(/*leaves_strays=*/true);
  ASSERT_TRUE(victim.write(place, 2));
  store.pool.reconnect_writers();
  ASSERT_TRUE(survivor.write(place, 3));  // Nobody has told it of a fence.
  store.pool.clear_blocklist();
  const std::vector<Status> outcomes = store.pool.deliver_strays();
  ASSERT_EQ(outcomes.size(), 1u);
  EXPECT_EQ(error_of(outcomes.front()), Errc::stale);
  EXPECT_EQ(victim.read(place), 3u);
}

}  // namespace
}  // namespace plumeria::sim::sequence_test
