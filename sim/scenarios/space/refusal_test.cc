// Data that the disk refuses (docs/reference/crashes.md): one rule for every kind of write and of
// store.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <linux/fs.h>

#include <tuple>

#include "runtime/base/testing/test_marks.h"
#include "sim/scenarios/crashes/test_crash_script.h"
#include "sim/scenarios/quotas/test_quotas.h"
#include "sim/scenarios/test_count_success.h"

namespace plumeria::sim::scripts::refusal_test {
namespace {

enum class Kind { plain, travelling, from_inline, ranged };
// The first mount takes no deltas, so its calls end every kind of waiting.
constexpr std::size_t outsider = 0, writer = 1, partner = 2;

// The writer has appended to "new", and the disk has refused that for some seconds. Then the writer
// has closed the file.
class RefusalTest : public testing::TestWithParam<std::tuple<StoreKind, Kind>> {
 protected:
  void SetUp() override {
    cluster_.start();
    ASSERT_TRUE(play(Actor(outsider).write("good", 'g', 100)));
    ASSERT_TRUE(play(Actor(outsider).write("new", 'a', size_)));
    const Descriptor own = open(writer), other = open(partner);
    for (int turn = 0; turn < 6 && kind_ == Kind::ranged; ++turn) {
      write(partner, other, 0, 'a', 60'000);
      write(writer, own, size_ - 60'000, 'a', 60'000);
    }
    write(writer, own, size_, 'b', added_);
    if (travels()) {
      EXPECT_TRUE(play(Actor(partner).stat("new")));
    }
    ASSERT_EQ(status(writer).clerk.range_grants > 0, kind_ == Kind::ranged);
    ASSERT_EQ(status(writer).dirty_data == 0, travels());
    set_full(true);
    wait(3s);
    const Status closed = cluster_.run(writer, cluster_.kernel(writer).close(own));
    ASSERT_TRUE(travels() || error_of(closed) == Errc::no_space);
    (void)cluster_.run(partner, cluster_.kernel(partner).close(other));
  }
  void TearDown() override {
    set_full(false);
    for (const std::size_t mount : {outsider, writer, partner}) {
      if (!cluster_.is_up(mount)) continue;
      EXPECT_EQ(status(mount).rejoins, 0u);
      EXPECT_TRUE(cluster_.stop_mount(mount));
    }
    EXPECT_THAT(cluster_.check(), testing::IsEmpty());
  }

  static ClusterOptions options() {
    ClusterOptions chosen;
    chosen.store = std::get<0>(GetParam());
    chosen.mounts = 3;
    chosen.mounts_without_transfer = 1;
    return chosen;
  }
  bool travels() const { return kind_ == Kind::travelling || kind_ == Kind::from_inline; }
  void set_full(bool is_full) {
    if (options().store == StoreKind::pool) {
      cluster_.pool_backend().pool().set_quota(is_full ? 1 : 1ull << 40);
    } else {
      cluster_.disk().refuse_file_data(is_full ? std::optional(Errc::no_space) : std::nullopt);
    }
  }
  void make_room() {
    set_full(false);
    wait(20s);  // A pool reports its free space late.
  }
  void wait(Duration time) { cluster_.simulation().run_for(time); }
  mount::MountStatus status(std::size_t mount) { return cluster_.mount(mount).status(); }
  Status play(const Step& step) {
    return cluster_.run(step.mount, step.call(&cluster_.kernel(step.mount)));
  }
  static std::optional<Errc> error_of(const Status& done) {
    return done ? std::nullopt : std::optional(done.error().code);
  }
  Descriptor open(std::size_t mount) {
    return cluster_.run(mount, cluster_.kernel(mount).open("new", losing::to_write(), 0)).value();
  }
  void write(std::size_t mount, Descriptor file, std::uint64_t at, char letter, std::size_t size) {
    CHECK(
        cluster_.run(mount, cluster_.kernel(mount).pwrite(file, at, losing::filled(size, letter))));
  }
  std::optional<Errc> fsync(std::size_t mount, bool data_only = false) {
    const Descriptor file = open(mount);
    const Status synced = cluster_.run(mount, cluster_.kernel(mount).fsync(file, data_only));
    CHECK(cluster_.run(mount, cluster_.kernel(mount).close(file)));
    return error_of(synced);
  }
  void lose() {
    ASSERT_EQ(cluster_.run(outsider, cluster_.kernel(outsider).stat("new")).value().size, size_);
    make_room();
  }
  void expect_whole() {
    EXPECT_EQ(fsync(outsider), std::nullopt);
    EXPECT_TRUE(play(Actor(outsider).rename("new", "good")));
    Kernel* kernel = &cluster_.kernel(outsider);
    EXPECT_EQ(runs_of(cluster_.run(outsider, losing::read_file(kernel, "good", 1u << 20)).value()),
              absl::StrCat("a", size_, ",b", added_));
  }

  const Kind kind_ = std::get<1>(GetParam());
  const std::size_t size_ = kind_ == Kind::ranged        ? 200'000
                            : kind_ == Kind::from_inline ? 150
                                                         : 10'000;
  const std::size_t added_ = travels() ? 10'000 : 100'000;
  Cluster cluster_{options()};
};

INSTANTIATE_TEST_SUITE_P(Writes, RefusalTest,
                         testing::Combine(testing::Values(StoreKind::disk, StoreKind::pool),
                                          testing::Values(Kind::plain, Kind::travelling,
                                                          Kind::from_inline, Kind::ranged)));

TEST_P(RefusalTest, TheDataAreKeptUntilThereIsRoomAndThenWrittenUnasked) {
  wait(40s);
  EXPECT_EQ(error_of(play(Actor(writer).sync())), Errc::no_space);
  make_room();
  EXPECT_EQ(status(writer).dirty_data + status(partner).dirty_data, 0u);
  EXPECT_TRUE(play(Actor(writer).sync()));
  expect_whole();
}

TEST_P(RefusalTest, ASnapshotCostsNoData) {
  wait(5s);
  EXPECT_TRUE(cluster_.run(outsider, cluster_.mount(outsider).create_snapshot("one")));
  make_room();
  expect_whole();
}

TEST_P(RefusalTest, ALossFailsEveryFsyncAndReplacesNothing) {
  lose();
  for (const std::size_t mount : {outsider, partner, writer}) {
    for (const bool data_only : {false, true}) EXPECT_EQ(fsync(mount, data_only), Errc::no_space);
    EXPECT_EQ(error_of(play(Actor(mount).rename("new", "good"))), Errc::no_space);
    EXPECT_EQ(error_of(play(Actor(mount).rename("good", "new", RENAME_EXCHANGE))), Errc::no_space);
  }
  EXPECT_EQ(error_of(play(Actor(writer).sync())), Errc::no_space);
  EXPECT_TRUE(play(Actor(outsider).rename("new", "aside")));
  EXPECT_TRUE(play(Actor(outsider).rename("good", "aside")));
}

TEST_P(RefusalTest, TheLossShowsAlsoIfTheMountsThatKeptTheDataDieOrEnd) {
  cluster_.crash_mount(partner);
  EXPECT_FALSE(cluster_.stop_mount(writer));
  make_room();
  EXPECT_EQ(fsync(outsider), Errc::no_space);
}

TEST_P(RefusalTest, WhoWasToldMendsTheFileByWritingAndOpenFilesAreStillTold) {
  lose();
  const Descriptor bystander = open(outsider);
  ASSERT_TRUE(play(Actor(writer).write("new", 'a', 1)));
  EXPECT_EQ(fsync(writer), Errc::no_space);
  EXPECT_EQ(fsync(writer), Errc::no_space) << "a write from before the report mends nothing";
  ASSERT_TRUE(play(Actor(writer).write("new", 'b', added_, size_)));
  EXPECT_EQ(fsync(writer), std::nullopt);
  EXPECT_FALSE(cluster_.run(outsider, cluster_.kernel(outsider).fsync(bystander)));
  expect_whole();
}

TEST_P(RefusalTest, AFileThatIsWrittenAnewLacksNothing) {
  lose();
  ASSERT_TRUE(play(Actor(outsider).rewrite("new", 'a', size_)));
  ASSERT_TRUE(play(Actor(outsider).write("new", 'b', added_, size_)));
  expect_whole();
}

TEST_P(RefusalTest, TheFileCanBeChangedAndRemovedWhileTheDiskIsFull) {
  EXPECT_TRUE(play(Actor(partner).chmod("new", 0600)));
  EXPECT_TRUE(play(Actor(partner).unlink("new")));
  wait(3s);
  EXPECT_EQ(status(writer).dirty_data + status(partner).dirty_data, 0u);
}

// A served mount has appended to a file in a tree with a quota, and is about to call fsync. The
// parameters are the sizes of the file before and after.
class UndoneFsyncTest : public testing::TestWithParam<std::pair<std::size_t, std::size_t>> {
 protected:
  static constexpr const char* undone = "fs: the record of an fsync is undone";

  UndoneFsyncTest() {
    cluster_.set({.bytes = 100 * quotas_test::page});
    file_ = cluster_.open(0, "tree/f");
    cluster_.must(0, kernel().pwrite(file_, 0, losing::filled(from_, 'a')));
    cluster_.must(0, kernel().sync());
    cluster_.must(0, kernel().pwrite(file_, from_, losing::filled(to_ - from_, 'b')));
    cluster_.simulation().run_for(100ms);  // The log has had its last write.
  }
  Kernel& kernel() { return cluster_.kernel(0); }
  std::string contents(std::size_t mount) {
    return runs_of(
        cluster_.must(mount, losing::read_file(&cluster_.kernel(mount), "tree/f", 1u << 20)));
  }
  void expect_synced_and_counted() {
    EXPECT_EQ(times_reached(undone), undone_before_ + 1);
    EXPECT_EQ(cluster_.mount(0).status().rejoins, 0u);
    cluster_.crash_mount(0);
    EXPECT_EQ(contents(1), whole_);
    EXPECT_EQ(check_usage(cluster_, 1, "tree", 10s), "");
  }

  const std::size_t from_ = GetParam().first, to_ = GetParam().second;
  const std::string whole_ = absl::StrCat("a", from_, ",b", to_ - from_);
  const std::uint64_t undone_before_ = times_reached(undone);
  quotas_test::QuotaCluster cluster_{{.write_back_interval = 20s}};
  Descriptor file_{};
};

INSTANTIATE_TEST_SUITE_P(Sizes, UndoneFsyncTest,
                         testing::Values(std::pair<std::size_t, std::size_t>(100, 10'000),
                                         std::pair<std::size_t, std::size_t>(10'000, 100'000),
                                         std::pair<std::size_t, std::size_t>(100'000, 105'000)));

TEST_P(UndoneFsyncTest, RefusedDataFailItAndAreKept) {
  cluster_.disk().refuse_file_data(Errc::no_space);
  int done = 0;
  cluster_.spawn(0, count_success(kernel().mkdir("beside", 0755), &done));
  EXPECT_EQ(quotas_test::error_of(cluster_.run(0, kernel().fsync(file_))), Errc::no_space);
  EXPECT_EQ(done, 1);
  EXPECT_EQ(contents(0), whole_);
  cluster_.disk().refuse_file_data(std::nullopt);
  EXPECT_TRUE(cluster_.run(0, kernel().fsync(file_)));
  expect_synced_and_counted();
}

TEST_P(UndoneFsyncTest, ARecallOfTheQuotaBeforeTheUndoRecordLeavesTheUsageExact) {
  cluster_.disk().delay_next_flush(200ms);
  cluster_.disk().fail_next(DiskOperation::flush, Errc::io);
  int done = 0;
  cluster_.spawn(0, count_success(kernel().fsync(file_), &done));
  cluster_.simulation().run_for(10ms);
  const std::uint64_t records = cluster_.mount(0).status().log.records;
  cluster_.spawn(1, count_success(find_quota(cluster_, 1, "tree"), &done));
  cluster_.simulation().run_for(100ms);
  ASSERT_GT(cluster_.mount(0).status().log.records, records) << "no share was given back";
  ASSERT_EQ(times_reached(undone), undone_before_);
  ASSERT_TRUE(cluster_.simulation().run_until([&] { return done == 2; }, 10s));
  expect_synced_and_counted();
}

// The parameters are how long the disk has been full when the second mount writes, and the size of
// each of its writes.
class RefusedDeltaTest : public testing::TestWithParam<std::tuple<Duration, std::size_t>> {};

INSTANTIATE_TEST_SUITE_P(Writes, RefusedDeltaTest,
                         testing::Combine(testing::Values(0s, 3s), testing::Values(10, 200'000)));

TEST_P(RefusedDeltaTest, AClosedFileIsNotLostBecauseAnotherMountWritesMuchToIt) {
  const auto [full_for, size] = GetParam();
  Cluster cluster(losing::two_mounts());
  cluster.start();
  Kernel &author = cluster.kernel(0), &other = cluster.kernel(1);
  ASSERT_TRUE(cluster.run(0, losing::write_file(&author, "f", 0, losing::filled(10'000, 'a'))));
  const Descriptor file = cluster.run(1, other.open("f", losing::to_write(), 0)).value();
  const Descriptor own = cluster.run(0, author.open("f", losing::to_write(), 0)).value();
  ASSERT_TRUE(cluster.run(0, author.pwrite(own, 0, losing::filled(100, 'b'))));
  ASSERT_TRUE(cluster.run(0, author.close(own)));
  ASSERT_TRUE(cluster.run(1, other.pwrite(file, 10'000, losing::filled(1, 'c'))));
  ASSERT_EQ(cluster.mount(0).status().dirty_data, 0u) << "the changes have not travelled";
  cluster.disk().refuse_file_data(Errc::no_space);
  cluster.simulation().run_for(full_for);
  for (std::size_t at = 20'000; at < 220'000; at += std::max<std::size_t>(size, 1000)) {
    (void)cluster.run(1, other.pwrite(file, at, losing::filled(size, 'c')));
  }
  int done = 0;
  cluster.spawn(0, count_success(author.mkdir("later", 0755), &done));
  cluster.simulation().run_for(8s);
  cluster.disk().refuse_file_data(std::nullopt);
  ASSERT_TRUE(cluster.simulation().run_until([&] { return done == 1; }, 10s));
  (void)cluster.run(1, other.close(file));  // It fails if its own writes were given up.
  cluster.crash_mount(0);
  EXPECT_THAT(runs_of(cluster.run(1, losing::read_file(&other, "f", 1u << 20)).value()),
              testing::StartsWith("b100,a9900"));
}

TEST(RefusedMemoryTest, WritersFailInsteadOfWaitingForDataThatCannotBeWritten) {
  Cluster cluster({.mounts = 1, .embedded = true});
  cluster.start();
  cluster.disk().refuse_file_data(Errc::no_space);
  Status written;
  for (int i = 0; written && i < 200; ++i) {
    written = cluster.run(0, put(&cluster.kernel(0), absl::StrCat(i), Bytes(900'000), 0, false));
  }
  ASSERT_FALSE(written);
  EXPECT_EQ(written.error().code, Errc::no_space);
  cluster.disk().refuse_file_data(std::nullopt);
  EXPECT_TRUE(cluster.run(0, cluster.kernel(0).sync()));
}

TEST(RefusedMemoryTest, AMappedPageThatFindsNoSpaceFailsTheFsyncOfAnotherMount) {
  Cluster cluster(losing::two_mounts());
  cluster.start();
  Kernel &kernel = cluster.kernel(0), &other = cluster.kernel(1);
  const Descriptor file = cluster.run(0, kernel.open("f", losing::to_write(true), 0644)).value();
  ASSERT_TRUE(cluster.run(0, kernel.ftruncate(file, 1u << 20)));
  ASSERT_TRUE(cluster.run(0, kernel.store(file, 500'000, losing::filled(1, 'a'))));
  cluster.disk().set_capacity(cluster.disk().used_bytes() + (8u << 20));
  cluster.simulation().run_for(2s);
  EXPECT_FALSE(cluster.run(0, kernel.msync(file)));
  EXPECT_FALSE(cluster.run(1, other.fsync(cluster.run(1, other.open("f", {}, 0)).value())));
}

}  // namespace
}  // namespace plumeria::sim::scripts::refusal_test
