// Whole clusters on a pool: what their work costs, a full pool, and given orders of faults.
#include <absl/strings/str_cat.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <set>

#include "runtime/base/testing/fault.h"
#include "sim/cluster/backends/pool_backend.h"
#include "sim/cluster/cluster.h"
#include "sim/scenarios/crashes/test_losses.h"

namespace plumeria::sim::pool_test {
namespace {

using losing::filled;
using testing::HasSubstr;
using testing::IsEmpty;

// Writes a file and syncs it.
Status put(Cluster& cluster, std::size_t mount, const std::string& path, Bytes content) {
  Kernel& kernel = cluster.kernel(mount);
  const auto file = cluster.run(mount, kernel.open(path, losing::to_write(true), 0644));
  if (!file) return fail(file.error());
  const auto written = cluster.run(mount, kernel.pwrite(*file, 0, std::move(content)));
  const Status synced = cluster.run(mount, kernel.fsync(*file));
  const Status closed = cluster.run(mount, kernel.close(*file));
  if (!written) return fail(written.error());
  return synced ? closed : synced;
}

Bytes get(Cluster& cluster, std::size_t mount, std::string path) {
  return cluster.run(mount, losing::read_file(&cluster.kernel(mount), std::move(path), 1u << 20))
      .value();
}

void expect_clean_end(Cluster& cluster) {
  for (std::size_t i = 0; i < cluster.mounts(); ++i) {
    if (!cluster.is_up(i)) continue;
    EXPECT_TRUE(cluster.stop_mount(i));
  }
  EXPECT_TRUE(cluster.backend().finish());
  EXPECT_THAT(cluster.check(), IsEmpty());
}

Task<Status> create_files(Kernel* kernel, int count) {
  for (int i = 0; i < count; ++i) {
    const std::string name = absl::StrCat("file", i);
    CO_TRY(const Descriptor file, co_await kernel->open(name, losing::to_write(true), 0644));
    CO_TRY_STATUS(co_await kernel->close(file));
  }
  co_return co_await kernel->sync();
}

TEST(PoolTest, TenThousandCreationsTakeFewerThan500Requests) {
  Cluster cluster({.store = StoreKind::pool,
                   .mounts = 1,
                   .lease = 10s,
                   .log_size = wal::log_size_default,
                   .cache_size = mount::MountOptions{}.cache_size});
  cluster.start();
  const PoolCounts& counts = cluster.pool_backend().pool().counts();
  const std::uint64_t before = counts.requests();
  ASSERT_TRUE(cluster.run(0, create_files(&cluster.kernel(0), 10'000)));
  ASSERT_TRUE(cluster.stop_mount(0));  // It writes every inode to its place.
  EXPECT_LT(counts.requests() - before, 500u);
}

TEST(PoolTest, CleanUnmountsLeaveNoBlocklistEntry) {
  Cluster cluster({.store = StoreKind::pool, .mounts = 1});
  for (int round = 0; round < 5; ++round) {
    cluster.start();
    ASSERT_TRUE(put(cluster, 0, "file", filled(5000, 'a')));
    ASSERT_TRUE(cluster.stop_mount(0));
    cluster.simulation().run_for(round * 700ms);  // Its coordinator stays, is ending, or has ended.
  }
  expect_clean_end(cluster);
  EXPECT_EQ(cluster.pool_backend().pool().blocklist_entries(), 0u);
}

// Mount 0 has overwritten a synced file, and holds a flock on another. Then it loses the store, but
// not the coordinator.
class WithoutStore : public testing::TestWithParam<StoreKind> {
 protected:
  WithoutStore() {
    cluster.start();
    EXPECT_TRUE(put(cluster, 0, "file", filled(5000, 'a')));
    const Descriptor file = open(0, "file");
    EXPECT_TRUE(flock(0, open(0, "locked"), /*wait=*/false));
    locked = open(1, "locked");
    cluster.simulation().run_for(5s);
    EXPECT_TRUE(cluster.run(0, cluster.kernel(0).pwrite(file, 0, filled(100'000, 'b'))));
    if (GetParam() == StoreKind::pool)
      cluster.pool_backend().pool().set_cut_off(cluster.node(0), true);
    cluster.network().mute(cluster.node(0).name(), net::Channel::disk);
    began = cluster.simulation().now();
  }
  Descriptor open(std::size_t mount, const std::string& path) {
    return cluster.run(mount, cluster.kernel(mount).open(path, losing::to_write(true), 0644))
        .value();
  }
  Status flock(std::size_t mount, Descriptor file, bool wait) {
    return cluster.run(mount, cluster.kernel(mount).flock(file, lock::Mode::exclusive, wait));
  }
  auto seconds() { return (cluster.simulation().now() - began) / 1s; }

  Cluster cluster{{.store = GetParam(), .lock_servers = 1, .lease = 10s}};
  Descriptor locked{};
  Duration began{};
  const testing::Matcher<long> about_a_lease = testing::AllOf(testing::Ge(7), testing::Le(12));
};
INSTANTIATE_TEST_SUITE_P(Stores, WithoutStore, testing::Values(StoreKind::disk, StoreKind::pool));

TEST_P(WithoutStore, AReaderWaitsAsForADeadMount) {
  EXPECT_EQ(get(cluster, 1, "file"), filled(5000, 'a'));
  EXPECT_THAT(seconds(), about_a_lease);
}

TEST_P(WithoutStore, AFileLockWaitsAsForADeadMount) {
  EXPECT_TRUE(flock(1, locked, /*wait=*/true));
  EXPECT_THAT(seconds(), about_a_lease);
}

TEST_P(WithoutStore, AProgramThatKeepsTryingAFileLockGetsIt) {
  while (seconds() < 60 && !flock(1, locked, /*wait=*/false)) cluster.simulation().run_for(100ms);
  EXPECT_THAT(seconds(), about_a_lease);
}

TEST_P(WithoutStore, IfNobodyWaitsItPausesAndLosesNothing) {
  cluster.simulation().run_for(100s);
  EXPECT_TRUE(cluster.mount(0).status().clerk.suspended);
  EXPECT_GT(cluster.mount(0).status().store_silence, 90s);
  cluster.network().heal();
  if (GetParam() == StoreKind::pool) cluster.pool_backend().pool().heal();
  cluster.simulation().run_for(1s);
  EXPECT_TRUE(get(cluster, 1, "file") == filled(100'000, 'b'));
  EXPECT_FALSE(flock(1, locked, /*wait=*/false));
}

class PoolOverQuotaTest : public testing::Test {
 protected:
  static constexpr std::size_t file_size = 1u << 20;

  // Fills the pool, and then lowers its quota below what it holds.
  void SetUp() override {
    cluster_.start();
    Status written;
    while (written && files_ < 100) {
      written = put(cluster_, 0, absl::StrCat("file", files_++), filled(file_size, 'a'));
    }
    ASSERT_FALSE(written);
    ASSERT_EQ(written.error().code, Errc::no_space) << written.error().message();
    ASSERT_GT(files_, 20);
    SimPool& pool = cluster_.pool_backend().pool();
    pool.set_quota(pool.used_bytes() - file_size);
  }

  Cluster cluster_{{.store = StoreKind::pool, .pool = {.quota = 64u << 20}}};
  int files_ = 0;
};

TEST_F(PoolOverQuotaTest, WritesFailUntilFilesAreRemoved) {
  const Status refused = put(cluster_, 1, "more", filled(file_size, 'b'));
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().code, Errc::no_space) << refused.error().message();
  for (int i = 0; i < files_; ++i) {
    ASSERT_TRUE(cluster_.run(1, cluster_.kernel(1).unlink(absl::StrCat("file", i))));
  }
  cluster_.simulation().run_for(20s);
  ASSERT_TRUE(put(cluster_, 1, "more", filled(file_size, 'b')));
  EXPECT_TRUE(get(cluster_, 0, "more") == filled(file_size, 'b'));
  for (std::size_t i = 0; i < cluster_.mounts(); ++i) {
    EXPECT_EQ(cluster_.mount(i).status().rejoins, 0u);
  }
  expect_clean_end(cluster_);
}

TEST_F(PoolOverQuotaTest, ADeadMountAndItsCoordinatorAreStillReplaced) {
  ASSERT_TRUE(cluster_.run(0, cluster_.kernel(0).rename("file0", "renamed", 0)));
  ASSERT_TRUE(cluster_.run(0, cluster_.kernel(0).fsync_directory("")));
  cluster_.crash_mount(0);
  cluster_.pool_backend().coordinator()->crash();
  EXPECT_TRUE(get(cluster_, 1, "renamed") == filled(file_size, 'a'));
  cluster_.start();
  EXPECT_TRUE(get(cluster_, 0, "renamed") == filled(file_size, 'a'));
  expect_clean_end(cluster_);
}

// Each of the next scenarios runs twice: as it is, and with the fault that it is meant to catch.
struct Ambush {
  const char* fault;
  void (*scenario)(Cluster& cluster);
  const char* caught_as;
};

// Mount 0 hears only the old coordinator, which has lost the pool. Mount 1 finds the new one.
void coordinator_goes_on_without_the_pool(Cluster& cluster) {
  ASSERT_TRUE(cluster.stop_mount(1));
  ASSERT_TRUE(put(cluster, 0, "file", filled(100, 'a')));
  SimPool& pool = cluster.pool_backend().pool();
  pool.set_cut_off(*cluster.pool_backend().coordinator(), true);
  pool.set_cut_off(cluster.node(0), true);
  cluster.start_mount(1);
  ASSERT_TRUE(cluster.simulation().run_until([&] { return cluster.is_up(1); }, 20s));
  ASSERT_TRUE(put(cluster, 1, "file", filled(100, 'b')));
  pool.heal();
}

std::uint32_t empty_placement_group(const SimPool& pool) {
  std::set<std::uint32_t> used;
  for (const std::string& object : pool.objects()) used.insert(pool.placement_group_of(object));
  std::uint32_t group = 0;
  while (used.contains(group)) ++group;
  return group;
}

// The replayer is paused just before it writes. A stalled placement group holds up its fence, but
// would not hold up its successor's replay.
void replayer_writes_late(Cluster& cluster) {
  PoolBackend& backend = cluster.pool_backend();
  SimPool& pool = backend.pool();
  ASSERT_TRUE(put(cluster, 0, "file", filled(100, 'a')));
  cluster.crash_mount(0);
  Node* replayer = nullptr;
  backend.at_next_replay([&](Node& node) { replayer = &node; });
  ASSERT_TRUE(cluster.simulation().run_until([&] { return replayer != nullptr; }, 20s));
  replayer->pause();
  pool.set_stalled(empty_placement_group(pool), true);
  cluster.simulation().run_for(3 * cluster.options().lease);
  replayer->resume();
  cluster.simulation().run_for(1s);
  pool.heal();
  EXPECT_TRUE(get(cluster, 1, "file") == filled(100, 'a'));
}

Task<void> sync_data(Kernel* kernel, Descriptor file) {
  (void)co_await kernel->fsync(file, /*data_only=*/true);
}

// A write of file data is held up on its way to the pool until its mount has been recovered.
void dead_mount_writes_late(Cluster& cluster) {
  ASSERT_TRUE(put(cluster, 0, "file", filled(1u << 20, 'a')));
  cluster.simulation().run_for(3s);
  SimPool& pool = cluster.pool_backend().pool();
  Kernel& kernel = cluster.kernel(0);
  const Descriptor file = cluster.run(0, kernel.open("file", losing::to_write(), 0)).value();
  ASSERT_TRUE(cluster.run(0, kernel.pwrite(file, 512u << 10, filled(4096, 'b'))));
  pool.set_cut_off(cluster.node(0), true);
  cluster.spawn(0, sync_data(&kernel, file));
  cluster.simulation().run_for(100ms);
  cluster.crash_mount(0);
  EXPECT_TRUE(get(cluster, 1, "file") == filled(1u << 20, 'a'));
  pool.heal();
  cluster.simulation().run_for(100ms);
}

void isolate_first_mount(Cluster& cluster) {
  PoolBackend& backend = cluster.pool_backend();
  backend.pool().set_cut_off(cluster.node(0), true);
  cluster.network().cut_both(cluster.node(0).name(), backend.coordinator()->name());
  cluster.simulation().run_for(100ms);
}

// Mount 0 is cut off while it overwrites a file, and mount 1 overwrites that after the recovery.
// Mount 0 reaches the pool again when the blocklist has been cleared.
void overwrite_before_blocklist_is_cleared(Cluster& cluster) {
  constexpr std::size_t size = 256u << 10;  // too much for the log
  SimPool& pool = cluster.pool_backend().pool();
  ASSERT_TRUE(put(cluster, 1, "own", filled(100, 'x')));  // Mount 1 knows the old sequence.
  ASSERT_TRUE(put(cluster, 0, "file", filled(size, 'a')));
  cluster.simulation().run_for(3s);
  const auto overwrite = [&](std::size_t mount, char letter) {
    Kernel& kernel = cluster.kernel(mount);
    const Descriptor file = cluster.run(mount, kernel.open("file", losing::to_write(), 0)).value();
    CHECK(cluster.run(mount, kernel.pwrite(file, 0, filled(size, letter))));
    return file;
  };
  const Descriptor late = overwrite(0, 'b');
  cluster.spawn(0, sync_data(&cluster.kernel(0), late));
  isolate_first_mount(cluster);
  const Descriptor newer = overwrite(1, 'c');
  ASSERT_TRUE(cluster.run(1, cluster.kernel(1).fsync(newer)));
  ASSERT_TRUE(cluster.run(1, cluster.kernel(1).close(newer)));
  pool.clear_blocklist();
  pool.heal();
  cluster.simulation().run_for(1s);
  cluster.crash_mount(0);
}

Task<void> create_one_file(Kernel* kernel) { (void)co_await create_files(kernel, 1); }

// The log of mount 0 has grown beyond the object of its header, which every replay changes. Its
// next chunk arrives after the replay, when the blocklist has been cleared.
void log_chunk_misses_the_blocklist(Cluster& cluster) {
  SimPool& pool = cluster.pool_backend().pool();
  for (int i = 0; i < 100; ++i) {
    ASSERT_TRUE(put(cluster, 0, absl::StrCat("logged", i), filled(60'000, 'a')));
  }
  cluster.simulation().run_for(3s);
  cluster.spawn(0, create_one_file(&cluster.kernel(0)));
  isolate_first_mount(cluster);
  cluster.crash_mount(0);
  EXPECT_TRUE(get(cluster, 1, "logged0") == filled(60'000, 'a'));
  pool.clear_blocklist();
  pool.heal();
  cluster.simulation().run_for(1s);
}

class PoolAmbushTest : public testing::TestWithParam<Ambush> {
 protected:
  ~PoolAmbushTest() override { plant(Fault::none); }
  Cluster cluster_{{.store = StoreKind::pool,
                    .lock_servers = 1,
                    .silence_limit = {},
                    .log_size = 16u << 20,
                    .pool = {.placement_groups = 500, .map_delay_max = 1000s}}};
};

TEST_P(PoolAmbushTest, DoesNoHarm) {
  cluster_.start();
  GetParam().scenario(cluster_);
  cluster_.simulation().run_for(5s);
  expect_clean_end(cluster_);
}

TEST_P(PoolAmbushTest, CatchesItsPlantedFault) {
  ASSERT_TRUE(plant_named(GetParam().fault));
  cluster_.start();
  GetParam().scenario(cluster_);
  EXPECT_THAT(cluster_.simulation().violation(), HasSubstr(GetParam().caught_as));
}

INSTANTIATE_TEST_SUITE_P(
    Rules, PoolAmbushTest,
    testing::Values(
        Ambush{"renewal_answered_from_memory", coordinator_goes_on_without_the_pool,
               "but mount0 still has"},
        Ambush{"replay_before_fence", replayer_writes_late, "a former coordinator may still write"},
        Ambush{"fence_without_barrier", dead_mount_writes_late, "a change of mount0 lands"},
        Ambush{"fence_keeps_sequence", overwrite_before_blocklist_is_cleared,
               "a change of mount0 lands"},
        Ambush{"fenced_writer_reads_sequence", overwrite_before_blocklist_is_cleared,
               "a change of mount0 lands"},
        Ambush{"recovery_not_announced", overwrite_before_blocklist_is_cleared,
               "a change of mount0 lands"},
        Ambush{"log_end_not_rewritten", log_chunk_misses_the_blocklist,
               "a change of mount0 lands"}),
    [](const auto& param_info) { return param_info.param.fault; });

}  // namespace
}  // namespace plumeria::sim::pool_test
