// A quota bounds what its tree keeps in the store (docs/design/quotas.md, "What is counted").
#include <fcntl.h>

#include <array>

#include "sim/scenarios/quotas/test_quotas.h"
#include "sim/scenarios/test_count_success.h"

namespace plumeria::sim::quotas_test {
namespace {

std::string long_name(int number) { return absl::StrCat("tree/", std::string(240, 'n'), number); }

TEST_P(QuotaTest, EachKindOfNameIsChargedToTheLastPage) {
  for (const int kind : {0, 1, 2}) {
    QuotaCluster cluster({.store = GetParam()});
    Kernel& kernel = cluster.kernel(1);
    const auto add_name = [&](int number) {
      if (kind == 0) return error_of(cluster.run(1, kernel.link("tree/f", long_name(number))));
      if (kind == 1) return cluster.rename(1, absl::StrCat("tree/", number), long_name(number));
      return cluster.grow(1, long_name(number), 1);
    };
    ASSERT_EQ(cluster.grow(1, "tree/f", 1), success);
    for (int i = 0; i < 400 && kind == 1; ++i)
      ASSERT_EQ(cluster.grow(1, absl::StrCat("tree/", i), 1), success);
    cluster.set({});
    const std::uint64_t limit = cluster.used(0).narrow_bytes() + 20 * page;
    cluster.set({.bytes = limit});
    int number = 0;
    while (number < 400 && add_name(number) == success) ++number;
    EXPECT_EQ(add_name(number), Errc::quota);
    EXPECT_GE(cluster.used(0).narrow_bytes(), limit - 2 * page);
    EXPECT_EQ(check_usage(cluster, 0, "tree"), "");
  }
}

TEST_P(QuotaTest, ExtendedAttributesAreChargedAndMoveWithTheirFile) {
  QuotaCluster cluster({.store = GetParam()});
  cluster.set({.bytes = 20 * page});
  Kernel& kernel = cluster.kernel(1);
  for (const char* path : {"tree/a", "b"}) {
    ASSERT_EQ(cluster.grow(1, path, 1), success);
    cluster.must(1, kernel.setxattr(path, "user.x", Bytes(40'000), 0));
  }
  EXPECT_EQ(cluster.used(0).narrow_bytes(), 12 * page);
  EXPECT_EQ(error_of(cluster.run(1, kernel.setxattr("tree/a", "user.y", Bytes(40'000), 0))),
            Errc::quota);
  EXPECT_EQ(cluster.rename(1, "b", "tree/b"), Errc::quota);
  cluster.must(1, kernel.removexattr("tree/a", "user.x"));
  EXPECT_EQ(cluster.rename(0, "b", "tree/b"), success);
  EXPECT_EQ(cluster.used(0).narrow_bytes(), 14 * page);
}

// What the disk has allocated for all data segments to which something has been written.
Task<Result<std::uint64_t>> space_of_segments(disk::VirtualDisk* disk) {
  std::uint64_t sum = 0;
  CO_TRY(const auto segments, co_await disk->list_segments(Segment{0}, 10'000));
  for (const Segment segment : segments) {
    if (!format::is_data_segment(raw(segment))) continue;
    CO_TRY(const std::uint64_t space, co_await disk->allocated(segment));
    sum += space;
  }
  co_return sum;
}

std::uint64_t pages_taken(Cluster& cluster) {
  return *cluster.simulation().run(cluster.inspector(), space_of_segments(&cluster.inspection())) /
         page;
}

TEST(QuotaSpace, SpaceBeyondTheEndIsRefusedInATreeAndGivenUpOnTheWayIn) {
  QuotaCluster cluster({});
  Kernel& kernel = cluster.kernel(0);
  for (const char* path : {"moved", "tree/walked"}) {
    cluster.must(0, write_at(kernel, path, 16 * page, page));
    cluster.must(0, kernel.sync());
    cluster.must(0, kernel.fallocate(cluster.open(0, path), 0, 1000 * page, FALLOC_FL_KEEP_SIZE));
  }
  EXPECT_EQ(pages_taken(cluster), 2000u);
  cluster.set({.bytes = 50 * page});
  EXPECT_EQ(cluster.rename(0, "moved", "tree/moved"), success);
  EXPECT_EQ(pages_taken(cluster), 34u);
  const Descriptor file = cluster.open(0, "tree/moved");
  EXPECT_EQ(error_of(cluster.run(0, kernel.fallocate(file, 0, 18 * page, FALLOC_FL_KEEP_SIZE))),
            Errc::not_supported);
}

// The last call reserves its growth, and then queues for the file behind the three others.
TEST(QuotaSpace, AFileThatLeavesItsTreeDuringAFallocateTakesNoReservationAlong) {
  QuotaCluster cluster({});
  Kernel& kernel = cluster.kernel(0);
  cluster.set({.bytes = 1000 * page});
  const Descriptor file = cluster.open(0, "tree/f");
  cluster.must(0, kernel.pwrite(file, 0, losing::filled(20 * page, 'w')));
  fs::Operations& operations = cluster.mount(0).operations();
  const InodeNumber inode = kernel.inode_of(file),
                    tree = cluster.must(0, kernel.stat("tree")).inode;
  constexpr fs::Access access = fs::Access::normal;
  int done = 0;
  for (Task<Status>& call :
       std::array{operations.fsync(inode, /*data_only=*/false),
                  operations.fallocate(inode, 0, 23 * page, 0, nullptr, access),
                  operations.rename(tree, "f", fs::root_inode, "f", 0, {}),
                  operations.fallocate(inode, 21 * page, page, 0, nullptr, access)}) {
    cluster.spawn(0, count_success(std::move(call), &done));
  }
  EXPECT_TRUE(cluster.simulation().run_until([&done] { return done == 4; }, 10s));
  cluster.expect_room(0, 999);
}

TEST(QuotaSpace, ALargeTailIsFreeWhenTheTruncationReturns) {
  QuotaCluster cluster({});
  const Descriptor file = cluster.open(0, "outside");
  cluster.must(0, cluster.kernel(0).fallocate(file, 0, 1000 * page, 0));
  cluster.must(0, cluster.kernel(0).pwrite(file, 16 * page, losing::filled(page, 'w')));
  cluster.must(0, cluster.kernel(0).fsync(file));
  EXPECT_EQ(pages_taken(cluster), 1000u);
  cluster.must(0, cluster.kernel(0).ftruncate(file, 17 * page));
  EXPECT_EQ(pages_taken(cluster), 17u);
}

Task<Status> grow_and_cut(Kernel* kernel, Descriptor file) {
  CO_TRY_STATUS(co_await kernel->fallocate(file, 0, 500 * page, 0));
  CO_TRY_STATUS(co_await kernel->fsync(file));
  CO_TRY_STATUS(co_await kernel->ftruncate(file, 20 * page));
  CO_TRY_STATUS(co_await kernel->fsync(file));
  CO_TRY_STATUS(co_await kernel->pwrite(file, 20 * page, losing::filled(200 * page, 'w')));
  CO_TRY_STATUS(co_await kernel->fsync(file));
  CO_TRY_STATUS(co_await kernel->ftruncate(file, 20 * page));
  co_return co_await kernel->fsync(file);
}

TEST_P(QuotaTest, ACrashAtAnyWriteLeavesNoMoreBehindAFileThanItsSize) {
  int changes = 0;
  for (bool has_crashed = true; has_crashed && !HasFailure(); ++changes) {
    QuotaCluster cluster({.store = GetParam(), .silence_limit = {}});
    cluster.set({.bytes = 1000 * page});
    cluster.must(0, write_at(cluster.kernel(0), "tree/f", 0, 20 * page));
    const Descriptor file = cluster.open(0, "tree/f");
    cluster.must(0, cluster.kernel(0).sync());
    int left = changes;
    cluster.backend().on_change([&](Place) {
      if (left-- == 0) cluster.simulation().after(Duration(), [&] { cluster.crash_mount(0); });
    });
    (void)cluster.try_run(0, grow_and_cut(&cluster.kernel(0), file));
    cluster.backend().on_change({});
    has_crashed = left < 0;
    cluster.simulation().run_for(20s);
    const std::uint64_t size = cluster.must(1, cluster.kernel(1).stat("tree/f")).size;
    EXPECT_LE(pages_taken(cluster), 2 * size / page) << "at change " << changes;
    EXPECT_EQ(check_usage(cluster, 1, "tree"), "");
  }
  EXPECT_GT(changes, 10);
}

TEST_P(QuotaTest, StatfsWaitsForNoLockUntilTheStoreHasAQuota) {
  QuotaCluster cluster({.store = GetParam(), .lease = 10s});
  const auto quota_at = [&cluster](fs::InodeNumber inode) {
    return cluster.must(1, cluster.mount(1).operations().quota_of(inode));
  };
  const fs::InodeNumber file = cluster.kernel(0).inode_of(cluster.open(0, "tree/file"));
  cluster.pause_mount(0);
  const Duration began = cluster.simulation().now();
  EXPECT_FALSE(quota_at(file));
  EXPECT_LT(cluster.simulation().now() - began, 1s);
  cluster.resume_mount(0);
  cluster.set({.bytes = 10 * page});
  EXPECT_TRUE(quota_at(file));
}

TEST_P(QuotaTest, AMountThatOnlyAskedForTheUsageKeepsNobodyWaiting) {
  QuotaCluster cluster({.store = GetParam(), .lease = 10s});
  cluster.set({.bytes = 10'000 * page});
  const Descriptor own = cluster.open(0, "tree/own"), other = cluster.open(1, "tree/other");
  cluster.simulation().run_for(6s);
  ASSERT_TRUE(
      cluster.must(1, cluster.mount(1).operations().quota_of(cluster.kernel(1).inode_of(other))));
  cluster.pause_mount(1);
  const Duration began = cluster.simulation().now();
  cluster.must(0, cluster.kernel(0).pwrite(own, 10 * page, Bytes(1)));
  EXPECT_LT(cluster.simulation().now() - began, 1s);
  cluster.resume_mount(1);
}

}  // namespace
}  // namespace plumeria::sim::quotas_test
