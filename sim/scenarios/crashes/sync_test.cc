// What a sync of the whole mount waits for, and what it reports.
#include <gtest/gtest.h>

#include <optional>

#include "sim/scenarios/crashes/test_losses.h"

namespace plumeria::sim::sync_test {
namespace {

using namespace losing;

Task<void> sync_into(Kernel* kernel, std::optional<Status>* result) {
  result->emplace(co_await kernel->sync());
}

struct SyncTest : testing::Test {
  SyncTest() { cluster.start(); }

  Descriptor write_and_keep_open(std::string path) {
    Kernel& kernel = cluster.kernel(0);
    const Descriptor file = cluster.run(0, kernel.open(path, to_write(true), 0644)).value();
    CHECK(cluster.run(0, kernel.pwrite(file, 0, filled(20'000, 'a'))));
    return file;
  }
  void write_unsynced(std::string path) {
    CHECK(cluster.run(0, cluster.kernel(0).close(write_and_keep_open(std::move(path)))));
  }
  // Nothing if the sync still waits after this time.
  std::optional<Status> sync_within(Duration time) {
    result.reset();
    cluster.spawn(0, sync_into(&cluster.kernel(0), &result));
    cluster.simulation().run_until([&] { return result.has_value(); }, time);
    return result;
  }
  // Mount 0 learns that its lease is over, and is cut off again before it has the next one.
  void lose_lease_and_stay_away() {
    cluster.network().cut_both("mount0", "server");
    cluster.simulation().run_for(40s);
    want_root(cluster, 1);
    cluster.network().heal();
    CHECK(
        cluster.simulation().run_until([&] { return cluster.mount(0).status().rejoining; }, limit));
    cluster.network().cut_both("mount0", "server");
  }
  void come_back() {
    cluster.network().heal();
    CHECK(cluster.simulation().run_until([&] { return has_joined_again(cluster, 0); }, limit));
  }

  std::optional<Status> result;
  Cluster cluster{two_mounts()};
};

TEST_F(SyncTest, WithNothingUnsyncedItDoesNotNeedTheServer) {
  write_unsynced("file");
  ASSERT_TRUE(cluster.run(0, cluster.kernel(0).sync()));
  cluster.crash_server();
  for (const Duration pause : {0s, 2s, 30s}) {  // At the last the mount is suspended.
    cluster.simulation().run_for(pause);
    ASSERT_TRUE(sync_within(10ms));
    EXPECT_TRUE(*result);
  }
}

TEST(SyncAfterRemovalTest, SpaceThatIsFreedInTheBackgroundDoesNotCountAsUnsynced) {
  for (const bool removes : {true, false}) {
    for (const Duration pause : {0ms, 2ms, 10ms, 50ms, 300ms}) {
      Cluster cluster{two_mounts()};
      cluster.start();
      Kernel& kernel = cluster.kernel(0);
      ASSERT_TRUE(cluster.run(0, losing::write_file(&kernel, "large", 0, filled(300'000, 'a'))));
      ASSERT_TRUE(cluster.run(0, removes ? kernel.unlink("large") : kernel.truncate("large", 0)));
      ASSERT_TRUE(cluster.run(0, kernel.sync()));
      cluster.simulation().run_for(pause);
      cluster.crash_server();
      std::optional<Status> result;
      cluster.spawn(0, sync_into(&kernel, &result));
      ASSERT_TRUE(cluster.simulation().run_until([&] { return result.has_value(); }, 10ms))
          << "removes=" << removes << " pause=" << pause.count();
      EXPECT_TRUE(*result);
    }
  }
}

TEST_F(SyncTest, WithSomethingUnsyncedItWaitsForTheServer) {
  write_unsynced("file");
  cluster.crash_server();
  ASSERT_FALSE(sync_within(30s));
  cluster.start_server();
  ASSERT_TRUE(cluster.simulation().run_until([&] { return result.has_value(); }, limit));
  EXPECT_TRUE(*result);
  cluster.crash_mount(0);
  EXPECT_EQ(cluster.run(1, read_file(&cluster.kernel(1), "file", 20'000)).value(),
            filled(20'000, 'a'));
}

TEST_F(SyncTest, ItDoesNotWaitForTheNextLease) {
  ASSERT_TRUE(cluster.run(0, write_file(&cluster.kernel(0), "file", 0, filled(100, 'a'))));
  lose_lease_and_stay_away();
  for (const Duration pause : {0s, 10s}) {
    cluster.simulation().run_for(pause);
    ASSERT_TRUE(sync_within(10ms));
    EXPECT_TRUE(*result);
  }
}

TEST_F(SyncTest, ALossIsReportedBeforeTheNextLeaseAndOnceUnderIt) {
  write_unsynced("file");
  lose_lease_and_stay_away();
  for (const Duration pause : {0s, 10s}) {
    cluster.simulation().run_for(pause);
    ASSERT_TRUE(sync_within(10ms));
    EXPECT_FALSE(*result);
  }
  come_back();
  EXPECT_FALSE(cluster.run(0, cluster.kernel(0).sync()));
  EXPECT_TRUE(cluster.run(0, cluster.kernel(0).sync()));
}

// Anybody on the machine may call sync(2), which discards the error.
TEST_F(SyncTest, AFileStillReportsItsLossAfterASyncHasDoneSo) {
  Kernel& kernel = cluster.kernel(0);
  ASSERT_TRUE(cluster.run(0, write_file(&kernel, "file", 0, filled(100'000, 'b'))));
  const Descriptor written = write_and_keep_open("file");
  cluster.disk().refuse_file_data(Errc::io);
  cluster.simulation().run_for(2s);
  ASSERT_FALSE(cluster.run(0, kernel.close(written)));
  cluster.simulation().run_for(40s);
  cluster.disk().refuse_file_data({});
  ASSERT_FALSE(cluster.run(0, kernel.sync()));
  const Descriptor file = cluster.run(0, kernel.open("file", to_write(), 0)).value();
  EXPECT_FALSE(cluster.run(0, kernel.fsync(file)));
}

TEST_F(SyncTest, AFileThatTheDiskRefusesDoesNotKeepNamesFromBecomingDurable) {
  Kernel& kernel = cluster.kernel(0);
  ASSERT_TRUE(cluster.run(0, write_file(&kernel, "file", 0, filled(100'000, 'b'))));
  cluster.simulation().run_for(3s);
  write_and_keep_open("file");
  ASSERT_TRUE(cluster.run(0, kernel.mkdir("directory", 0755)));
  cluster.disk().refuse_file_data(Errc::no_space);
  ASSERT_FALSE(cluster.run(0, kernel.sync()));
  cluster.crash_mount(0);
  EXPECT_TRUE(cluster.run(1, cluster.kernel(1).stat("directory")));
}

}  // namespace
}  // namespace plumeria::sim::sync_test
