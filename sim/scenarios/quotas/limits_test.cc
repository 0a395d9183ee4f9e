// A limit is never exceeded, and nothing within it is refused (docs/design/quotas.md, "Shares").
#include "sim/scenarios/quotas/test_quotas.h"
#include "sim/scenarios/test_count_success.h"
#include "sim/workloads/posix.h"

namespace plumeria::sim::quotas_test {

INSTANTIATE_TEST_SUITE_P(Stores, QuotaTest, testing::Values(StoreKind::disk, StoreKind::pool),
                         [](const auto& one) {
                           return one.param == StoreKind::pool ? "pool" : "disk";
                         });

namespace {

// Eight mounts add one page after the other, each in its own way, until they are refused.
struct Race {
  // The file "ranged" starts with two parts of this many pages, one for mount 6 and one for mount
  // 7.
  static constexpr std::uint64_t part_pages = 32;

  Task<Status> add_page(std::size_t mount, Descriptor file, std::uint64_t number) {
    Kernel& kernel = cluster.kernel(mount);
    const std::string name = absl::StrCat("tree/", mount, "-", number);
    if (mount == 0) co_return co_await kernel.ftruncate(file, (number + 1) * page);
    if (mount == 1) co_return co_await kernel.fallocate(file, number * page, page, 0);
    if (mount == 2) co_return co_await write_at(kernel, name, 0, 100);
    // Mount 6 adds directories. It also overwrites its part of "ranged", so that mount 7 gets only
    // byte ranges of that file's lock, and has to extend the file under those.
    if (mount == 6) {
      CO_TRY_STATUS(co_await kernel.pwrite(file, 0, losing::filled(part_pages * page / 2, 'o')));
      co_return co_await kernel.mkdir(name, 0755);
    }
    const std::uint64_t offset = (mount == 7 ? 2 * part_pages - 1 + number : number) * page;
    CO_TRY_STATUS(co_await kernel.pwrite(file, offset, losing::filled(page, 'w')));
    co_return Status();
  }
  Task<Status> fill(std::size_t mount, Descriptor file) {
    for (std::uint64_t number = 1;; ++number) {
      ++under_way;
      const Status added = co_await add_page(mount, file, number);
      --under_way;
      if (!added) {
        EXPECT_EQ(added.error().code, Errc::quota);
        EXPECT_LE(pages_left, under_way) << "mount " << mount << " is refused too early";
        co_return co_await cluster.kernel(mount).fsync(file);
      }
      if (--pages_left < 0) co_return fail(Errc::overflow);
      co_await sleep_for(cluster.node(mount).world(), 10ms);
    }
  }

  QuotaCluster& cluster;
  int pages_left = 400, under_way = 0;
};

TEST_P(QuotaTest, EightMountsFillATreeToItsLastPage) {
  QuotaCluster cluster({.store = GetParam(), .mounts = 8});
  Race race{cluster};
  std::vector<Descriptor> files;
  for (const std::string name : {"0", "1", "2", "3", "log", "log", "ranged", "ranged"}) {
    cluster.must(0, write_at(cluster.kernel(0), "tree/" + name, 0,
                             name == "ranged" ? 2 * Race::part_pages * page : page));
    files.push_back(
        cluster.open(files.size(), "tree/" + name, {.writable = true, .append = name == "log"}));
  }
  const std::uint64_t limit = (6 + 2 * Race::part_pages + race.pages_left) * page;
  cluster.set({.bytes = limit});
  int ended = 0;
  for (std::size_t i = 0; i < 8; ++i)
    cluster.spawn(i, count_success(race.fill(i, files[i]), &ended));
  EXPECT_TRUE(cluster.simulation().run_until([&] { return ended == 8; }, 60s));
  EXPECT_EQ(race.pages_left, 0);
  EXPECT_GT(cluster.mount(7).status().clerk.range_grants, 0u);
  EXPECT_EQ(cluster.used(0).bytes, limit);
  EXPECT_EQ(check_usage(cluster, 0, "tree"), "");
}

// Mount i writes one byte at the end of page 100 * (i + 1) of an empty file. Each mount at first
// needs quota for all pages up to its byte. These needs add up to about 3,600 pages, although the
// file ends up with only 800, which fit.
TEST_P(QuotaTest, MountsThatExtendOneFileAtOnceAreNotRefusedWithinTheLimit) {
  for (std::uint64_t seed = 1; seed <= 3; ++seed) {
    QuotaCluster cluster({.seed = seed, .store = GetParam(), .mounts = 8});
    cluster.set({.bytes = 801 * page});
    std::vector<Descriptor> files;
    for (std::size_t i = 0; i < 8; ++i) files.push_back(cluster.open(i, "tree/parts"));
    int written = 0;
    for (std::size_t i = 0; i < 8; ++i) {
      auto writing = cluster.kernel(i).pwrite(files[i], (i + 1) * 100 * page - 1, Bytes(1));
      cluster.spawn(i, count_success(std::move(writing), &written));
    }
    EXPECT_TRUE(cluster.simulation().run_until([&] { return written == 8; }, 20s)) << seed;
    EXPECT_EQ(cluster.used(0).bytes, 801 * page);
  }
}

TEST_P(QuotaTest, TheLastCloseOfARemovedFileMakesRoomOnAllMounts) {
  QuotaCluster cluster({.store = GetParam(), .mounts = 4, .read_only_mounts = 1});
  cluster.set({.bytes = 100 * page});
  ASSERT_EQ(cluster.grow(0, "tree/rest", 1), success);
  for (const std::size_t holder : {0, 1, 3}) {
    for (const std::size_t writer : {0, 1, 2}) {
      SCOPED_TRACE(absl::StrCat("holder ", holder, ", writer ", writer));
      ASSERT_EQ(cluster.grow(0, "tree/removed", 70), success);
      const Descriptor file = cluster.open(holder, "tree/removed", {});
      cluster.must(0, cluster.kernel(0).unlink("tree/removed"));
      cluster.simulation().run_for(4s);  // An idle share would have gone back.
      EXPECT_EQ(cluster.grow(writer, "tree/rest", 99), Errc::quota);
      cluster.must(holder, cluster.kernel(holder).close(file));
      // The kernel sends RELEASE and FORGET only after close(2) has returned.
      cluster.simulation().run_for(2ms);
      cluster.expect_room(writer, 99);
      cluster.must(writer, cluster.kernel(writer).truncate("tree/rest", 0));
    }
  }
}

// Each recall makes the mount that has removed the file check whether it can be freed. That revokes
// the file's lock from the writer, whose call starts over. The call must still end with EDQUOT, and
// not recall for ever.
TEST_P(QuotaTest, TheGrowthOfAFileThatAnotherMountHasRemovedIsRefused) {
  QuotaCluster cluster({.store = GetParam()});
  cluster.set({.bytes = 10 * page});
  const Descriptor file = cluster.open(1, "tree/removed");
  cluster.must(0, cluster.kernel(0).unlink("tree/removed"));
  Kernel& kernel = cluster.kernel(1);
  EXPECT_EQ(error_of(cluster.run(1, kernel.pwrite(file, 20 * page, Bytes(1)))), Errc::quota);
  EXPECT_EQ(error_of(cluster.run(1, kernel.ftruncate(file, 20 * page))), Errc::quota);
  EXPECT_EQ(error_of(cluster.run(1, kernel.fallocate(file, 0, 20 * page, 0))), Errc::quota);
}

TEST_P(QuotaTest, EveryKindOfInodeCounts) {
  QuotaCluster cluster({.store = GetParam()});
  cluster.set({.inodes = 40});
  for (int i = 1; i < 40; ++i) ASSERT_EQ(cluster.grow(i % 2, absl::StrCat("tree/", i), 1), success);
  Kernel& kernel = cluster.kernel(0);
  EXPECT_EQ(cluster.grow(0, "tree/new", 1), Errc::quota);
  EXPECT_EQ(error_of(cluster.run(0, kernel.mkdir("tree/new", 0755))), Errc::quota);
  EXPECT_EQ(error_of(cluster.run(0, kernel.symlink("1", "tree/new"))), Errc::quota);
  EXPECT_EQ(error_of(cluster.run(0, kernel.open("tree", {.writable = true, .nameless = true}, 0))),
            Errc::quota);
  EXPECT_EQ(cluster.rename(0, "tree/1", "tree/new", rename_whiteout), Errc::quota);
  EXPECT_TRUE(cluster.run(0, kernel.link("tree/1", "tree/new")));
  EXPECT_EQ(cluster.grow(0, "tree/1", 1000), success);
}

TEST_P(QuotaTest, AFullTreeTakesOverwritesAndHasRoomRightAfterARemovalOnAnyMount) {
  for (const std::size_t remover : {0, 1}) {
    QuotaCluster cluster({.store = GetParam()});
    cluster.set({.bytes = 100 * page});
    for (const char* path : {"tree/a", "tree/b", "tree/c"})
      ASSERT_EQ(cluster.grow(0, path, 30), success);
    cluster.expect_room(0, 9);
    Kernel& kernel = cluster.kernel(remover);
    const Descriptor file = cluster.open(remover, "tree/c");
    EXPECT_TRUE(cluster.run(remover, kernel.pwrite(file, 0, losing::filled(20 * page, 'o'))));
    EXPECT_TRUE(cluster.run(remover, kernel.store(file, 25 * page, losing::filled(9, 'm'))));
    EXPECT_TRUE(cluster.run(remover, kernel.fsync(file)));
    cluster.must(remover, kernel.unlink("tree/a"));
    cluster.expect_room(0, 39);
    cluster.must(remover, kernel.ftruncate(file, 10 * page));
    cluster.expect_room(0, 59);
    ASSERT_EQ(cluster.rename(remover, "tree/c", "tree/b"), success);
    cluster.expect_room(0, 89);
  }
}

TEST_P(QuotaTest, NeitherWritesWithinAShareNorRefusedOnesAskForALock) {
  QuotaCluster cluster({.store = GetParam()});
  cluster.set({.bytes = 10'000 * page});
  Kernel& kernel = cluster.kernel(1);
  const Descriptor file = cluster.open(1, "tree/f");
  for (const std::uint64_t first : {0, 10'000}) {
    std::uint64_t requests = 0;
    for (std::uint64_t i = 0; i < 100; ++i) {
      const auto written = cluster.run(1, kernel.pwrite(file, (first + i) * page, Bytes(1)));
      EXPECT_EQ(error_of(written), first == 0 ? success : Errc::quota);
      if (i == 0) requests = cluster.mount(1).status().clerk.requests;
    }
    EXPECT_EQ(cluster.mount(1).status().clerk.requests, requests);
  }
}

TEST_P(QuotaTest, ALimitBelowTheUsageEndsAllGrowthButKeepsWhatWasAccepted) {
  QuotaCluster cluster({.store = GetParam()});
  cluster.set({});
  for (const char* path : {"tree/a", "tree/b", "tree/c"})
    ASSERT_EQ(cluster.grow(1, path, 30), success);
  cluster.set({.bytes = 50 * page});
  EXPECT_EQ(cluster.grow(1, "tree/c", 31), Errc::quota);
  EXPECT_TRUE(cluster.run(1, cluster.kernel(1).sync()));
  EXPECT_EQ(cluster.used(0), (Amount{91 * page, 4}));
  cluster.must(1, cluster.kernel(1).unlink("tree/a"));
  EXPECT_EQ(cluster.grow(1, "tree/c", 31), Errc::quota);
  cluster.must(1, cluster.kernel(1).unlink("tree/b"));
  cluster.expect_room(1, 19);
}

TEST_P(QuotaTest, AFileTakesItsChargeAlongAndOtherMovesAreRefused) {
  QuotaCluster cluster({.store = GetParam()});
  cluster.set({.bytes = 50 * page});
  cluster.mkdir("plain");
  for (const char* path : {"a", "b"}) ASSERT_EQ(cluster.grow(1, path, 30), success);
  EXPECT_EQ(cluster.rename(1, "a", "tree/a"), success);
  EXPECT_EQ(cluster.rename(1, "b", "tree/b"), Errc::quota);
  EXPECT_EQ(error_of(cluster.run(1, cluster.kernel(1).link("b", "tree/b"))), Errc::cross_device);
  EXPECT_EQ(cluster.rename(1, "plain", "tree/plain"), Errc::cross_device);
  EXPECT_EQ(cluster.rename(1, "tree", "plain/tree"), success);
  EXPECT_EQ(cluster.used(0, "plain/tree"), (Amount{31 * page, 2}));
  EXPECT_EQ(cluster.rename(1, "plain/tree/a", "a"), success);
  EXPECT_EQ(cluster.used(0, "plain/tree"), (Amount{page, 1}));
}

}  // namespace
}  // namespace plumeria::sim::quotas_test
