// The usage of a quota is exact after crashes, take-overs, restores and repairs.
#include "file_system/fsck/repair/repair.h"
#include "sim/backup/lone_store.h"
#include "sim/scenarios/quotas/test_quotas.h"

namespace plumeria::sim::quotas_test {
namespace {

// Leaves the mount with a file of ten pages, and with a share.
void use_share(QuotaCluster& cluster, std::size_t mount) {
  ASSERT_EQ(cluster.grow(mount, absl::StrCat("tree/", mount), 10), success);
  cluster.must(mount, cluster.kernel(mount).sync());
}

// Mount 0 takes a share, recalls the share of mount 1, and adopts the ledger of the dead mount 2.
// Meanwhile the mount `victim` is killed at change number `change` of the store, counted from 0.
// Returns false if there were not that many changes, so that nobody was killed.
bool try_crash_at(StoreKind store, std::size_t victim, int change) {
  SCOPED_TRACE(absl::StrCat("mount ", victim, " dies at change ", change));
  QuotaCluster cluster({.store = store, .mounts = 3});
  cluster.set({.bytes = 1000 * page});
  use_share(cluster, 2);
  use_share(cluster, 1);
  cluster.must(0, cluster.kernel(0).stat("tree/2"));
  cluster.crash_mount(2);
  cluster.backend().on_change([&](Place) {
    if (change-- != 0) return;
    EXPECT_THAT(cluster.check_after_imagined_power_cut(victim), IsEmpty());
    cluster.simulation().after(Duration(), [&] { cluster.crash_mount(victim); });
  });
  for (const std::uint64_t pages : {5, 978}) {
    if (!cluster.is_up(0)) break;
    const auto done =
        cluster.try_run(0, write_at(cluster.kernel(0), "tree/0", pages * page - 1, 1));
    EXPECT_EQ(error_of(done.value_or(Status())), success);
  }
  if (cluster.is_up(0)) cluster.try_run(0, cluster.kernel(0).sync());
  cluster.backend().on_change({});
  cluster.simulation().run_for(1us);
  const std::size_t survivor = 1 - victim;
  EXPECT_EQ(check_usage(cluster, survivor, "tree"), "");
  cluster.expect_room(survivor, 1000 - cluster.used(survivor).bytes / page);
  return change < 0;
}

TEST_P(QuotaTest, ACrashAtAnyWriteOfAShareARecallOrAnAdoptionLeavesTheUsageExact) {
  for (const std::size_t victim : {0, 1}) {
    int change = 0;
    while (try_crash_at(GetParam(), victim, change) && !HasFailure()) ++change;
    EXPECT_GT(change, 10);
  }
}

TEST_P(QuotaTest, OnlyARecallWaitsForAMountThatHasDiedWithAShare) {
  QuotaCluster cluster({.store = GetParam(), .lease = 10s});
  cluster.mkdir("other");
  cluster.set({.bytes = 100 * page}, "other");
  cluster.set({.bytes = 10'000 * page});
  use_share(cluster, 1);
  use_share(cluster, 0);
  const LeaseNumber dead = cluster.lease_of(1);
  cluster.crash_mount(1);
  EXPECT_EQ(cluster.grow(0, "tree/0", 100), success);
  EXPECT_EQ(cluster.grow(0, "other/f", 99), success);
  EXPECT_EQ(cluster.grow(0, "other/f", 100), Errc::quota);
  EXPECT_FALSE(cluster.backend().has_recovered(dead));
  cluster.expect_room(0, 10'000 - 111);
}

TEST_P(QuotaTest, NeitherDfNorAnIdleShareEndsASilentLease) {
  QuotaCluster cluster({.store = GetParam()});
  cluster.set({.bytes = 10'000 * page});
  use_share(cluster, 0);
  use_share(cluster, 1);  // It still has the account's lock when it stops.
  const InodeNumber tree = cluster.must(0, cluster.kernel(0).stat("tree")).inode;
  const LeaseNumber lease = cluster.lease_of(1);
  cluster.pause_mount(1);
  for (int look = 0; look < 4; ++look) {
    EXPECT_TRUE(cluster.must(0, cluster.mount(0).operations().quota_of(tree)));
    cluster.simulation().run_for(5s);
  }
  cluster.resume_mount(1);
  cluster.simulation().run_for(5s);
  EXPECT_EQ(cluster.lease_of(1), lease);
}

TEST_P(QuotaTest, ARemovedFileNoLongerCountsOnceItsHolderIsRecovered) {
  // Orphans are also retried periodically. With one duration alone, such a retry could free the
  // file at the right moment by luck.
  for (const Duration open_for : {1s, 3s}) {
    QuotaCluster cluster({.store = GetParam()});
    cluster.set({.bytes = 100 * page});
    use_share(cluster, 0);
    cluster.open(1, "tree/0", {});
    cluster.must(0, cluster.kernel(0).unlink("tree/0"));
    cluster.simulation().run_for(open_for);
    const LeaseNumber dead = cluster.lease_of(1);
    cluster.crash_mount(1);
    cluster.simulation().run_for(2 * cluster.options().lease);
    ASSERT_FALSE(cluster.backend().has_recovered(dead));
    (void)cluster.grow(0, "tree/rest", 99);  // It needs the room, which ends the silent lease.
    const auto is_recovered = [&] { return cluster.backend().has_recovered(dead); };
    ASSERT_TRUE(cluster.simulation().run_until(is_recovered, 60s));
    cluster.simulation().run_for(200ms);
    cluster.expect_room(0, 99);
  }
}

// A mount that is cut off must drop its mapped pages before its lease ends. But while a truncation
// is unanswered, the kernel writes back no dirty page of the file, and so cannot drop it. A
// truncation that waits for a share therefore has to fail.
TEST(QuotaCutOff, ATruncationThatWaitsForAShareKeepsNoMappedPage) {
  QuotaCluster cluster({});
  cluster.set({.bytes = 10'000 * page});
  Kernel& kernel = cluster.kernel(0);
  ASSERT_EQ(cluster.grow(0, "tree/f", 2), success);
  const Descriptor file = cluster.open(0, "tree/f");
  cluster.simulation().run_for(5s);  // The share goes back.
  cluster.must(0, kernel.store(file, 100, losing::filled(10, 'x')));
  cluster.network().cut_both("mount0", "server");
  EXPECT_EQ(error_of(cluster.run(0, kernel.ftruncate(file, 5000 * page))), Errc::io);
  const auto is_dropped = [&] { return kernel.what_is_cached(kernel.inode_of(file)).empty(); };
  ASSERT_TRUE(cluster.simulation().run_until(is_dropped, 60s));

  cluster.network().heal();
  cluster.must(0, kernel.fsync(file));
  cluster.simulation().run_for(2s);
  EXPECT_EQ(cluster.must(1, cluster.kernel(1).stat("tree/f")).size, 2 * page);
  EXPECT_EQ(cluster.used(1).bytes, 3 * page);
}

TEST(QuotaAlone, TheUsageIsExactRightAfterAPowerCut) {
  QuotaCluster cluster({.mounts = 1, .embedded = true});
  cluster.set({.bytes = 1000 * page});
  cluster.open(0, "tree/removed");
  cluster.must(0, cluster.kernel(0).unlink("tree/removed"));
  use_share(cluster, 0);
  cluster.power_cut();
  cluster.start();
  EXPECT_EQ(cluster.used(0), (Amount{11 * page, 2}));
  cluster.expect_room(0, 989);
}

TEST_P(QuotaTest, ALedgerOfSeveralBlocksIsAdopted) {
  QuotaCluster cluster({.store = GetParam(), .write_back_interval = 100s});
  constexpr std::size_t trees = format::balances_per_block + 2;
  for (std::size_t i = 0; i < trees; ++i) {
    cluster.mkdir(absl::StrCat(i));
    cluster.set({}, absl::StrCat(i));
  }
  for (std::size_t i = 0; i < trees; ++i)
    ASSERT_EQ(cluster.grow(1, absl::StrCat(i, "/f"), 1), success);
  cluster.must(1, cluster.kernel(1).sync());
  cluster.crash_mount(1);
  const std::vector<fs::Quota> all = cluster.must(0, cluster.mount(0).list_quotas());
  EXPECT_EQ(std::ranges::count(all, Amount{2 * page, 2}, &fs::Quota::used), std::ptrdiff_t{trees});
}

TEST_P(QuotaTest, ASuccessorGetsTheShareOfItsPredecessor) {
  QuotaCluster cluster({.store = GetParam()});
  cluster.set({.bytes = 1000 * page});
  use_share(cluster, 0);
  cluster.must(0, cluster.mount(0).make_durable());
  const auto bequeathed = cluster.must(0, cluster.mount(0).bequeath(cluster.lease_of(1)));
  cluster.must(1, cluster.mount(1).inherit(bequeathed));
  cluster.run(0, cluster.mount(0).hand_over());
  cluster.run(1, cluster.mount(1).protect_inherited());
  cluster.expect_room(1, 989);
  EXPECT_TRUE(cluster.stop_mount(0));
}

TEST(QuotaAlone, ADamagedAccountStopsOnlyGrowthUntilItsRepair) {
  QuotaCluster cluster({.mounts = 1, .embedded = true});
  cluster.set({.bytes = 100 * page});
  for (const char* path : {"tree/a", "tree/b"}) ASSERT_EQ(cluster.grow(0, path, 30), success);
  ASSERT_TRUE(cluster.stop_mount(0));
  cluster.disk().poke({Segment{format::account_segment}, page}, losing::filled(page, 'x'));
  cluster.start();
  EXPECT_EQ(cluster.grow(0, "tree/a", 31), Errc::corrupt);
  EXPECT_EQ(cluster.grow(0, "tree/a", 20), success);
  EXPECT_TRUE(cluster.run(0, cluster.kernel(0).unlink("tree/b")));
  ASSERT_TRUE(cluster.stop_mount(0));
  Node& node = cluster.inspector();
  ASSERT_TRUE(cluster.simulation().run(node, fsck::repair(node.world(), cluster.inspection(), {})));
  cluster.start();
  EXPECT_EQ(cluster.grow(0, "tree/a", 200), success);
  EXPECT_EQ(check_usage(cluster, 0, "tree"), "");
}

Task<Status> expect_quota(EmbeddedMount& one, std::uint64_t pages_used, std::uint64_t pages_max) {
  CO_TRY(const std::vector<fs::Quota> all, co_await one.mount().list_quotas());
  EXPECT_EQ(all.at(0).used.bytes, pages_used * page);
  EXPECT_EQ(all.at(0).limit.bytes, pages_max * page);
  co_return Status();
}

Task<Status> change_limit(EmbeddedMount& one) {
  CO_TRY(const Attributes tree, co_await one.kernel().stat("tree"));
  const fs::QuotaLimits limits{.inodes = 5};
  CO_TRY_STATUS(co_await one.mount().set_quota(tree.inode, limits));
  co_return Status();
}

TEST_P(QuotaTest, StreamsAndRollbacksCarryLimitsAndUsage) {
  QuotaCluster cluster({.store = GetParam()});
  const auto send = [&](const char* name, const char* since) {
    cluster.must(0, cluster.mount(0).create_snapshot(name));
    return stream_from(cluster.inspector(), cluster.inspection(), name, since).value();
  };
  LoneStore copy(GetParam());
  const auto expect = [&](std::uint64_t used, std::uint64_t max) {
    EXPECT_THAT(copy.findings(), IsEmpty());
    EXPECT_TRUE(copy.use([=](EmbeddedMount& one) { return expect_quota(one, used, max); }));
  };
  ASSERT_TRUE(copy.receive(send("before", "")));
  cluster.set({.bytes = 1000 * page});
  use_share(cluster, 1);
  ASSERT_TRUE(copy.receive(send("first", "before")));
  expect(11, 1000);
  cluster.set({.bytes = 2000 * page});
  use_share(cluster, 0);
  ASSERT_TRUE(copy.receive(send("second", "first")));
  expect(21, 2000);
  ASSERT_TRUE(copy.use(change_limit));
  EXPECT_EQ(error_of(copy.receive(send("third", "second"))), Errc::mismatch);
  ASSERT_TRUE(copy.roll_back("before"));
  EXPECT_THAT(copy.findings(), IsEmpty());
  ASSERT_TRUE(copy.roll_back("first"));
  expect(11, 1000);
}

}  // namespace
}  // namespace plumeria::sim::quotas_test
