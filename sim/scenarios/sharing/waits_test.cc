// How often much work waits for the disk or the network, in simulated time.
#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <gtest/gtest.h>

#include "schema/format/alloc_group.h"
#include "schema/format/directory.h"
#include "sim/cluster/cluster.h"
#include "sim/scenarios/test_write_file.h"

namespace plumeria::sim::waits_test {
namespace {

class WaitsTest : public testing::Test {
 protected:
  static constexpr Duration round_trip = 1ms;

  WaitsTest() { cluster_.start(); }
  Kernel& kernel() { return cluster_.kernel(0); }
  fs::Operations& operations() { return cluster_.mount(0).operations(); }
  template <class T>
  T run(Task<T> task) {
    return cluster_.run(0, std::move(task));
  }
  // Since this was last asked.
  std::int64_t round_trips() {
    const Duration now = cluster_.simulation().now();
    return (now - std::exchange(asked_, now)) / round_trip;
  }
  void make_files(int count, std::size_t size) {
    for (int i = 0; i < count; ++i) CHECK(run(write_file(&kernel(), absl::StrCat(i), Bytes(size))));
    CHECK(run(kernel().sync()));
  }
  void mount_again() {
    CHECK(cluster_.stop_mount(0));
    cluster_.start();
  }

  Cluster cluster_{{.mounts = 2,
                    .log_size = 16u << 20,
                    .cache_size = 4u << 20,
                    .network = {.delay_min = round_trip / 2, .delay_max = round_trip / 2},
                    .disk = {.flush_time_min = 10ms, .flush_time_max = 10ms}}};
  Duration asked_{};
};

// Of a file that is open for writing, like a database or the disk of a virtual machine.
class BusyReadersTest : public WaitsTest {
 protected:
  static constexpr int readers = 16;
  static constexpr std::uint64_t size = 2'500'000;  // too large to be cached, so each read waits

  BusyReadersTest() {
    make_files(1, size);
    mount_again();
    inode_ = run(kernel().stat("0")).value().inode;
    CHECK(run(operations().open(inode_, O_RDWR)));
    for (int i = 0; i < readers; ++i) cluster_.spawn(0, read_on());
  }
  Task<void> read_on() {
    for (;; ++reads_) {
      const auto bytes = co_await operations().read(inode_, 4096, 4096, fs::Access::normal);
      if (!bytes) break;
    }
  }

  fs::InodeNumber inode_{};
  int reads_ = 0;
};

TEST_F(BusyReadersTest, DoNotWaitForEachOther) {
  cluster_.simulation().run_for(100 * round_trip);
  EXPECT_GT(reads_, 50 * readers);
}

TEST_F(BusyReadersTest, KeepNeitherAWriterNorAnotherMountOut) {
  round_trips();
  EXPECT_TRUE(run(write_file(&kernel(), "0", Bytes(1))));
  EXPECT_LT(round_trips(), 10);
  EXPECT_TRUE(cluster_.run(1, cluster_.kernel(1).stat("0")));
  EXPECT_LT(round_trips(), 100);
}

TEST_F(BusyReadersTest, DoNotKeepWhatIsWrittenFromBecomingDurable) {
  const Bytes written(10, std::byte{7});
  ASSERT_TRUE(run(write_file(&kernel(), "0", written, size)));
  cluster_.simulation().run_for(2200ms);
  cluster_.crash_mount(0);
  const Descriptor file = cluster_.run(1, cluster_.kernel(1).open("0", {}, 0)).value();
  EXPECT_EQ(cluster_.run(1, cluster_.kernel(1).pread(file, size, 10)).value(), written);
}

TEST_F(BusyReadersTest, WhatTheDiskRefusesBetweenThemStaysDirtyAndIsWrittenLater) {
  const Bytes written(10, std::byte{7});
  cluster_.simulation().run_for(100ms);  // The log has had its last write.
  ASSERT_TRUE(run(write_and_keep_open(&kernel(), "0", written)));
  cluster_.disk().fail_next(DiskOperation::write, Errc::io);
  const std::uint64_t before = cluster_.disk().changes();
  ASSERT_TRUE(
      cluster_.simulation().run_until([&] { return cluster_.disk().changes() > before; }, 2s));
  cluster_.simulation().run_for(200ms);  // A commit would be over.
  EXPECT_EQ(cluster_.mount(0).status().dirty_data, written.size());
  cluster_.simulation().run_for(2200ms);
  cluster_.crash_mount(0);
  const Descriptor file = cluster_.run(1, cluster_.kernel(1).open("0", {}, 0)).value();
  EXPECT_EQ(cluster_.run(1, cluster_.kernel(1).pread(file, 0, 10)).value(), written);
}

// A MiB of ones is on its way to the disk.
class WriteBehindTest : public WaitsTest {
 protected:
  WriteBehindTest() {
    make_files(1, 100'000);
    inode_ = run(kernel().stat("0")).value().inode;
    CHECK(run(operations().open(inode_, O_RDWR)));
    for (std::uint64_t at = 0; at < (1u << 20); at += 8192) write(at, 8192, 1);
    cluster_.simulation().run_for(round_trip / 10);
    began_ = cluster_.simulation().now();
  }
  void write(std::uint64_t offset, std::size_t length, std::uint8_t value) {
    const SharedBytes bytes(Bytes(length, std::byte{value}));
    CHECK(
        run(operations().write(inode_, offset, bytes, false, nullptr, false, fs::Access::normal)));
    expected_.resize(std::max(expected_.size(), offset + length));
    std::ranges::copy(bytes.view(), expected_.begin() + offset);
  }
  bool has_waited() { return cluster_.simulation().now() - began_ > round_trip / 2; }
  void TearDown() override {
    const Descriptor file = cluster_.run(1, cluster_.kernel(1).open("0", {}, 0)).value();
    EXPECT_TRUE(cluster_.run(1, cluster_.kernel(1).pread(file, 0, 3u << 20)).value() == expected_);
  }

  fs::InodeNumber inode_{};
  Bytes expected_;
  Duration began_{};
};

TEST_F(WriteBehindTest, TheWriterGoesOnAlsoOverWhatIsOnItsWay) {
  write(0, 8192, 2);
  write(8192, 100, 3);
  write(20'000, 10'000, 4);
  write(1u << 20, 5000, 5);
  EXPECT_FALSE(has_waited());
}

TEST_F(WriteBehindTest, ButNotForMoreThanAsMuchAgain) {
  for (int i = 0; i < 130; ++i) write(expected_.size(), 8192, 2);
  EXPECT_TRUE(has_waited());
}

// Of files that the other mount has made.
class RemovalTest : public WaitsTest {
 protected:
  static constexpr int count = 600;

  RemovalTest() {
    make_files(count, 1);
    fs::Operations& other = cluster_.mount(1).operations();
    names_ = cluster_.run(1, other.readdir(fs::root_inode, 0, count + 2, false)).value().value;
    names_.erase(names_.begin(), names_.begin() + 2);  // . and ..
  }
  void remove(int end, int step) {
    for (int i = 0; i < end; i += step)
      CHECK(cluster_.run(1, cluster_.kernel(1).unlink(names_.at(i).name)));
  }

  std::vector<fs::DirectoryEntry> names_;
};

TEST_F(RemovalTest, OfAllDoesNotWaitForEach) {
  round_trips();
  remove(count, 1);
  EXPECT_LT(round_trips(), count / 2);
}

TEST_F(RemovalTest, OfSomeLeavesTheOthersWhereTheyAreCached) {
  remove(count, 2);
  EXPECT_GE(cluster_.mount(0).status().clerk.locks_shared, count / 2u);
}

TEST(SnapshotWaitsTest, WhatIsDirtyIsWrittenBeforeThePauseOfEachSnapshot) {
  Cluster cluster({.mounts = 1,
                   .embedded = true,
                   .log_size = 16u << 20,
                   .cache_size = 128u << 20,
                   .disk = {.flush_time_min = 2ms}});
  cluster.start();
  for (const char* name : {"first", "second"}) {
    for (int i = 0; i < 1000; ++i) {
      ASSERT_TRUE(
          cluster.run(0, write_file(&cluster.kernel(0), absl::StrCat(name, i), Bytes(5000))));
    }
    const mount::SnapshotMade made = cluster.run(0, cluster.mount(0).create_snapshot(name)).value();
    EXPECT_LT(made.paused, made.prepared) << name;
  }
}

TEST_F(WaitsTest, InodesThatTheCacheHadNoRoomForComeBackTogether) {
  constexpr int count = 3000;
  make_files(count, 1);
  round_trips();
  for (int i = 0; i < count; ++i) {
    ASSERT_TRUE(run(kernel().close(run(kernel().open(absl::StrCat(i), {}, 0)).value())));
  }
  EXPECT_LT(round_trips(), count / 4);
}

TEST_F(WaitsTest, ADirectoryOfManyLevelsIsNotListedLeafByLeaf) {
  constexpr int leaves = 400, names = 14 * leaves;
  make_files(1, 1);
  for (int i = 0; i < names; ++i) {
    ASSERT_TRUE(run(kernel().link("0", absl::StrCat(std::string(250, 'n'), i))));
  }
  mount_again();
  round_trips();
  EXPECT_EQ(run(operations().readdir(fs::root_inode, 0, 2 * names, false)).value().value.size(),
            names + 3u);
  EXPECT_LT(round_trips(), leaves / 4);
}

TEST_F(WaitsTest, LargeFilesOfAnEarlierMountShareTheFlushesThatFreeThem) {
  constexpr int count = 300;
  make_files(count, 70'000);
  mount_again();
  const std::uint64_t before = cluster_.disk().flushes();
  for (int i = 0; i < count; ++i) ASSERT_TRUE(run(kernel().unlink(absl::StrCat(i))));
  ASSERT_TRUE(cluster_.stop_mount(0));
  EXPECT_LT(cluster_.disk().flushes() - before, count / 3u);
  EXPECT_LT(cluster_.disk().segments().size(), 20u);
}

TEST_F(WaitsTest, AChownDoesNotDisturbAMountThatDoesNotKnowTheFile) {
  make_files(1, 1);
  mount_again();
  const fs::Attributes file = run(kernel().stat("0")).value();
  cluster_.simulation().run_for(1s);
  const std::uint64_t before = cluster_.mount(1).status().clerk.revokes;
  ASSERT_TRUE(run(operations().setattr(file.inode, {.uid = file.uid + 1}, {}, fs::Access::normal)));
  EXPECT_EQ(cluster_.mount(1).status().clerk.revokes, before);
}

TEST_F(WaitsTest, WhoUsesAFileThatWasRemovedElsewhereKeepsItsLock) {
  make_files(1, 70'000);
  const Descriptor file = run(kernel().open("0", {}, 0)).value();
  ASSERT_TRUE(cluster_.run(1, cluster_.kernel(1).unlink("0")));
  const std::uint64_t before = cluster_.mount(0).status().clerk.revokes;
  for (int i = 0; i < 10; ++i) {
    cluster_.simulation().run_for(6s);
    ASSERT_TRUE(run(kernel().pread(file, 0, 1)));
  }
  EXPECT_LT(cluster_.mount(0).status().clerk.revokes - before, 3u);
}

TEST_F(WaitsTest, TheFirstNewFileDoesNotAskForEachFullAllocGroup) {
  constexpr std::uint64_t alloc_groups = 400,
                          inodes = format::units_per_alloc_group(format::Unit::inode);
  for (std::uint64_t alloc_group = 0; alloc_group < alloc_groups; ++alloc_group) {
    Bytes block(format::block_size);
    format::format_alloc_group(block, alloc_group, 9);
    for (std::uint64_t i = alloc_group == 0 ? 1 : 0; i < inodes; ++i) {
      format::AllocGroupEditor(block).set_used(format::Unit::inode, alloc_group * inodes + i, true);
    }
    const format::BlockId id = format::alloc_group_block(alloc_group);
    format::seal(block, id);
    cluster_.disk().poke({Segment{id.segment}, id.offset()}, block);
  }
  round_trips();
  make_files(1, 1);
  EXPECT_LT(round_trips(), std::int64_t{alloc_groups / 4});
  EXPECT_EQ(raw(run(kernel().stat("0")).value().inode), alloc_groups * inodes);
}

TEST_F(WaitsTest, SmallFilesReplaceOthersWithoutAFlushEach) {
  constexpr int count = 50;
  make_files(count, 60'000);
  const std::uint64_t before = cluster_.disk().flushes();
  for (int i = 0; i < count; ++i) {
    ASSERT_TRUE(run(write_file(&kernel(), "new", Bytes(60'000, std::byte{1}))));
    ASSERT_TRUE(run(kernel().rename("new", absl::StrCat(i), 0)));
  }
  EXPECT_LT(cluster_.disk().flushes() - before, count / 2u);
}

}  // namespace
}  // namespace plumeria::sim::waits_test
