// What one mount has to do does not grow in proportion to the number of other mounts.
#include <absl/strings/str_cat.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <vector>

#include "file_system/fs/locks.h"
#include "runtime/base/number.h"
#include "schema/format/block.h"
#include "schema/format/layout.h"
#include "sim/cluster/backends/pool_backend.h"
#include "sim/cluster/cluster.h"
#include "sim/scenarios/test_count_success.h"
#include "sim/scenarios/test_slots.h"
#include "sim/scenarios/test_write_file.h"
#include "virtual_disk/disk/object/object_id.h"
#include "virtual_disk/disk/space.h"

namespace plumeria::sim::many_mounts_test {
namespace {

using testing::IsEmpty;

Status make_file_on(Cluster& cluster, std::size_t mount, std::size_t size) {
  return cluster.run(
      mount, write_file(&cluster.kernel(mount), absl::StrCat(mount), Bytes(size, std::byte{1})));
}

std::uint64_t inodes_in_use(Cluster& cluster) {
  const auto statistics = cluster.run(0, cluster.mount(0).operations().statfs()).value();
  return statistics.inodes_total - statistics.inodes_free;
}

// Appends the count, or 0 after an error.
Task<void> note_inodes_in_use(fs::Operations* operations, std::vector<std::uint64_t>* counts) {
  const Result<fs::FileSystemStatistics> statistics = co_await operations->statfs();
  counts->push_back(statistics ? statistics->inodes_total - statistics->inodes_free : 0);
}

// Gives each mount that may write a file, and returns how many inodes are in use then.
std::uint64_t make_file_on_each(Cluster& cluster) {
  std::uint64_t inodes = inodes_in_use(cluster);
  for (std::size_t i = 0; i < cluster.mounts() && !cluster.is_read_only(i); ++i, ++inodes) {
    EXPECT_TRUE(make_file_on(cluster, i, 1));
  }
  cluster.simulation().run_for(5s);
  return inodes;
}

// Each try of an allocation group is a message. The groups that are refused cost no read.
TEST(ManyMountsTest, AMountFindsAnAllocGroupWithoutTryingThoseOfAllOthers) {
  constexpr std::size_t mounts = 48;
  Cluster cluster({.mounts = mounts, .checks_locks = false});
  cluster.start();
  const std::uint64_t inodes_before = inodes_in_use(cluster);
  for (std::size_t i = 0; i < mounts; ++i) {
    const std::uint64_t reads_before = cluster.disk().reads();
    const std::uint64_t sent_before = cluster.mount(i).status().clerk.messages_sent;
    ASSERT_TRUE(make_file_on(cluster, i, 1));
    EXPECT_LT(cluster.disk().reads() - reads_before, 8u) << "mount " << i;
    EXPECT_LT(cluster.mount(i).status().clerk.messages_sent - sent_before, 35u) << "mount " << i;
  }
  cluster.simulation().run_for(8s);  // The last slot writes its group after 6 s.
  EXPECT_EQ(inodes_in_use(cluster), inodes_before + mounts) << "across the gaps between the groups";
  for (std::size_t i = 0; i < mounts; ++i) ASSERT_TRUE(cluster.stop_mount(i));
  EXPECT_THAT(cluster.check(), IsEmpty());
}

TEST(ManyMountsTest, AMountThatLooksForAnAllocGroupHoldsNoDirectory) {
  // With so many placement groups, each object has its own.
  Cluster cluster({.store = StoreKind::pool,
                   .lock_servers = 1,
                   .lease = 10s,
                   .pool = {.placement_groups = 1021}});
  cluster.start();
  ASSERT_TRUE(cluster.run(0, cluster.kernel(0).mkdir("a", 0755)));
  SimPool& pool = cluster.pool_backend().pool();
  const auto groups = disk::object::ObjectId::data(Segment{format::alloc_group_segment}, 0);
  pool.cut_from(cluster.node(1), pool.placement_group_of(groups.name()));
  int made_by_searcher = 0, made_by_other = 0;
  cluster.spawn(1, count_success(cluster.kernel(1).mkdir("b", 0755), &made_by_searcher));
  cluster.simulation().run_for(200ms);
  ASSERT_EQ(cluster.mount(1).may_use(fs::alloc_group_lock(1)), lock::Mode::exclusive);
  cluster.spawn(0, count_success(cluster.kernel(0).mkdir("c", 0755), &made_by_other));
  cluster.simulation().run_for(500ms);
  EXPECT_EQ(made_by_searcher, 0);
  EXPECT_EQ(made_by_other, 1);
  pool.heal();
  EXPECT_TRUE(cluster.simulation().run_until([&] { return made_by_searcher == 1; }, 1s));
}

// If they asked for the parent exclusively, only the last of them would have it in the end.
TEST(ManyMountsTest, MountsThatEachMadeADirectoryShareItsParent) {
  constexpr std::size_t mounts = 8;
  Cluster cluster({.mounts = mounts});
  cluster.start();
  for (std::size_t i = 0; i < mounts; ++i) {
    ASSERT_TRUE(cluster.run(i, cluster.kernel(i).mkdir(absl::StrCat(i), 0755)));
  }
  for (std::size_t i = 0; i < mounts; ++i) ASSERT_TRUE(cluster.run(i, cluster.kernel(i).stat("")));
  for (std::size_t i = 0; i < mounts; ++i) {
    EXPECT_EQ(cluster.mount(i).may_use(fs::inode_lock(fs::root_inode)), lock::Mode::shared) << i;
  }
}

TEST(ManyMountsTest, TheAllocGroupsAreReadOnceForTheDfOfAllMounts) {
  constexpr std::size_t mounts = 24;
  Cluster cluster({.mounts = mounts, .read_only_mounts = 1, .checks_locks = false});
  cluster.start();
  const std::uint64_t inodes = make_file_on_each(cluster);
  std::uint64_t before = cluster.disk().bytes_read();
  EXPECT_EQ(inodes_in_use(cluster), inodes);
  const std::uint64_t for_one = cluster.disk().bytes_read() - before;
  EXPECT_GE(for_one, (mounts - 1) * format::block_size);

  cluster.simulation().run_for(2s);
  before = cluster.disk().bytes_read();
  std::vector<std::uint64_t> counts;
  for (std::size_t i = 0; i < mounts; ++i) {
    cluster.spawn(i, note_inodes_in_use(&cluster.mount(i).operations(), &counts));
  }
  cluster.simulation().run_for(100ms);
  EXPECT_EQ(counts, std::vector<std::uint64_t>(mounts, inodes));
  EXPECT_LT(cluster.disk().bytes_read() - before, 2 * for_one);
}

TEST(ManyMountsTest, TheCoordinatorOfAPoolCountsInodesToo) {
  Cluster cluster({.store = StoreKind::pool});
  cluster.start();
  const std::uint64_t inodes = make_file_on_each(cluster);
  const Duration before = cluster.simulation().now();
  EXPECT_EQ(inodes_in_use(cluster), inodes);
  EXPECT_LT(cluster.simulation().now() - before, 1s) << "the mount has waited for it in vain";
}

TEST(ManyMountsTest, AMountCountsInodesItselfIfTheCoordinatorIsSilent) {
  Cluster cluster({.lease = 10s});
  cluster.start();
  const std::uint64_t inodes = make_file_on_each(cluster);
  cluster.network().mute(cluster.node(0).name(), net::Channel::lock);
  const Duration before = cluster.simulation().now();
  EXPECT_EQ(inodes_in_use(cluster), inodes);
  const Duration took = cluster.simulation().now() - before;
  EXPECT_GT(took, 1s);
  EXPECT_LT(took, 2s);
}

TEST(ManyMountsTest, DfWaitsOnlySeldomIfTheAllocGroupsCannotBeRead) {
  Cluster cluster({.lease = 10s});
  cluster.start();
  make_file_on_each(cluster);
  const auto time_of_df = [&] {
    cluster.simulation().run_for(2s);
    const Duration before = cluster.simulation().now();
    inodes_in_use(cluster);
    return cluster.simulation().now() - before;
  };
  cluster.disk().decay({Segment{format::alloc_group_segment}, 0});
  EXPECT_GT(time_of_df(), 1s) << "the coordinator has answered";
  EXPECT_LT(time_of_df(), 100ms);
}

TEST(ManyMountsTest, ALeaseMayEndWhileItsMountWaitsForTheCountOfInodes) {
  Cluster cluster({.lease = 10s});
  cluster.start();
  const std::uint64_t inodes = make_file_on_each(cluster);
  cluster.network().mute(cluster.node(0).name(), net::Channel::lock);
  std::vector<std::uint64_t> counts;
  cluster.spawn(0, note_inodes_in_use(&cluster.mount(0).operations(), &counts));
  cluster.simulation().run_for(100ms);
  cluster.server_node().deliver(cluster.server_node().life(), [&cluster] {
    cluster.server().locks().evict(cluster.lease_of(0), "by order", /*at_once=*/true);
  });
  cluster.simulation().run_for(100ms);
  ASSERT_THAT(counts, IsEmpty());
  cluster.network().heal();
  cluster.simulation().run_for(5s);
  EXPECT_EQ(cluster.mount(0).status().rejoins, 1u);
  EXPECT_THAT(counts, testing::ElementsAre(inodes));
}

// The sum grows whenever an allocation group is written in place.
std::uint64_t versions_of_stored_alloc_groups(Cluster& cluster) {
  const Segment segment{format::alloc_group_segment};
  std::uint64_t sum = 0;
  for (const std::uint64_t number : cluster.disk().blocks(segment)) {
    const Bytes block =
        cluster.disk().peek({segment, number * format::block_size}, format::block_size);
    sum += format::version_of(block);
  }
  return sum;
}

TEST(ManyMountsTest, AMountInAHighSlotWritesItsAllocGroupLessOften) {
  Cluster cluster({.mounts = 24, .log_size = 8u << 20, .checks_locks = false});
  cluster.start();
  const auto writes_in_12_seconds = [&](std::uint32_t slot) {
    const std::size_t mount = mount_in_slot(cluster, slot);
    int writes = 0;
    for (int i = 0; i < 120; ++i) {
      const std::uint64_t before = versions_of_stored_alloc_groups(cluster);
      const std::string name = absl::StrCat(slot, "-", i);
      EXPECT_TRUE(cluster.run(mount, write_file(&cluster.kernel(mount), name, Bytes(1))));
      cluster.simulation().run_for(100ms);
      if (versions_of_stored_alloc_groups(cluster) != before) ++writes;
    }
    cluster.simulation().run_for(4s);
    return writes;
  };
  EXPECT_GE(writes_in_12_seconds(7), 7);
  EXPECT_THAT(writes_in_12_seconds(23), testing::AllOf(testing::Ge(3), testing::Le(4)));
}

std::ptrdiff_t data_segments(Cluster& cluster) {
  return std::ranges::count_if(cluster.disk().segments(), [](Segment segment) {
    return format::is_data_segment(raw(segment));
  });
}

// Gives each slot an orphan list, and stops all mounts but that of slot 0, which it returns.
std::size_t leave_lists_behind(Cluster& cluster) {
  const std::size_t survivor = mount_in_slot(cluster, 0);
  for (std::size_t i = 0; i < cluster.mounts(); ++i) {
    EXPECT_TRUE(make_file_on(cluster, i, 1));
    EXPECT_TRUE(cluster.run(i, cluster.kernel(i).unlink(absl::StrCat(i))));
    if (i == survivor) continue;
    EXPECT_TRUE(cluster.stop_mount(i));
  }
  cluster.simulation().run_for(6s);  // The survivor has read each list now.
  return survivor;
}

TEST(ManyMountsTest, TheListsOfUnusedHighSlotsAreReadLessOften) {
  const auto reads_in_two_minutes = [](std::size_t mounts) {
    Cluster cluster({.mounts = mounts, .checks_locks = false});
    cluster.start();
    leave_lists_behind(cluster);
    const std::uint64_t before = cluster.disk().reads();
    cluster.simulation().run_for(120s);
    return cluster.disk().reads() - before;
  };
  const std::uint64_t of_few = reads_in_two_minutes(16), of_many = reads_in_two_minutes(64);
  EXPECT_GE(of_few, 7u * 23) << "each low slot is read in each round";
  EXPECT_LT(of_many, of_few * 5 / 2);
}

TEST(ManyMountsTest, TheOrphansOfAShortLivedMountWaitUnlessTheirSpaceIsNeeded) {
  for (const bool is_needed : {false, true}) {
    SCOPED_TRACE(is_needed ? "needed" : "not needed");
    Cluster cluster({.mounts = 48, .silence_limit = {}, .checks_locks = false});
    cluster.start();
    const std::size_t survivor = leave_lists_behind(cluster);
    ASSERT_TRUE(make_file_on(cluster, survivor, 1));
    cluster.start();
    const std::size_t victim = mount_in_slot(cluster, 47);
    Kernel& kernel = cluster.kernel(victim);
    ASSERT_TRUE(make_file_on(cluster, victim, 1u << 20));
    ASSERT_TRUE(cluster.run(victim, kernel.open(absl::StrCat(victim), {}, 0)));
    ASSERT_TRUE(cluster.run(victim, kernel.unlink(absl::StrCat(victim))));
    ASSERT_TRUE(cluster.run(victim, kernel.sync()));
    for (std::size_t i = 0; i < cluster.mounts(); ++i) {
      if (i == survivor || i == victim) continue;
      ASSERT_TRUE(cluster.stop_mount(i));
    }
    cluster.crash_mount(victim);
    cluster.simulation().run_for(9s);
    ASSERT_EQ(data_segments(cluster), 1);
    if (is_needed) {
      cluster.disk().set_capacity(cluster.disk().used_bytes() + disk::metadata_reserve);
      EXPECT_TRUE(make_file_on(cluster, survivor, 512u << 10));
    } else {
      cluster.simulation().run_for(25s);
      EXPECT_EQ(data_segments(cluster), 0);
    }
  }
}

TEST(ManyMountsTest, AnyMountAdoptsOrphansWhenThoseThatDidSoHaveDied) {
  constexpr std::size_t mounts = 6;
  Cluster cluster({.mounts = mounts, .silence_limit = {}});
  cluster.start();
  std::size_t survivor = 0;
  for (std::size_t i = 0; i < mounts; ++i) {
    Kernel& kernel = cluster.kernel(i);
    ASSERT_TRUE(make_file_on(cluster, i, 70'000));
    ASSERT_TRUE(cluster.run(i, kernel.open(absl::StrCat(i), {}, 0)));
    ASSERT_TRUE(cluster.run(i, kernel.unlink(absl::StrCat(i))));
    ASSERT_TRUE(cluster.run(i, kernel.sync()));
    if (cluster.mount(i).status().clerk.join_result.slot == mounts - 1) survivor = i;
  }
  ASSERT_EQ(data_segments(cluster), 6);
  for (std::size_t i = 0; i < mounts; ++i) {
    if (i != survivor) cluster.crash_mount(i);
  }
  cluster.simulation().run_for(15s);
  EXPECT_EQ(data_segments(cluster), 1);
  ASSERT_TRUE(cluster.stop_mount(survivor));
  EXPECT_THAT(cluster.check(), IsEmpty());
}

}  // namespace
}  // namespace plumeria::sim::many_mounts_test
