// A disk on a pool that is full, and the figures that it reports.
#include "schema/format/layout.h"
#include "sim/pool/test_pool.h"
#include "virtual_disk/disk/object/usage_cache.h"

namespace plumeria::sim {
namespace {

using disk::object::UsageCache;

std::uint64_t available_for(Process& process) {
  return process.run(process.disk->usage()).value().available;
}

TEST(PoolSpace, AFullPoolRefusesOnlyFileData) {
  PoolWithStore store;
  store.pool.set_quota(0);
  Process& process = store.add_process();
  EXPECT_EQ(error_of(process.write({file, 0}, 1)), Errc::no_space);
  EXPECT_EQ(error_of(process.write({Segment{format::small_segment}, 0}, 1)), Errc::no_space);
  EXPECT_TRUE(process.write({inodes, 0}, 1));
  EXPECT_TRUE(process.write({Segment{format::log_segment(3)}, 0}, 1));
  EXPECT_TRUE(process.write({Segment{format::orphan_segment(3)}, 0}, 1));
  EXPECT_TRUE(process.run(process.writing({file, 0}, 1, disk::Durability::logged)));  // a replay
  EXPECT_TRUE(process.run(process.disk->write_register("r", 0, Bytes(9), process.lease)));
  Process& fencer = store.add_process();
  EXPECT_TRUE(fencer.run(fencer.disk->fence(process.lease)));
  EXPECT_EQ(error_of(store.create("another")), Errc::no_space);
  EXPECT_TRUE(store.destroy());
}

TEST(PoolSpace, ADiscardFreesSpaceOnAFullPool) {
  PoolWithStore store(1, {.quota = 5 * 4096});
  Process& process = store.add_process();
  for (std::uint64_t i = 0; i < 5; ++i) ASSERT_TRUE(process.write({file, i * object_size}, 1));
  const Address elsewhere{Segment{raw(file) + 1}, 0};
  EXPECT_EQ(error_of(process.write(elsewhere, 1)), Errc::no_space);
  ASSERT_TRUE(process.discard({file, 0}));
  EXPECT_EQ(store.pool.used_bytes(), 0u);
  EXPECT_TRUE(process.write(elsewhere, 1));
}

TEST(PoolSpace, TheFiguresFollowThePoolAndCostFewRequests) {
  PoolWithStore store(1, {.quota = 1000});
  Process& process = store.add_process();
  EXPECT_EQ(available_for(process), 1000u);
  store.pool.set_quota(2000);
  const std::uint64_t requests = store.requests_of([&] {
    for (int i = 0; i < 70; ++i) {
      const Duration begun = store.simulation.now();
      available_for(process);
      EXPECT_LT(store.simulation.now() - begun, 10us);
      store.simulation.run_for(100ms);
    }
  });
  EXPECT_EQ(requests, 1u);
  EXPECT_EQ(available_for(process), 2000u);
  store.pool.set_quota(3000);
  store.simulation.run_for(1h);
  EXPECT_EQ(available_for(process), 3000u);
}

TEST(PoolSpace, AbsentMonitorsDelayOnlyTheFirstQuestion) {
  PoolWithStore store(1, {.quota = 1000});
  Process& process = store.add_process();
  ASSERT_EQ(available_for(process), 1000u);
  store.pool.set_monitors_away(true);
  Duration waited{};
  for (int i = 0; i < 10; ++i) {
    store.simulation.run_for(60s);
    const Duration begun = store.simulation.now();
    EXPECT_EQ(available_for(process), 1000u);
    waited += store.simulation.now() - begun;
  }
  EXPECT_LT(waited, UsageCache::wait_max + 100ms);
  store.pool.heal();
  EXPECT_TRUE(process.run(process.disk->close()));
}

TEST(PoolSpace, WithoutFiguresThereIsPlentyOrWhatThereWasLast) {
  PoolWithStore store(1, {.quota = 1000});
  Process& process = store.add_process();
  for (const auto& [has_figures, expected] :
       {std::pair{false, UsageCache::plenty}, {true, 1000}, {false, 1000}}) {
    store.pool.set_has_figures(has_figures);
    EXPECT_EQ(available_for(process), expected);
    store.simulation.run_for(60s);
  }
}

TEST(PoolSpace, APoolThatWasOnlyKnownToBeFullDoesNotStayFull) {
  PoolWithStore store;
  store.pool.set_quota(0);
  Process& process = store.add_process();
  EXPECT_EQ(available_for(process), 0u);
  store.pool.set_has_figures(false);
  store.simulation.run_for(60s);
  EXPECT_EQ(available_for(process), UsageCache::plenty);
}

}  // namespace
}  // namespace plumeria::sim
