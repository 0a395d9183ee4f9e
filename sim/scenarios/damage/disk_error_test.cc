// How mounts and servers go on when the disk fails, for a moment or for long.
#include <absl/strings/str_cat.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "runtime/base/number.h"
#include "runtime/base/testing/test_marks.h"
#include "schema/format/inode.h"
#include "sim/scenarios/crashes/test_losses.h"

namespace plumeria::sim::disk_error_test {
namespace {

using namespace losing;

// A log that cannot be written is of no use to its mount, and what it has locked is wanted by
// others.
TEST(DiskErrorTest, WhoCannotWriteGivesUpItsLeaseAtOnceAndJoinsAnew) {
  ClusterOptions options = two_mounts();
  options.lease = 60s;
  Cluster cluster(options);
  cluster.start();
  Kernel& kernel = cluster.kernel(0);
  ASSERT_TRUE(cluster.run(0, write_file(&kernel, "file", 0, filled(9000, 'a'))));
  const auto file = cluster.run(0, kernel.open("file", to_write(), 0));
  ASSERT_TRUE(file);
  ASSERT_TRUE(cluster.run(0, kernel.pwrite(*file, 0, filled(100, 'b'))));
  ASSERT_TRUE(cluster.run(0, kernel.mkdir("lost", 0755)));
  cluster.disk().fail_next(DiskOperation::write, Errc::io, 2);
  EXPECT_EQ(cluster.run(0, kernel.fsync(*file)).error().code, Errc::io);

  const Duration begun = cluster.simulation().now();
  ASSERT_TRUE(cluster.run(1, write_file(&cluster.kernel(1), "file", 0, filled(9000, 'c'))));
  EXPECT_LT(cluster.simulation().now() - begun, 5s) << "the other mount waited for the lease";
  ASSERT_TRUE(cluster.simulation().run_until([&] { return has_joined_again(cluster, 0); }, 5s));
  EXPECT_EQ(cluster.run(0, kernel.pread(*file, 0, 10)).error().code, Errc::io);
  EXPECT_FALSE(cluster.run(0, kernel.close(*file)));
  EXPECT_EQ(cluster.run(0, read_file(&kernel, "file", 9000)), filled(9000, 'c'));
  EXPECT_TRUE(cluster.run(0, write_file(&kernel, "new", 0, filled(9000, 'd'))));
  ASSERT_TRUE(cluster.stop_mount(0));
  ASSERT_TRUE(cluster.stop_mount(1));
  EXPECT_THAT(cluster.check(), testing::IsEmpty());
}

TEST(DiskErrorTest, AHandOverWhoseOrderedBatchFailsIsMadeInTwoSteps) {
  const char* const mark = "log: a round is repeated without the writes of others";
  ClusterOptions options = two_mounts();
  options.write_back_interval = 60s;
  Cluster cluster(options);
  cluster.start();
  ASSERT_TRUE(cluster.run(0, cluster.kernel(0).mkdir("d", 0755)));
  const std::uint64_t before = times_reached(mark);
  cluster.disk().fail_next(DiskOperation::flush, Errc::io);
  EXPECT_TRUE(cluster.run(1, cluster.kernel(1).stat("d")));
  EXPECT_EQ(times_reached(mark), before + 1);
  EXPECT_EQ(cluster.mount(0).status().rejoins, 0u);
  EXPECT_THAT(cluster.check_after_imagined_power_cut(1), testing::IsEmpty());
}

TEST(DiskErrorTest, ALeaseThatTheDiskDidNotAdmitRunsOut) {
  Cluster cluster({.silence_limit = 10s});
  cluster.start();
  const auto leases = [&] { return cluster.server().status().locks.leases.size(); };
  ASSERT_TRUE(cluster.stop_mount(1));
  const std::size_t before = leases();
  cluster.disk().fail_next(DiskOperation::admit, Errc::io, 1000);
  cluster.start_mount(1);
  ASSERT_TRUE(cluster.simulation().run_until([&] { return leases() > before; }, 5s));
  cluster.simulation().run_for(100ms);
  cluster.crash_mount(1);
  EXPECT_TRUE(cluster.simulation().run_until([&] { return leases() == before; }, limit));

  cluster.disk().fail_next(DiskOperation::admit, Errc::io);
  cluster.start();
  EXPECT_TRUE(cluster.run(1, write_file(&cluster.kernel(1), "file", 0, filled(1, 'a'))));
}

// As if the write of the file's inode to its place had ended before its last sector.
void tear_inode(Cluster& cluster, const char* path) {
  const fs::InodeNumber inode = cluster.run(0, cluster.kernel(0).stat(path)).value().inode;
  const format::BlockId id = format::inode_block(raw(inode));
  cluster.disk().poke({disk::Segment{id.segment}, id.offset() + format::block_size - 512},
                      filled(512, 'x'));
}

TEST(DiskErrorTest, AnEmbeddedMountReplacesABlockThatWasTornWhenItsDiskBroke) {
  Cluster cluster({.mounts = 1, .embedded = true});
  cluster.start();
  Kernel& kernel = cluster.kernel(0);
  ASSERT_TRUE(cluster.run(0, write_file(&kernel, "old", 0, filled(9000, 'a'))));
  tear_inode(cluster, "old");
  cluster.disk().set_error_rates(0, 1'000'000, 1'000'000);
  ASSERT_FALSE(cluster.run(0, write_file(&kernel, "new", 0, filled(9000, 'b'))));
  cluster.disk().set_error_rates(0, 0, 0);
  ASSERT_TRUE(cluster.simulation().run_until([&] { return has_joined_again(cluster, 0); }, limit));
  EXPECT_EQ(cluster.run(0, read_file(&kernel, "old", 9000)), filled(9000, 'a'));
}

// A server that is stopped does not wait for a replay to be flushed.
TEST(DiskErrorTest, AServerThatEndedInARecoveryReplacesWhatThatHasTorn) {
  Cluster cluster({.mounts = 1, .silence_limit = {}});
  cluster.start();
  ASSERT_TRUE(cluster.run(0, write_file(&cluster.kernel(0), "old", 0, filled(9000, 'a'))));
  tear_inode(cluster, "old");
  cluster.crash_mount(0);
  cluster.simulation().run_for(5s);
  ASSERT_TRUE(cluster.stop_server());
  cluster.start_server();
  ASSERT_TRUE(cluster.simulation().run_until([&] { return cluster.server_is_up(); }, 5s));
  cluster.start();
  EXPECT_EQ(cluster.run(0, read_file(&cluster.kernel(0), "old", 9000)), filled(9000, 'a'));
}

class BrokenDiskTest : public testing::TestWithParam<bool> {
 protected:
  static ClusterOptions options() {
    ClusterOptions options;
    options.embedded = GetParam();
    options.mounts = 1;
    return options;
  }
  static void break_disk(Cluster& cluster) {
    cluster.disk().set_error_rates(0, 1'000'000, 1'000'000);
  }
};

TEST_P(BrokenDiskTest, CallsFailInsteadOfWaitingAndWorkAgainAfterwards) {
  Cluster cluster(options());
  cluster.start();
  Kernel& kernel = cluster.kernel(0);
  ASSERT_TRUE(cluster.run(0, write_file(&kernel, "old", 0, filled(9000, 'a'))));
  break_disk(cluster);
  for (int i = 0; i < 5; ++i) {
    const Duration begun = cluster.simulation().now();
    const Status written =
        cluster.run(0, write_file(&kernel, absl::StrCat("new", i), 0, filled(9000, 'b')));
    ASSERT_FALSE(written);
    EXPECT_EQ(written.error().code, Errc::io);
    EXPECT_LT(cluster.simulation().now() - begun, 5s);
    cluster.simulation().run_for(3s);
  }
  cluster.disk().set_error_rates(0, 0, 0);
  ASSERT_TRUE(cluster.simulation().run_until([&] { return has_joined_again(cluster, 0); }, limit));
  EXPECT_EQ(cluster.run(0, read_file(&kernel, "old", 9000)), filled(9000, 'a'));
  EXPECT_TRUE(cluster.run(0, write_file(&kernel, "new", 0, filled(9000, 'c'))));
  ASSERT_TRUE(cluster.stop_mount(0));
  EXPECT_THAT(cluster.check(), testing::IsEmpty());
}

TEST_P(BrokenDiskTest, AMountCanBeStoppedAndSaysThatSomethingIsLost) {
  Cluster cluster(options());
  cluster.start();
  Kernel& kernel = cluster.kernel(0);
  const auto file = cluster.run(0, kernel.open("file", to_write(true), 0644));
  ASSERT_TRUE(file);
  ASSERT_TRUE(cluster.run(0, kernel.pwrite(*file, 0, filled(100, 'b'))));
  break_disk(cluster);
  cluster.simulation().run_for(5s);
  EXPECT_FALSE(cluster.run(0, kernel.close(*file)));
  EXPECT_FALSE(cluster.stop_mount(0));
}

INSTANTIATE_TEST_SUITE_P(Deployments, BrokenDiskTest, testing::Bool(), [](const auto& embedded) {
  return embedded.param ? "Embedded" : "Served";
});

}  // namespace
}  // namespace plumeria::sim::disk_error_test
