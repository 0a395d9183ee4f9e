// How often the file system waits for a pool, and how it copes with the pool's late figures.
#include <absl/strings/str_cat.h>
#include <gtest/gtest.h>

#include <functional>

#include "schema/format/alloc_group.h"
#include "sim/cluster/backends/pool_backend.h"
#include "sim/cluster/cluster.h"
#include "sim/scenarios/crashes/test_losses.h"
#include "sim/scenarios/test_write_file.h"

namespace plumeria::sim::pool_costs_test {
namespace {

using losing::filled;

constexpr std::uint64_t mebibyte = 1u << 20;

class PoolCostsTest : public testing::Test {
 protected:
  PoolCostsTest() { cluster_.start(); }

  Kernel& a() { return cluster_.kernel(0); }
  Kernel& b() { return cluster_.kernel(1); }
  SimPool& pool() { return cluster_.pool_backend().pool(); }
  void write(std::string path, std::uint64_t size, std::uint64_t offset = 0) {
    ASSERT_TRUE(cluster_.run(0, write_file(&a(), std::move(path), filled(size, 'a'), offset)));
  }
  void write_and_sync(std::string path, std::uint64_t size, std::uint64_t offset = 0) {
    ASSERT_TRUE(
        cluster_.run(0, losing::write_file(&a(), std::move(path), offset, filled(size, 'a'))));
  }
  void read_on_b(std::string path) {
    ASSERT_TRUE(cluster_.run(1, losing::read_file(&b(), std::move(path), 100)));
  }

  // Runs `step` many times, so that first uses and the background's requests do not count.
  void expect_requests(double writes, double reads, const std::function<void(int)>& step) {
    constexpr int steps = 100;
    step(0);
    const PoolCounts before = pool().counts();
    for (int i = 1; i <= steps; ++i) step(i);
    const PoolCounts after = pool().counts();
    EXPECT_NEAR(static_cast<double>(after.changes - before.changes) / steps, writes, 0.3);
    EXPECT_NEAR(static_cast<double>(after.reads - before.reads) / steps, reads, 0.3);
  }

  // The long lease makes the coordinator's beats rare. Hand-overs are durable here, and
  // transfer_test.cc has the others.
  Cluster cluster_{{.store = StoreKind::pool,
                    .mounts_without_transfer = 1,
                    .lease = 100s,
                    .silence_limit = {},
                    .log_size = wal::log_size_default,
                    .cache_size = mount::MountOptions{}.cache_size,
                    .pool = {.stragglers = 0}}};
};

TEST_F(PoolCostsTest, SmallFilesThatFollowEachOtherShareAWrite) {
  write_and_sync("first", 8192);
  const std::uint64_t before = pool().counts().changes;
  for (int i = 0; i < 200; ++i) {
    write(absl::StrCat(i), 8192);
    cluster_.simulation().run_for(500us);
  }
  const std::uint64_t after = pool().counts().changes;
  EXPECT_LT(after - before, 20u);
  cluster_.simulation().run_for(20ms);
  EXPECT_GT(pool().counts().changes, after) << "the rest is not sent after a pause";
}

TEST_F(PoolCostsTest, TheFsyncOfANewTinyFileIsOneWrite) {
  expect_requests(1, 0, [this](int i) { write_and_sync(absl::StrCat(i), 100); });
}

TEST_F(PoolCostsTest, TheFsyncOfANewSmallFileIsOneWrite) {
  expect_requests(1, 0, [this](int i) { write_and_sync(absl::StrCat(i), 8192); });
}

// Its object follows later, and several files share the write of their keys.
TEST_F(PoolCostsTest, TheFsyncOfANewLargeFileWritesTheLogAndItsObject) {
  expect_requests(2.2, 0, [this](int i) { write_and_sync(absl::StrCat(i), 100'000); });
}

// The allocation group of B is new, so none of the objects for these data exists yet.
TEST_F(PoolCostsTest, TheSyncOfAFewNewFilesWritesOnlyTheLog) {
  write("first", 1);
  ASSERT_TRUE(cluster_.run(1, b().mkdir("d", 0755)));
  ASSERT_TRUE(cluster_.run(1, b().sync()));
  for (int i = 0; i <= 10; ++i) {
    const std::uint64_t size = i < 10 ? 8192 : 100'000;
    ASSERT_TRUE(
        cluster_.run(1, write_and_keep_open(&b(), absl::StrCat("d/", i), filled(size, 'a'))));
  }
  const PoolCounts before = pool().counts();
  ASSERT_TRUE(cluster_.run(1, b().sync()));
  EXPECT_LE(pool().counts().changes - before.changes, 2u) << "one may be of the background";
  EXPECT_EQ(pool().counts().reads, before.reads);
}

TEST_F(PoolCostsTest, AFileThatGrowsWithoutHolesKnowsItsSpaceWithoutAsking) {
  write_and_sync("log", 8192);  // These stay in small blocks.
  write_and_sync("log", 100'000, 8192);
  std::uint64_t size = 108'192;
  expect_requests(1, 0,
                  [&](int) { write_and_sync("log", 1000, std::exchange(size, size + 1000)); });
  EXPECT_EQ(cluster_.run(1, b().stat("log")).value().blocks, (size + 4095) / 4096 * 8);
}

TEST_F(PoolCostsTest, AFileWithAHoleTakesLessSpaceThanItsSize) {
  write_and_sync("sparse", 4096, 10 * mebibyte);
  write_and_sync("sparse", 4096, 10 * mebibyte + 4096);
  EXPECT_EQ(cluster_.run(1, b().stat("sparse")).value().blocks, 16u);
}

// The image of the inode travels with its lock, so neither mount reads it.
TEST_F(PoolCostsTest, TheHandOverOfATinyFileWritesOnlyItsInode) {
  expect_requests(1, 0, [this](int) {
    write("file", 100);
    read_on_b("file");
  });
}

TEST_F(PoolCostsTest, TheHandOverOfASmallFileWritesItsDataAndItsInode) {
  expect_requests(2, 1, [this](int) {
    write("file", 8192);
    read_on_b("file");
  });
}

TEST_F(PoolCostsTest, WhatWasHandedOverWithoutTheLogSurvivesItsWriter) {
  write_and_sync("file", 100);
  write("file", 200);
  read_on_b("file");
  const wal::LogStatus log = cluster_.mount(0).status().log;
  ASSERT_LT(log.durable, log.end);
  cluster_.crash_mount(0);
  cluster_.simulation().run_for(2 * cluster_.options().lease);
  cluster_.start();
  EXPECT_EQ(cluster_.run(0, a().stat("file")).value().size, 200u);
}

// The second look prefetches 16 more inodes, which are scattered over one object.
TEST(PoolReadsTest, APrefetchOfScatteredInodesIsOneRead) {
  Cluster cluster({.store = StoreKind::pool, .lock_servers = 1, .lease = 100s});
  cluster.start();
  for (int i = 0; i < 250; ++i) {
    ASSERT_TRUE(cluster.run(0, write_file(&cluster.kernel(0), absl::StrCat(i), filled(1, 'a'))));
  }
  ASSERT_TRUE(cluster.stop_mount(0));
  ASSERT_TRUE(cluster.run(1, cluster.kernel(1).stat("0")));
  const PoolCounts& counts = cluster.pool_backend().pool().counts();
  const std::uint64_t reads_before = counts.reads;
  const std::uint64_t locks_before = cluster.mount(1).status().clerk.locks_shared;
  ASSERT_TRUE(cluster.run(1, cluster.kernel(1).stat("1")));
  cluster.simulation().run_for(100ms);
  EXPECT_GE(cluster.mount(1).status().clerk.locks_shared, locks_before + 16);
  EXPECT_LT(counts.reads - reads_before, 12u) << "the others are of the directory and one inode";
}

TEST_F(PoolCostsTest, RemovedFilesAreDiscardedSideBySide) {
  constexpr int files = 64;
  for (int i = 0; i < files; ++i) write_and_sync(absl::StrCat(i), 100'000);
  cluster_.simulation().run_for(1s);
  const std::size_t objects = pool().objects().size();
  pool().set_cut_off(cluster_.node(0), true);
  for (int i = 0; i < files; ++i) ASSERT_TRUE(cluster_.run(0, a().unlink(absl::StrCat(i))));
  pool().heal();
  // One after the other, at four requests each, they would take twice as long.
  EXPECT_TRUE(cluster_.simulation().run_until(
      [&] { return pool().objects().size() <= objects - files; }, files * 2 * 300us));
}

TEST_F(PoolCostsTest, AWriterGoesOnWhileManyMebibytesAreOnTheirWay) {
  write_and_sync("file", mebibyte);
  pool().set_cut_off(cluster_.node(0), true);
  write("file", 16 * mebibyte, mebibyte);
  EXPECT_GE(cluster_.mount(0).status().dirty_data, 16 * mebibyte);
  pool().heal();
  EXPECT_EQ(cluster_.run(1, b().stat("file")).value().size, 17 * mebibyte);
}

TEST_F(PoolCostsTest, DataThatAFullPoolRefusesInTheBackgroundFailTheFsyncWithNoSpace) {
  ASSERT_TRUE(cluster_.run(0, write_and_keep_open(&a(), "file", filled(100'000, 'a'))));
  pool().set_quota(pool().used_bytes());
  cluster_.simulation().run_for(3s);
  ASSERT_EQ(cluster_.mount(0).status().losses_of_changes, 0u);
  const Descriptor file = cluster_.run(0, a().open("file", OpenFlags{}, 0)).value();
  const Status synced = cluster_.run(0, a().fsync(file));
  ASSERT_FALSE(synced);
  EXPECT_EQ(synced.error().code, Errc::no_space);
  EXPECT_EQ(cluster_.mount(0).status().rejoins, 0u);
}

// Makes allocation group 0 look as if it had given out 60,000 segments, of which `kept` are left.
Task<Status> age_first_group(disk::VirtualDisk* disk, lock::LeaseNumber lease, std::uint64_t kept) {
  const format::BlockId id = format::alloc_group_block(0);
  const disk::Address place{disk::Segment{id.segment}, id.offset()};
  CO_TRY(Bytes block, co_await disk->read(place, format::block_size));
  format::AllocGroupEditor(block).raise_next_segment(60'000);
  format::seal(block, id);
  const SharedBytes edited(std::move(block)), byte(Bytes(1, std::byte{1}));
  CO_TRY_STATUS(co_await disk->write(place, edited, lease, disk::Durability::retain));
  for (std::uint64_t i = 0; i < kept; ++i) {
    const disk::Address start{disk::Segment{format::make_data_segment(0, i)}, 0};
    CO_TRY_STATUS(co_await disk->write(start, byte, lease, disk::Durability::retain));
  }
  co_return Status();
}

TEST(PoolIndexTest, AnAllocationGroupWithManySegmentsGivesOutNoMore) {
  for (const std::uint64_t kept : {2'000, 50'000}) {
    Cluster cluster({.store = StoreKind::pool, .mounts = 1});
    cluster.start();
    ASSERT_TRUE(cluster.run(0, write_file(&cluster.kernel(0), "file", Bytes(1))));
    ASSERT_TRUE(cluster.stop_mount(0));
    cluster.start();
    disk::VirtualDisk& disk = cluster.inspection();
    Task<Status> aging = age_first_group(&disk, cluster.lease_of(0), kept);
    ASSERT_TRUE(cluster.simulation().run(cluster.inspector(), std::move(aging)));
    ASSERT_TRUE(cluster.stop_mount(0));
    cluster.start();
    ASSERT_TRUE(
        cluster.run(0, losing::write_file(&cluster.kernel(0), "file", 0, filled(100'000, 'a'))));
    ASSERT_TRUE(cluster.stop_mount(0));
    const disk::Segment first{format::make_data_segment(0, kept)};
    const auto made = cluster.simulation().run(cluster.inspector(), disk.list_segments(first, 2));
    ASSERT_EQ(made.value().size(), 1u);
    EXPECT_EQ(format::alloc_group_of_segment(raw(made->front())) == 0, kept == 2'000);
  }
}

}  // namespace
}  // namespace plumeria::sim::pool_costs_test
