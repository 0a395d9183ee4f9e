// What one mount has to do does not grow in proportion to the number of other mounts.
#include <absl/strings/str_cat.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>

#include "runtime/base/number.h"
#include "schema/format/layout.h"
#include "sim/cluster/cluster.h"
#include "sim/scenarios/test_write_file.h"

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

// A search reads the block of each allocation group before it tries its lock, except at first.
TEST(ManyMountsTest, AMountFindsAnAllocGroupWithoutTryingThoseOfAllOthers) {
  constexpr std::size_t mounts = 48;
  Cluster cluster({.mounts = mounts, .checks_locks = false});
  cluster.start();
  const std::uint64_t inodes_before = inodes_in_use(cluster);
  for (std::size_t i = 0; i < mounts; ++i) {
    const std::uint64_t reads_before = cluster.disk().reads();
    ASSERT_TRUE(make_file_on(cluster, i, 1));
    EXPECT_LT(cluster.disk().reads() - reads_before, 30u) << "mount " << i;
  }
  cluster.simulation().run_for(3s);
  EXPECT_EQ(inodes_in_use(cluster), inodes_before + mounts) << "across the gaps between the groups";
  for (std::size_t i = 0; i < mounts; ++i) ASSERT_TRUE(cluster.stop_mount(i));
  EXPECT_THAT(cluster.check(), IsEmpty());
}

TEST(ManyMountsTest, AnyMountAdoptsOrphansWhenThoseThatDidSoHaveDied) {
  constexpr std::size_t mounts = 6;
  Cluster cluster({.mounts = mounts});
  cluster.start();
  const auto data_segments = [&] {
    return std::ranges::count_if(cluster.disk().segments(), [](Segment segment) {
      return format::is_data_segment(raw(segment));
    });
  };
  std::size_t survivor = 0;
  for (std::size_t i = 0; i < mounts; ++i) {
    Kernel& kernel = cluster.kernel(i);
    ASSERT_TRUE(make_file_on(cluster, i, 70'000));
    ASSERT_TRUE(cluster.run(i, kernel.open(absl::StrCat(i), {}, 0)));
    ASSERT_TRUE(cluster.run(i, kernel.unlink(absl::StrCat(i))));
    ASSERT_TRUE(cluster.run(i, kernel.sync()));
    if (cluster.mount(i).status().clerk.join_result.slot == mounts - 1) survivor = i;
  }
  ASSERT_EQ(data_segments(), 6);
  for (std::size_t i = 0; i < mounts; ++i) {
    if (i != survivor) cluster.crash_mount(i);
  }
  cluster.simulation().run_for(15s);
  EXPECT_EQ(data_segments(), 1);
  ASSERT_TRUE(cluster.stop_mount(survivor));
  EXPECT_THAT(cluster.check(), IsEmpty());
}

}  // namespace
}  // namespace plumeria::sim::many_mounts_test
