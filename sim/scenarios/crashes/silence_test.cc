// What ends the lease of a silent mount, and what does not. The workload "absences" has the rest.
#include <gtest/gtest.h>

#include "sim/scenarios/crashes/test_losses.h"

namespace plumeria::sim::silence_test {
namespace {

using namespace losing;
using lock::Mode;

// Mount 0 has locked "file", has written to it without a sync, and has been stopped for long.
struct Silence {
  explicit Silence(ClusterOptions options) : cluster(options) {
    cluster.start();
    for (const char* name : {"file", "removed"}) {
      CHECK(cluster.run(0, write_file(&cluster.kernel(0), name, 0, filled(1, 'a'))));
    }
    CHECK(cluster.run(1, cluster.kernel(1).mkdir("own", 0755)));
    file = cluster.run(0, cluster.kernel(0).open("file", to_write(), 0)).value();
    theirs = cluster.run(1, cluster.kernel(1).open("file", {}, 0)).value();
    const Descriptor removed =
        cluster.run(0, cluster.kernel(0).open("removed", to_write(), 0)).value();
    CHECK(cluster.run(1, cluster.kernel(1).unlink("removed")));
    cluster.simulation().run_for(1s);
    CHECK(cluster.run(0, cluster.kernel(0).flock(file, Mode::exclusive, false)));
    for (const Descriptor one : {removed, file}) {
      CHECK(cluster.run(0, cluster.kernel(0).pwrite(one, 1, filled(1, 'b'))));
    }
    lease = cluster.lease_of(0);
    cluster.pause_mount(0);
    cluster.simulation().run_for(200s);
  }
  bool has_ended() { return cluster.backend().has_recovered(lease); }
  // Returns how long the call has taken.
  template <class R>
  Duration on_mount_1(Task<R> call) {
    const Duration began = cluster.simulation().now();
    EXPECT_TRUE(cluster.run(1, std::move(call)));
    return cluster.simulation().now() - began;
  }

  Cluster cluster;
  Descriptor file{}, theirs{};
  LeaseNumber lease{};
};

struct SilenceTest : testing::TestWithParam<std::tuple<StoreKind, std::size_t>> {
  ClusterOptions options() const {
    return {.store = std::get<0>(GetParam()), .lock_servers = std::get<1>(GetParam())};
  }
};
INSTANTIATE_TEST_SUITE_P(Stores, SilenceTest,
                         testing::Combine(testing::Values(StoreKind::disk, StoreKind::pool),
                                          testing::Values(1, 3)));

TEST_P(SilenceTest, TheMountComesBackWithItsUnsyncedWrite) {
  Silence silence(options());
  Cluster& cluster = silence.cluster;
  cluster.resume_mount(0);
  EXPECT_TRUE(cluster.run(0, cluster.kernel(0).fsync(silence.file)));
  cluster.simulation().run_for(100s);
  EXPECT_EQ(cluster.lease_of(0), silence.lease);
  EXPECT_EQ(cluster.run(1, cluster.kernel(1).fstat(silence.theirs)).value().size, 2u);
}

TEST_P(SilenceTest, WhoWantsItsFileWaitsOnlyForTheRecovery) {
  Silence silence(options());
  ASSERT_FALSE(silence.has_ended());
  EXPECT_LT(silence.on_mount_1(silence.cluster.kernel(1).fstat(silence.theirs)), 2s);
  EXPECT_TRUE(silence.has_ended());
}

TEST_P(SilenceTest, ALockThatDoesNotWaitIsGranted) {
  Silence silence(options());
  Kernel& other = silence.cluster.kernel(1);
  EXPECT_LT(silence.on_mount_1(other.flock(silence.theirs, Mode::shared, /*wait=*/false)), 2s);
}

TEST_P(SilenceTest, ASnapshotIsMade) {
  Silence silence(options());
  silence.on_mount_1(silence.cluster.mount(1).create_snapshot("one"));
  EXPECT_TRUE(silence.has_ended());
}

TEST_P(SilenceTest, TheLeaseEndsAtTheLimitAndTheLockIsReclaimed) {
  ClusterOptions limited = options();
  limited.silence_limit = 250s;
  Silence silence(limited);
  Cluster& cluster = silence.cluster;
  ASSERT_FALSE(silence.has_ended());
  cluster.simulation().run_for(60s);
  ASSERT_TRUE(silence.has_ended());
  cluster.resume_mount(0);
  ASSERT_TRUE(cluster.simulation().run_until([&] { return has_joined_again(cluster, 0); }, limit));
  EXPECT_FALSE(cluster.run(1, cluster.kernel(1).flock(silence.theirs, Mode::shared, false)));
}

TEST(AbsenceTest, ASnapshotOfAPoolIsDeletedAlthoughAWriterIsSilent) {
  Cluster cluster({.store = StoreKind::pool, .lock_servers = 1});
  cluster.start();
  ASSERT_TRUE(cluster.run(1, cluster.mount(1).create_snapshot("one")));
  ASSERT_TRUE(cluster.run(0, write_file(&cluster.kernel(0), "file", 0, filled(1, 'a'))));
  cluster.crash_mount(0);
  cluster.simulation().run_for(60s);
  EXPECT_TRUE(cluster.run(1, cluster.mount(1).delete_snapshot("one")));
}

TEST(AbsenceTest, ACallThatARebuildHasDroppedGoesOnAsSoonAsTheLeaseIsSilent) {
  for (Duration later = 1s; later < 4s; later += 300ms) {
    Cluster cluster({.lease = 5s});
    cluster.start();
    ASSERT_TRUE(cluster.run(0, write_file(&cluster.kernel(0), "file", 0, filled(1, 'a'))));
    const Descriptor file = cluster.run(1, cluster.kernel(1).open("file", {}, 0)).value();
    cluster.pause_mount(0);
    cluster.crash_server();
    cluster.start_server();
    const Duration restarted = cluster.simulation().now();
    cluster.simulation().run_for(later);
    ASSERT_TRUE(cluster.run(1, cluster.kernel(1).flock(file, Mode::shared, /*wait=*/false)));
    EXPECT_LT(cluster.simulation().now() - restarted, 5800ms) << later.count();
  }
}

TEST(AbsenceTest, AMountStartsWheneverARebuildBeginsThatWaitsForASilentLease) {
  for (Duration later{}; later < 20ms; later += 500us) {
    Cluster cluster(two_mounts());
    cluster.start();
    ASSERT_TRUE(cluster.stop_mount(1));
    cluster.pause_mount(0);
    cluster.start_mount(1);
    cluster.simulation().run_for(later);
    cluster.crash_server();
    cluster.start_server();
    EXPECT_TRUE(cluster.simulation().run_until([&] { return cluster.is_up(1); }, limit))
        << later.count();
  }
}

// SQLite commits by removing its journal, and then unlocks.
void expect_unlock_to_sync_removal(bool loses_lease_before) {
  Cluster cluster(two_mounts());
  cluster.start();
  Kernel& kernel = cluster.kernel(0);
  ASSERT_TRUE(cluster.run(0, write_file(&kernel, "journal", 0, filled(1, 'a'))));
  const Descriptor file = cluster.run(0, kernel.open("database", to_write(true), 0644)).value();
  ASSERT_TRUE(cluster.run(0, kernel.lock_bytes(file, 0, 0, Mode::exclusive)));
  ASSERT_TRUE(cluster.run(0, kernel.fsync(file)));
  if (loses_lease_before) {
    cluster.pause_mount(0);
    ASSERT_TRUE(cluster.run(1, cluster.kernel(1).mkdir("wanted", 0755)));
    cluster.resume_mount(0);
    ASSERT_TRUE(
        cluster.simulation().run_until([&] { return has_joined_again(cluster, 0); }, limit));
  }
  ASSERT_TRUE(cluster.run(0, kernel.unlink("journal")));
  ASSERT_TRUE(cluster.run(0, kernel.lock_bytes(file, 0, 0, Mode::none)));
  cluster.crash_mount(0);
  EXPECT_FALSE(cluster.run(1, cluster.kernel(1).stat("journal")));
}

TEST(AbsenceTest, AnUnlockAfterAnFsyncMakesARemovalDurable) {
  expect_unlock_to_sync_removal(/*loses_lease_before=*/false);
}

TEST(AbsenceTest, SoDoesTheUnlockOfAReclaimedLock) {
  expect_unlock_to_sync_removal(/*loses_lease_before=*/true);
}

}  // namespace
}  // namespace plumeria::sim::silence_test
