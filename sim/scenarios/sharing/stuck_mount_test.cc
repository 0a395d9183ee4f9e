// A mount that is slow to release a lock harms only those who need that lock
// (docs/design/leases.md, "Eviction"; docs/design/snapshots.md).
#include <gtest/gtest.h>

#include "sim/cluster/cluster.h"
#include "sim/scenarios/test_count_success.h"

namespace plumeria::sim::stuck_mount_test {
namespace {

// Mount 0 renews its lease, but keeps the locks of "d/f" and "d/g" until it is told otherwise.
class StuckMountTest : public testing::TestWithParam<StoreKind> {
 protected:
  StuckMountTest() {
    cluster_.start();
    for (const char* path : {"d", "0", "1", "2"}) {
      EXPECT_TRUE(cluster_.run(0, cluster_.kernel(0).mkdir(path, 0755)));
    }
    for (const char* path : {"d/f", "d/g"}) {
      EXPECT_TRUE(cluster_.run(0, cluster_.kernel(0).mknod(path, S_IFREG | 0644, 0)));
    }
    EXPECT_TRUE(cluster_.run(0, cluster_.kernel(0).sync()));
    for (const char* path : {"d/f", "d/g"}) {
      const fs::InodeNumber inode = cluster_.run(1, cluster_.kernel(1).stat(path)).value().inode;
      pins_[inode] = cluster_.run(0, cluster_.mount(0).operations().getattr(inode)).value();
    }
  }

  // It works in a directory of its own.
  Task<void> bystander(std::size_t mount) {
    Kernel& kernel = cluster_.kernel(mount);
    for (int number = 0; !is_over_; ++number) {
      const Duration began = cluster_.simulation().now();
      const Status made = co_await kernel.mkdir(absl::StrCat(mount, "/", number), 0755);
      EXPECT_TRUE(made);
      longest_wait_ = std::max(longest_wait_, cluster_.simulation().now() - began);
      co_await sleep_for(cluster_.node(mount).world(), 200ms);
    }
  }

  Cluster cluster_{{.store = GetParam(), .mounts = 3, .lease = 10s}};
  std::map<fs::InodeNumber, fs::Covered<fs::Attributes>> pins_;
  Duration longest_wait_{};
  bool is_over_ = false;
  int successes_ = 0;
};

TEST_P(StuckMountTest, AMountThatWaitsForItWithADirectoryIsNotEvicted) {
  const LeaseNumber stuck = cluster_.lease_of(0), waiting = cluster_.lease_of(1);
  cluster_.spawn(1, count_success(cluster_.kernel(1).rename("d/f", "d/g", 0), &successes_));
  cluster_.simulation().run_for(1s);
  cluster_.spawn(2, count_success(cluster_.kernel(2).list("d"), &successes_));
  cluster_.simulation().run_for(50s);
  pins_.erase(pins_.begin());  // The deadline for the second file begins only now.
  const auto is_evicted = [&] { return cluster_.backend().has_recovered(stuck); };
  EXPECT_TRUE(cluster_.simulation().run_until(is_evicted, 120s));
  pins_.clear();
  EXPECT_TRUE(cluster_.simulation().run_until([&] { return successes_ == 2; }, 20s));
  EXPECT_EQ(cluster_.lease_of(1), waiting);
}

TEST_P(StuckMountTest, ASnapshotThatHasToWaitLetsTheWritersOfAllMountsGoOn) {
  for (const std::size_t mount : {0, 1, 2}) cluster_.spawn(mount, bystander(mount));
  cluster_.spawn(1, count_success(cluster_.kernel(1).unlink("d/f"), &successes_));
  cluster_.simulation().run_for(1s);
  cluster_.spawn(2, count_success(cluster_.mount(2).create_snapshot("s"), &successes_));
  cluster_.simulation().run_for(30s);
  EXPECT_EQ(successes_, 0);
  pins_.clear();
  EXPECT_TRUE(cluster_.simulation().run_until([&] { return successes_ == 2; }, 30s));
  is_over_ = true;
  cluster_.simulation().run_for(1s);
  EXPECT_LT(longest_wait_, 4s);
}

INSTANTIATE_TEST_SUITE_P(Stores, StuckMountTest, testing::Values(StoreKind::disk, StoreKind::pool),
                         [](const auto& one) {
                           return one.param == StoreKind::pool ? "pool" : "disk";
                         });

}  // namespace
}  // namespace plumeria::sim::stuck_mount_test
