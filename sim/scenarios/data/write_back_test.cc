// What a mount does in the background without being asked: what was written becomes durable, and
// memory stays bounded.
#include <absl/strings/str_cat.h>
#include <gtest/gtest.h>

#include "runtime/base/coro/async.h"
#include "runtime/base/testing/test_marks.h"
#include "sim/cluster/cluster.h"
#include "sim/scenarios/test_count_success.h"
#include "sim/scenarios/test_write_file.h"
#include "sim/world/by_tier.h"

namespace plumeria::sim::write_back_test {
namespace {

constexpr std::uint64_t files = 3000;

Task<Status> make_files(Kernel* kernel) {
  for (std::uint64_t i = 0; i < files; ++i) {
    Bytes content(100, static_cast<std::byte>(i % 256));
    CO_TRY_STATUS(co_await write_file(kernel, absl::StrCat("f", i), std::move(content)));
  }
  co_return Status();
}

Task<std::uint64_t> count_whole_files(Kernel* kernel) {
  std::uint64_t whole = 0;
  for (std::uint64_t i = 0; i < files; ++i) {
    const auto file = co_await kernel->open(absl::StrCat("f", i), OpenFlags{}, 0);
    if (!file) continue;
    const auto content = co_await kernel->pread(*file, 0, 200);
    if (content && *content == Bytes(100, static_cast<std::byte>(i % 256))) ++whole;
    (void)co_await kernel->close(*file);
  }
  co_return whole;
}

TEST(WriteBackTest, ManySmallFilesAreDurableSoonWithoutAnFsync) {
  Cluster cluster({.mounts = 1, .embedded = true});
  cluster.start();
  const Status made = cluster.run(0, make_files(&cluster.kernel(0)));
  ASSERT_TRUE(made) << made.error().message();
  cluster.simulation().run_for(2s);  // the write-back interval of 1 s, and what it takes
  cluster.power_cut();
  cluster.wait_until_all_up(100s);
  EXPECT_EQ(cluster.run(0, count_whole_files(&cluster.kernel(0))), files);
}

// Files in small blocks that are closed, or that the background writer finds due all at once.
class ManyFilesTest : public testing::TestWithParam<bool> {
 protected:
  static constexpr std::uint64_t count = 200, size = 10'000;
  static Bytes content(std::uint64_t i) { return Bytes(size, static_cast<std::byte>(i + 1)); }

  ManyFilesTest() {
    cluster_.start();
    cluster_.disk().on_change([this](Place place) { writes_ += place == Place::file_data; });
    for (std::uint64_t i = 0; i < count; ++i) {
      Kernel& kernel = cluster_.kernel(0);
      const auto file =
          cluster_.run(0, write_and_keep_open(&kernel, absl::StrCat("f", i), content(i)));
      if (closes()) CHECK(cluster_.run(0, kernel.close(file.value())));
    }
  }
  static bool closes() { return GetParam(); }
  // Of file data, until all is written back.
  std::uint64_t count_writes() {
    cluster_.simulation().run_for(3s);
    return writes_;
  }
  void expect_all_after_a_power_cut() {
    cluster_.power_cut();
    cluster_.wait_until_all_up(100s);
    Kernel& kernel = cluster_.kernel(0);
    for (std::uint64_t i = 0; i < count; ++i) {
      const auto file = cluster_.run(0, kernel.open(absl::StrCat("f", i), OpenFlags{}, 0));
      ASSERT_TRUE(file) << i;
      ASSERT_TRUE(*cluster_.run(0, kernel.pread(*file, 0, 2 * size)) == content(i)) << i;
    }
  }
  std::uint64_t writes_ = 0;
  Cluster cluster_{{.mounts = 1, .embedded = true, .log_size = 64u << 20}};
};

INSTANTIATE_TEST_SUITE_P(OpenOrClosed, ManyFilesTest, testing::Bool());

TEST_P(ManyFilesTest, ShareTheirWrites) {
  const std::uint64_t writes = count_writes();
  EXPECT_GT(writes, 0u);
  EXPECT_LT(writes, count / 10);
  expect_all_after_a_power_cut();
}

TEST_P(ManyFilesTest, AreNotLostWithAWriteThatTheyShared) {
  if (!closes()) {
    // Once the log has come to rest, the next write is theirs.
    Kernel& kernel = cluster_.kernel(0);
    const Descriptor first = *cluster_.run(0, kernel.open("f0", OpenFlags{}, 0));
    ASSERT_TRUE(cluster_.run(0, kernel.fsync(first)));
    cluster_.simulation().run_for(50ms);
  }
  const std::string copied = "fs: ordered data are copied into the log";
  const std::uint64_t copies = times_reached(copied);
  cluster_.disk().fail_next(DiskOperation::write, Errc::no_space);
  const std::uint64_t writes = count_writes();
  EXPECT_TRUE(closes() ? times_reached(copied) > copies : writes > count / 10)
      << "none was refused";
  expect_all_after_a_power_cut();
}

// The background writer waits for the log meanwhile, and finds nothing to write afterwards.
TEST(WriteBackTest, AWriterWhoWaitsForDirtyFilesGoesOnWhenTheyAreRemoved) {
  constexpr int too_many = 70;  // of 60,000 bytes, for a quarter of the cache
  Cluster cluster({.mounts = 1,
                   .embedded = true,
                   .lease = 60s,
                   .disk = {.flush_time_min = 900ms, .flush_time_max = 900ms}});
  cluster.start();
  Kernel& kernel = cluster.kernel(0);
  cluster.simulation().run_for(5s);
  ASSERT_TRUE(cluster.run(0, kernel.mkdir("logged", 0755)));
  cluster.simulation().run_for(510ms);
  std::vector<Descriptor> open;
  for (int i = 0; i < too_many; ++i) {
    open.push_back(
        cluster.run(0, write_and_keep_open(&kernel, absl::StrCat(i), Bytes(60'000))).value());
  }
  int written = 0;
  cluster.spawn(0, count_success(write_file(&kernel, "last", Bytes(1)), &written));
  cluster.simulation().run_for(10ms);
  ASSERT_EQ(written, 0);
  for (int i = 0; i < too_many; ++i) {
    ASSERT_TRUE(cluster.run(0, kernel.unlink(absl::StrCat(i))));
    ASSERT_TRUE(cluster.run(0, kernel.close(open[i])));
  }
  EXPECT_TRUE(cluster.simulation().run_until([&] { return written == 1; }, 30s));
}

// The kernel does not forget a file before its write is answered, and until then it stays dirty.
TEST(WriteBackTest, WritersWhoWaitForDirtyFilesDoNotKeepTheirLocksFromGoing) {
  constexpr int count = 5;  // together more than a quarter of the cache
  Cluster cluster(
      {.mounts = 2, .lease = 60s, .disk = {.flush_time_min = 900ms, .flush_time_max = 900ms}});
  cluster.start();
  Kernel& kernel = cluster.kernel(0);
  std::vector<Descriptor> open;
  for (int i = 0; i < count; ++i) {
    const OpenFlags flags{.writable = true, .create = true};
    open.push_back(cluster.run(0, kernel.open(absl::StrCat(i), flags, 0644)).value());
  }
  cluster.simulation().run_for(5s);
  ASSERT_TRUE(cluster.run(0, kernel.mkdir("logged", 0755)));
  cluster.simulation().run_for(510ms);  // The background writer waits for the log.
  for (const Descriptor file : open)
    ASSERT_TRUE(cluster.run(0, kernel.pwrite(file, 0, Bytes(900'000))));
  int done = 0;
  for (const Descriptor file : open) {
    ASSERT_TRUE(cluster.run(0, kernel.store(file, 0, Bytes(1))));
    cluster.spawn(0, count_success(kernel.msync(file), &done));
  }
  cluster.simulation().run_for(10ms);
  ASSERT_EQ(done, 0);
  fs::Operations& other = cluster.mount(1).operations();
  for (const Descriptor file : open) {
    cluster.spawn(1, count_success(other.getattr(kernel.inode_of(file)), &done));
  }
  EXPECT_TRUE(cluster.simulation().run_until([&] { return done == 2 * count; }, 40s)) << done;
}

TEST(WriteBackTest, ManyFsyncsDoNotKeepOtherChangesFromTheLog) {
  Cluster cluster({.mounts = 1, .embedded = true});
  cluster.start();
  Kernel& kernel = cluster.kernel(0);
  const auto keep_syncing = [](Kernel* on, Descriptor file) -> Task<void> {
    for (std::uint64_t page = 0;; ++page) {
      (void)co_await on->pwrite(file, 100'000 + page * 4096, Bytes(1));
      (void)co_await on->fsync(file);
    }
  };
  std::vector<Descriptor> open;
  for (int i = 0; i < 600; ++i) {
    const OpenFlags flags{.writable = true, .create = true};
    open.push_back(cluster.run(0, kernel.open(absl::StrCat(i), flags, 0644)).value());
  }
  for (const Descriptor file : open) cluster.spawn(0, keep_syncing(&kernel, file));
  cluster.simulation().run_for(100ms);
  int done = 0;
  cluster.spawn(0, count_success(kernel.mkdir("other", 0755), &done));
  EXPECT_TRUE(cluster.simulation().run_until([&] { return done == 1; }, 500ms));
}

TEST(WriteBackTest, AnFdatasyncWithoutARecordDoesNotWaitForRoomInTheLog) {
  Cluster cluster({.mounts = 1, .embedded = true});
  cluster.start();
  Kernel& kernel = cluster.kernel(0);
  fs::Operations& operations = cluster.mount(0).operations();
  ASSERT_TRUE(cluster.run(0, write_file(&kernel, "table", Bytes(100'000))));
  ASSERT_TRUE(cluster.run(0, kernel.sync()));
  const fs::InodeNumber table = cluster.run(0, kernel.stat("table")).value().inode;
  ASSERT_TRUE(cluster.run(0, write_file(&kernel, "table", Bytes(4096), 80'000)));
  // Changes keep their room while they wait for a lock.
  auto in_the_way = cluster.run(0, operations.getattr(fs::root_inode));
  int changed = 0, synced = 0;
  for (int i = 0; i < 20; ++i) {
    cluster.spawn(0, count_success(operations.setxattr(fs::root_inode, "user.a", {}, 0, false, {}),
                                   &changed));
  }
  cluster.simulation().run_for(10ms);
  cluster.spawn(0, count_success(operations.fsync(table, true), &synced));
  EXPECT_TRUE(cluster.simulation().run_until([&] { return synced == 1; }, 500ms));
  in_the_way->pins.clear();
  EXPECT_TRUE(cluster.simulation().run_until([&] { return changed == 20; }, 5s));
}

ClusterOptions with_room_for_dirty_files() {
  return {.mounts = 2, .lease = 20s, .cache_size = 256u << 20};
}

// Files "grows0" and so on of mount 0 become 10,000 bytes long, and dead mount 1 has their
// allocation group.
void let_files_wait_for_a_dead_mount(Cluster& cluster, int waiting) {
  cluster.start();
  Kernel& kernel = cluster.kernel(0);
  for (int i = 0; i < waiting; ++i) {
    ASSERT_TRUE(cluster.run(0, write_file(&kernel, absl::StrCat("grows", i), Bytes(1))));
  }
  for (const char* name : {"first", "second", "small"}) {
    ASSERT_TRUE(cluster.run(0, write_file(&kernel, name, Bytes(1))));
  }
  ASSERT_TRUE(cluster.run(0, kernel.link("second", "third")));
  cluster.simulation().run_for(2s);
  ASSERT_TRUE(
      cluster.run(1, cluster.kernel(1).unlink("first")));  // That takes their allocation group.
  cluster.simulation().run_for(100ms);
  ASSERT_TRUE(cluster.run(0, kernel.unlink("third")));  // The directory comes back.
  cluster.crash_mount(1);
  for (int i = 0; i < waiting; ++i) {
    ASSERT_TRUE(
        cluster.run(0, write_and_keep_open(&kernel, absl::StrCat("grows", i), Bytes(10'000))));
  }
  cluster.simulation().run_for(2s);
}

void expect_others_durable_while_files_wait_for_a_dead_mount(int waiting) {
  Cluster cluster(with_room_for_dirty_files());
  ASSERT_NO_FATAL_FAILURE(let_files_wait_for_a_dead_mount(cluster, waiting));
  Kernel& kernel = cluster.kernel(0);
  ASSERT_TRUE(cluster.run(0, kernel.unlink("second")));
  ASSERT_TRUE(cluster.run(0, write_file(&kernel, "small", Bytes(2))));
  cluster.simulation().run_for(2s);
  ASSERT_GT(cluster.mount(0).status().dirty_data, 0u);
  cluster.crash_mount(0);
  cluster.wait_until_all_up(100s);
  EXPECT_FALSE(cluster.run(0, cluster.kernel(0).stat("second")));
  EXPECT_EQ(cluster.run(0, cluster.kernel(0).stat("small")).value().size, 2u);
}

TEST(WriteBackTest, DataThatWaitForADeadMountKeepNothingElseFromBecomingDurable) {
  expect_others_durable_while_files_wait_for_a_dead_mount(1);
}

TEST(WriteBackTest, NorDoMoreFilesThanAreWrittenBackAtOnce) {
  expect_others_durable_while_files_wait_for_a_dead_mount(600);
}

TEST(WriteBackTest, ThoseFilesAreDurableOnceTheAllocGroupIsBack) {
  constexpr int waiting = 600;
  Cluster cluster(with_room_for_dirty_files());
  ASSERT_NO_FATAL_FAILURE(let_files_wait_for_a_dead_mount(cluster, waiting));
  ASSERT_GT(cluster.mount(0).status().dirty_data, 0u);
  cluster.simulation().run_for(30s);
  cluster.crash_mount(0);
  cluster.wait_until_all_up(100s);
  for (int i = 0; i < waiting; ++i) {
    const auto found = cluster.run(0, cluster.kernel(0).stat(absl::StrCat("grows", i)));
    ASSERT_EQ(found.value().size, 10'000u) << i;
  }
}

// Else each stat(2) and lseek(2) goes through tens of thousands of runs.
TEST(WriteBackTest, ScatteredBytesOfALargeFileDoNotPileUp) {
  constexpr std::uint64_t pages = 5000;
  Cluster cluster({.mounts = 1, .embedded = true});
  cluster.start();
  Kernel& kernel = cluster.kernel(0);
  const Descriptor file =
      cluster.run(0, kernel.open("f", {.writable = true, .create = true}, 0644)).value();
  for (std::uint64_t page = 0; page < pages; ++page) {
    ASSERT_TRUE(cluster.run(0, kernel.pwrite(file, page * 4096, Bytes(1, std::byte{1}))));
    ASSERT_LE(cluster.mount(0).status().dirty_data, 2048u);
  }
  ASSERT_TRUE(cluster.run(0, kernel.ftruncate(file, 2 * pages * 4096)));
  auto seeking = cluster.mount(0).operations().seek(kernel.inode_of(file), 0, /*hole=*/true,
                                                    fs::Access::normal);
  EXPECT_EQ(cluster.run(0, std::move(seeking)).value(), pages * 4096);
}

TEST(WriteBackTest, FilesThatAreDirtyWhenTheirMountEndsShareFlushes) {
  constexpr std::uint64_t count = 200;
  Cluster cluster({.mounts = 1, .embedded = true, .log_size = 64u << 20, .cache_size = 256u << 20});
  cluster.start();
  for (std::uint64_t i = 0; i < count; ++i) {
    const Bytes content(i % 2 == 0 ? 20'000 : 70'000);
    ASSERT_TRUE(cluster.run(0, write_file(&cluster.kernel(0), absl::StrCat(i), content)));
  }
  const std::uint64_t before = cluster.disk().flushes();
  ASSERT_TRUE(cluster.stop_mount(0));
  EXPECT_LT(cluster.disk().flushes() - before, count / 4);
}

// At its full size, to take it apart needs more of the log than there is. A smaller directory takes
// as long, because the cache is smaller and the disk slower by the same factor.
TEST(WriteBackTest, AMountEndsWhileALargeDirectoryIsReclaimed) {
  static const int factor = static_cast<int>(by_tier({.brief = 20, .usual = 1}));
  static const int entries = 100'000 / factor;
  const auto come_and_go = [](Kernel* kernel) -> Task<Status> {
    const auto name = [](int i) { return absl::StrCat("large/", std::string(245, 'n'), i); };
    CO_TRY_STATUS(co_await kernel->mkdir("large", 0755));
    const auto file = [](int i) { return absl::StrCat("file", i % 2); };
    for (int i = 0; i < 2; ++i) CO_TRY_STATUS(co_await write_file(kernel, file(i), Bytes(1)));
    for (int i = 0; i < entries; ++i) CO_TRY_STATUS(co_await kernel->link(file(i), name(i)));
    for (int i = 0; i < entries; ++i) CO_TRY_STATUS(co_await kernel->unlink(name(i)));
    co_return Status();
  };
  ClusterOptions options{.mounts = 1, .embedded = true, .disk = {.read_time_max = 2ms * factor}};
  options.cache_size /= factor;
  Cluster cluster(options);
  cluster.start();
  ASSERT_TRUE(cluster.run(0, come_and_go(&cluster.kernel(0))));
  ASSERT_TRUE(cluster.run(0, cluster.kernel(0).rmdir("large")));
  const Duration begun = cluster.simulation().now();
  EXPECT_TRUE(cluster.stop_mount(0));
  EXPECT_EQ((cluster.simulation().now() - begun) / 1s, 2);  // Then the rest is left.
  EXPECT_TRUE(cluster.check().empty());
}

TEST(WriteBackTest, AWriterOfALargeFileHearsOfADiskThatRefusesAndLosesNothing) {
  constexpr std::uint64_t step = 1u << 20;
  Cluster cluster({.mounts = 1, .embedded = true});
  cluster.start();
  Kernel& kernel = cluster.kernel(0);
  OpenFlags flags;
  flags.writable = flags.create = true;
  const Descriptor file = *cluster.run(0, kernel.open("file", flags, 0644));
  const auto write = [&](std::uint64_t i) {
    return cluster.run(0, kernel.pwrite(file, i * step, Bytes(step, static_cast<std::byte>(i))));
  };
  ASSERT_TRUE(write(0));
  ASSERT_TRUE(cluster.run(0, kernel.fsync(file)));
  cluster.simulation().run_for(50ms);
  cluster.disk().fail_next(DiskOperation::write, Errc::no_space, 4);  // each step, and then both
  ASSERT_TRUE(write(1));
  ASSERT_TRUE(write(2));
  const auto refused = write(3);
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().code, Errc::no_space);
  ASSERT_TRUE(cluster.run(0, kernel.fsync(file)));
  cluster.power_cut();
  cluster.wait_until_all_up(100s);
  EXPECT_EQ(cluster.run(0, cluster.kernel(0).stat("file"))->size, 3 * step);
  const Descriptor again = *cluster.run(0, cluster.kernel(0).open("file", OpenFlags{}, 0));
  for (const std::uint64_t i : {1, 2}) {
    const auto found = cluster.run(0, cluster.kernel(0).pread(again, i * step, step));
    EXPECT_TRUE(*found == Bytes(step, static_cast<std::byte>(i))) << i;
  }
}

TEST(WriteBackTest, WhatIsWrittenWithoutAPauseIsDurableSoon) {
  constexpr std::uint64_t step = 1u << 20;
  ClusterOptions options{.mounts = 1, .embedded = true, .lease = 30s};
  options.disk.write_time_max = 400ms;
  Cluster cluster(options);
  cluster.start();
  const auto write = [](Kernel* kernel) -> Task<void> {
    OpenFlags flags;
    flags.writable = flags.create = true;
    const auto file = co_await kernel->open("file", flags, 0644);
    for (std::uint64_t at = 0;; at += step) (void)co_await kernel->pwrite(*file, at, Bytes(step));
  };
  cluster.spawn(0, write(&cluster.kernel(0)));
  cluster.simulation().run_for(6s);
  cluster.power_cut();
  cluster.wait_until_all_up(100s);
  EXPECT_GE(cluster.run(0, cluster.kernel(0).stat("file"))->size, 3 * step);
}

TEST(WriteBackTest, ATruncationIsDurableSoonWithoutAnFsync) {
  for (const std::uint64_t size : {500u, 2000u, 50'000u}) {
    Cluster cluster({.mounts = 1, .embedded = true});
    cluster.start();
    const auto make = [](Kernel* kernel) -> Task<Status> {
      OpenFlags flags;
      flags.writable = flags.create = true;
      CO_TRY(const Descriptor file, co_await kernel->open("file", flags, 0644));
      CO_TRY(const std::uint64_t written, co_await kernel->pwrite(file, 0, Bytes(1000)));
      CHECK(written == 1000);
      CO_TRY_STATUS(co_await kernel->fsync(file));
      co_return co_await kernel->close(file);
    };
    ASSERT_TRUE(cluster.run(0, make(&cluster.kernel(0))));
    ASSERT_TRUE(cluster.run(0, cluster.kernel(0).truncate("file", size)));
    cluster.simulation().run_for(2s);
    cluster.power_cut();
    cluster.wait_until_all_up(100s);
    const auto seen = cluster.run(0, cluster.kernel(0).stat("file"));
    ASSERT_TRUE(seen);
    EXPECT_EQ(seen->size, size);
  }
}

Task<void> read_page(Kernel* kernel, Descriptor file, std::uint64_t offset,
                     std::optional<Bytes>* seen) {
  auto bytes = co_await kernel->pread(file, offset, 4096);
  CHECK(bytes);
  *seen = *std::move(bytes);
}

// The other mount's wish to read makes the lock shared, and what is dirty under it is written,
// while the answer of the disk to a read here is on its way.
TEST(WriteBackTest, AReadUnderWaySeesWhatIsWrittenBackMeanwhile) {
  constexpr std::uint64_t page = 61440, changed = 65024;
  const Bytes old(100'000, std::byte{'a'}), fresh(100, std::byte{'b'});
  for (std::uint64_t seed = 1; seed <= 40; ++seed) {
    ClusterOptions options;
    options.seed = seed;
    options.mounts_without_transfer = seed % 4 == 0 ? 0 : 1;  // A delta would not be written.
    options.network.delayed_long = 200'000;  // in a million: what the disk says comes late
    options.network.reordered = 500'000;
    options.network.long_delay_max = 100ms;
    Cluster cluster(options);
    cluster.start();
    Kernel& kernel = cluster.kernel(0);
    ASSERT_TRUE(cluster.run(0, write_file(&kernel, "file", old)));
    ASSERT_TRUE(cluster.run(0, kernel.sync()));
    const auto file0 = cluster.run(0, kernel.open("file", OpenFlags{}, 0));
    const auto file1 = cluster.run(1, cluster.kernel(1).open("file", OpenFlags{}, 0));
    ASSERT_TRUE(file0 && file1);
    kernel.shrink();
    ASSERT_TRUE(cluster.run(0, write_file(&kernel, "file", fresh, changed)));
    std::optional<Bytes> here, there;
    cluster.spawn(0, read_page(&kernel, *file0, page, &here));
    cluster.spawn(1, read_page(&cluster.kernel(1), *file1, page, &there));
    ASSERT_TRUE(cluster.simulation().run_until([&] { return here && there; }, 100s));
    for (const Bytes& seen : {*here, *there}) {
      EXPECT_EQ(Bytes(seen.begin() + (changed - page), seen.begin() + (changed - page + 100)),
                fresh)
          << "seed=" << seed;
    }
  }
}

// Written over in place: what fdatasync(2) promised is there after a power cut, and no record was
// needed for it.
TEST(WriteBackTest, DataWrittenOverAreDurableWithoutARecord) {
  const auto write = [](Kernel* kernel, std::uint64_t offset, Bytes data) -> Task<Status> {
    OpenFlags flags;
    flags.writable = flags.create = true;
    CO_TRY(const Descriptor file, co_await kernel->open("file", flags, 0644));
    CO_TRY(const std::uint64_t written, co_await kernel->pwrite(file, offset, std::move(data)));
    CHECK(written > 0);
    CO_TRY_STATUS(co_await kernel->fsync(file, /*data_only=*/true));
    co_return co_await kernel->close(file);
  };
  for (const std::uint32_t size : {30'000u, 200'000u}) {  // in small blocks, in a segment
    Cluster cluster({.mounts = 1, .embedded = true});
    cluster.start();
    Bytes expected(size, std::byte{1});
    ASSERT_TRUE(cluster.run(0, write_file(&cluster.kernel(0), "file", expected)));
    // Not by an fsync, after which the log would have the data of a small file, too.
    cluster.simulation().run_for(5s);
    const std::uint64_t records = cluster.mount(0).status().log.records;
    ASSERT_TRUE(cluster.run(0, write(&cluster.kernel(0), 10'000, Bytes(5000, std::byte{2}))));
    EXPECT_EQ(cluster.mount(0).status().log.records, records);
    cluster.power_cut();
    cluster.wait_until_all_up(100s);
    Kernel& kernel = cluster.kernel(0);  // another than before the cut
    const auto file = cluster.run(0, kernel.open("file", OpenFlags{}, 0));
    ASSERT_TRUE(file);
    std::fill_n(expected.begin() + 10'000, 5000, std::byte{2});
    EXPECT_EQ(*cluster.run(0, kernel.pread(*file, 0, size)), expected);
  }
}

// One page of a large file that is in place is written over, on a disk that flushes slowly.
class FdatasyncTest : public testing::Test {
 protected:
  static constexpr std::uint64_t place = 1u << 20;
  static Bytes page() { return Bytes(4096, std::byte{1}); }

  void write_over(bool embedded) {
    ClusterOptions options{.mounts = 1, .embedded = embedded};
    options.disk.flush_time_min = options.disk.flush_time_max = 100ms;
    cluster_.emplace(options).start();
    CHECK(cluster_->run(0, write_file(&kernel(), "file", Bytes(4u << 20))));
    cluster_->simulation().run_for(5s);
    cluster_->power_cut();  // so that the kernel has none of its pages
    cluster_->wait_until_all_up(100s);
    cluster_->simulation().run_for(5s);
    OpenFlags flags;
    flags.writable = true;
    file_ = *cluster_->run(0, kernel().open("file", flags, 0));
    CHECK(cluster_->run(0, kernel().pwrite(file_, place, page())));
  }
  Kernel& kernel() { return cluster_->kernel(0); }
  Status fdatasync() { return cluster_->run(0, kernel().fsync(file_, /*data_only=*/true)); }
  Duration time_to_read_during_fdatasync() {
    const auto sync = [](Kernel* in, Descriptor of) -> Task<void> {
      (void)co_await in->fsync(of, /*data_only=*/true);
    };
    cluster_->spawn(0, sync(&kernel(), file_));
    cluster_->simulation().run_for(20ms);
    const Duration begun = cluster_->simulation().now();
    CHECK(cluster_->run(0, kernel().pread(file_, 3 * place, 100)));
    return cluster_->simulation().now() - begun;
  }

  std::optional<Cluster> cluster_;
  Descriptor file_{};
};

TEST_F(FdatasyncTest, WhoHasReadTheFileBeforeDoesNotWaitForTheFlush) {
  write_over(/*embedded=*/false);
  ASSERT_TRUE(cluster_->run(0, kernel().pread(file_, 0, 100)));
  EXPECT_LT(time_to_read_during_fdatasync(), 40ms);
}

TEST_F(FdatasyncTest, NoReaderOfAnEmbeddedMountWaitsForTheFlush) {
  write_over(/*embedded=*/true);
  EXPECT_LT(time_to_read_during_fdatasync(), 40ms);
}

TEST_F(FdatasyncTest, AWriteThatFailsBesideItsFlushIsToldAndMadeAgain) {
  write_over(/*embedded=*/false);
  cluster_->disk().fail_next(DiskOperation::write, Errc::no_space);
  const Status refused = fdatasync();
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().code, Errc::no_space);
  ASSERT_TRUE(fdatasync());
  cluster_->power_cut();
  cluster_->wait_until_all_up(100s);
  const Descriptor again = *cluster_->run(0, kernel().open("file", OpenFlags{}, 0));
  EXPECT_TRUE(*cluster_->run(0, kernel().pread(again, place, 4096)) == page());
}

TEST_F(FdatasyncTest, AFlushThatFailsBesideItsWriteIsTold) {
  write_over(/*embedded=*/false);
  cluster_->disk().fail_next(DiskOperation::flush, Errc::io);
  EXPECT_FALSE(fdatasync());
}

// Each dirties blocks of files that are in place, far more of them than fit into the cache.
using Change = Task<Status> (*)(Kernel* kernel, std::string file);

Task<Status> change_all(Kernel* kernel, Change change) {
  for (std::uint64_t i = 0; i < files; ++i) {
    CO_TRY_STATUS(co_await change(kernel, absl::StrCat("f", i)));
  }
  co_return Status();
}

TEST(WriteBackTest, BlocksThatWaitToBeWrittenStayWithinTheCache) {
  constexpr std::uint64_t cache_size = 4u << 20;
  const std::pair<const char*, Change> kinds[] = {
      {"create", [](Kernel* kernel,
                    std::string file) { return write_file(kernel, std::move(file), Bytes(100)); }},
      {"chmod", [](Kernel* kernel, std::string file) { return kernel->chmod(file, 0600); }},
      {"truncate", [](Kernel* kernel, std::string file) { return kernel->truncate(file, 50); }},
      {"rename",
       [](Kernel* kernel, std::string file) { return kernel->rename(file, file + ".new", 0); }},
  };
  ClusterOptions options{.mounts = 1, .embedded = true, .log_size = 64u << 20};
  options.cache_size = cache_size;
  Cluster cluster(options);
  cluster.start();
  const auto note = [](Task<Status> task, std::optional<Status>* result) -> Task<void> {
    result->emplace(co_await task);
  };
  for (const auto& [name, change] : kinds) {
    SCOPED_TRACE(name);
    std::optional<Status> done;
    cluster.spawn(0, note(change_all(&cluster.kernel(0), change), &done));
    std::uint64_t most = 0;
    while (!done) {
      cluster.simulation().run_for(100us);
      most = std::max(most, cluster.mount(0).status().cache_used);
    }
    ASSERT_TRUE(*done) << done->error().message();
    EXPECT_GT(most, cache_size / 3);
    EXPECT_LT(most, cache_size * 5 / 4);
  }
}

// Of the simulated kernel: a page that a mapping has changed gets what is appended, as a real one.
TEST(WriteBackTest, WhatIsAppendedToAPageThatAMappingChangedIsInIt) {
  Cluster cluster({.mounts = 1, .embedded = true});
  cluster.start();
  const auto work = [](Kernel* kernel) -> Task<Result<Bytes>> {
    OpenFlags flags;
    flags.writable = flags.create = flags.append = true;
    CO_TRY(const Descriptor file, co_await kernel->open("file", flags, 0644));
    CO_TRY(const std::uint64_t first, co_await kernel->pwrite(file, 0, Bytes(5000, std::byte{1})));
    CO_TRY_STATUS(co_await kernel->store(file, 4096, Bytes(10, std::byte{2})));
    CO_TRY(const std::uint64_t second, co_await kernel->pwrite(file, 0, Bytes(1000, std::byte{3})));
    CHECK(first + second == 6000);
    co_return co_await kernel->pread(file, 0, 7000);
  };
  const auto content = cluster.run(0, work(&cluster.kernel(0)));
  ASSERT_TRUE(content);
  Bytes expected(6000, std::byte{1});
  std::fill_n(expected.begin() + 4096, 10, std::byte{2});
  std::fill_n(expected.begin() + 5000, 1000, std::byte{3});
  EXPECT_EQ(*content, expected);
}

// truncate(2) needs no descriptor, so nothing but the call itself keeps what is known of the file.
TEST(WriteBackTest, ATruncationIsKeptThoughTheFileIsClosedMeanwhile) {
  constexpr std::uint64_t rounds = 200, before = 200'000, after = 300'000;
  const auto make = [](Kernel* kernel) -> Task<Status> {
    for (std::uint64_t i = 0; i < rounds; ++i) {
      CO_TRY_STATUS(co_await write_file(kernel, absl::StrCat("f", i), Bytes(before)));
    }
    co_return Status();
  };
  struct Race {
    // At another moment of the truncation in each round, in simulated time.
    static Task<Status> close(World world, Kernel* kernel, Descriptor file, Duration after_begin) {
      co_await sleep_for(world, after_begin);
      co_return co_await kernel->close(file);
    }
    static Task<std::uint64_t> run(World world, Kernel* kernel) {
      std::uint64_t kept = 0;
      for (std::uint64_t i = 0; i < rounds; ++i) {
        const std::string name = absl::StrCat("f", i);
        const auto file = co_await kernel->open(name, OpenFlags{}, 0);
        if (!file) continue;
        std::vector<Task<Status>> both;
        both.push_back(kernel->truncate(name, after));
        both.push_back(close(world, kernel, *file, i * 10us));
        (void)co_await gather(world.executor, std::move(both));
        const auto found = co_await kernel->stat(name);
        if (found && found->size == after) ++kept;
      }
      co_return kept;
    }
  };
  Cluster cluster({.mounts = 2});
  cluster.start();
  const Status made = cluster.run(0, make(&cluster.kernel(0)));
  ASSERT_TRUE(made) << made.error().message();
  EXPECT_EQ(cluster.run(1, Race::run(cluster.node(1).world(), &cluster.kernel(1))), rounds);
}

// A change of the times has logged all that the data would, so no record follows them, and no sync
// of the log. Unflushed, they were sent to a restarted server again, over the next owner's.
void hand_over_data_that_need_no_record(bool flush_fails) {
  constexpr std::uint32_t size = 100'000;
  Cluster cluster({.mounts = 2});
  cluster.start();
  Kernel &first = cluster.kernel(0), &second = cluster.kernel(1);
  const auto bytes = [](int value) { return Bytes(size, static_cast<std::byte>(value)); };
  ASSERT_TRUE(cluster.run(0, write_file(&first, "other", {std::byte{1}})));
  ASSERT_TRUE(cluster.run(0, write_file(&first, "f", bytes(1))));
  ASSERT_TRUE(cluster.run(0, first.sync()));
  const Descriptor other = cluster.run(0, first.open("other", {}, 0)).value();

  ASSERT_TRUE(cluster.run(0, write_file(&first, "f", bytes(2))));
  ASSERT_TRUE(cluster.run(0, first.truncate("f", size)));
  ASSERT_TRUE(cluster.run(0, first.fsync(other)));
  if (flush_fails) cluster.disk().fail_next(DiskOperation::flush, Errc::io);
  ASSERT_TRUE(cluster.run(1, write_file(&second, "f", bytes(3))));
  ASSERT_TRUE(cluster.run(1, second.sync()));
  cluster.crash_server();
  cluster.start_server();
  cluster.wait_until_all_up(10s);

  const Descriptor file = cluster.run(0, first.open("f", {}, 0)).value();
  EXPECT_TRUE(cluster.run(0, first.pread(file, 0, size)).value() == bytes(3));
}

TEST(HandOverTest, DataThatNeedNoRecordAreFlushedBeforeTheLockGoes) {
  hand_over_data_that_need_no_record(false);
}

TEST(HandOverTest, TheyDoNotComeBackIfThatFlushFails) { hand_over_data_that_need_no_record(true); }

}  // namespace
}  // namespace plumeria::sim::write_back_test
