// What is written when the disk is full, or becomes so while another mount takes the file's lock.
#include <absl/strings/str_cat.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "schema/format/alloc_group.h"
#include "sim/cluster/cluster.h"
#include "sim/scenarios/test_write_file.h"

namespace plumeria::sim::full_disk_test {
namespace {

constexpr std::uint32_t record_size = 256u << 10;

Task<void> take_lock(Kernel* kernel) {
  const Status changed = co_await kernel->chmod("file", 0644);
  EXPECT_TRUE(changed);
}

// On mount 0, while its kernel forgets the file.
Result<fs::WriteReply> append_under_revoke(Cluster& cluster, InodeNumber inode) {
  Kernel& kernel = cluster.kernel(0);
  cluster.run(0, take_lock(&kernel));
  const std::uint64_t drops = kernel.count().drops;
  cluster.spawn(1, take_lock(&cluster.kernel(1)));
  EXPECT_TRUE(cluster.simulation().run_until([&] { return kernel.count().drops > drops; }, 5s));
  const SharedBytes record(Bytes(record_size, std::byte{7}));
  auto written = cluster.run(
      0, cluster.mount(0).operations().write(inode, 0, record, /*append=*/true, /*by=*/nullptr,
                                             /*durable=*/false, fs::Access::under_revoke));
  cluster.simulation().run_for(200ms);
  return written;
}

TEST(FullDiskTest, AWriteUnderARevokeIsRefusedOrKept) {
  Cluster cluster({.disk = {.capacity = 22u << 20}, .kernel = {.request_time_max = 20ms}});
  cluster.start();
  Kernel& other = cluster.kernel(1);
  const Descriptor file =
      cluster.run(1, other.open("file", {.writable = true, .create = true}, 0644)).value();
  // Afterwards both mounts ask for the lock exclusively at once, so no revoke is a mere downgrade.
  for (std::size_t i = 0; i < 6; ++i) cluster.run(i % 2, take_lock(&cluster.kernel(i % 2)));
  std::uint64_t kept = 0;
  for (int i = 0; i < 100; ++i) {  // More than the disk has.
    const auto written = append_under_revoke(cluster, other.inode_of(file));
    ASSERT_TRUE(written || written.error().code == Errc::no_space) << written.error().message();
    if (written) kept += record_size;
  }
  EXPECT_GT(kept, 2u << 20);
  EXPECT_LT(kept, 8u << 20);  // The rest is for logs and metadata.
  EXPECT_EQ(cluster.mount(0).status().rejoins, 0u);
  EXPECT_TRUE(cluster.run(1, other.pread(file, 0, 1u << 30)).value() == Bytes(kept, std::byte{7}));

  ASSERT_TRUE(cluster.run(1, other.ftruncate(file, 0)));
  cluster.simulation().run_for(5s);
  EXPECT_TRUE(append_under_revoke(cluster, other.inode_of(file)));
  ASSERT_TRUE(cluster.run(1, other.close(file)));
  for (std::size_t i = 0; i < cluster.mounts(); ++i) EXPECT_TRUE(cluster.stop_mount(i));
  EXPECT_THAT(cluster.check(), testing::IsEmpty());
}

TEST(FullDiskTest, FreeSmallBlocksAreGivenBackWhenSpaceBecomesScarceLater) {
  Cluster cluster({.mounts = 1});
  cluster.start();
  Kernel& kernel = cluster.kernel(0);
  ASSERT_TRUE(cluster.run(0, write_file(&kernel, "file", Bytes(60'000, std::byte{7}))));
  cluster.simulation().run_for(3s);
  ASSERT_TRUE(cluster.run(0, kernel.unlink("file")));
  cluster.simulation().run_for(3s);
  const Segment small{format::small_segment};
  ASSERT_FALSE(cluster.disk().blocks(small).empty());
  cluster.disk().set_capacity(cluster.disk().used_bytes() + (8u << 20));
  cluster.simulation().run_for(6s);
  EXPECT_TRUE(cluster.disk().blocks(small).empty());
}

TEST(FullDiskTest, SoAreThoseOfAWriteBackThatFailedHalfWay) {
  Cluster cluster({.mounts = 1});
  cluster.start();
  Kernel& kernel = cluster.kernel(0);
  const Bytes content(20'000, std::byte{7});
  for (const char* name : {"gap", "between", "wide gap"}) {
    ASSERT_TRUE(cluster.run(0, write_file(&kernel, name, content)));
  }
  ASSERT_TRUE(cluster.run(0, write_file(&kernel, "grows", Bytes(1))));
  cluster.simulation().run_for(3s);
  for (const char* name : {"gap", "wide gap"}) ASSERT_TRUE(cluster.run(0, kernel.unlink(name)));
  const auto small_blocks_after_a_search = [&] {
    cluster.simulation().run_for(10s);
    cluster.disk().set_capacity(cluster.disk().used_bytes() + (8u << 20));
    EXPECT_FALSE(cluster.run(0, write_file(&kernel, "between", content, 1u << 20)));
    cluster.disk().set_capacity(1u << 30);
    return cluster.disk().blocks(Segment{format::small_segment}).size();
  };
  const std::size_t before = small_blocks_after_a_search();
  ASSERT_TRUE(cluster.run(0, write_file(&kernel, "grows", Bytes(60'000, std::byte{7}))));
  cluster.disk().fail_next(DiskOperation::write, Errc::no_space);
  EXPECT_EQ(small_blocks_after_a_search(), before + 15) << "those of the second attempt";
  EXPECT_EQ(cluster.run(0, kernel.stat("grows")).value().size, 60'000u);
}

TEST(FullDiskTest, ANewFileWhoseDataAreRefusedCanBeRemovedThoughItsInodeHasNoPlace) {
  Cluster cluster({.mounts = 1});
  cluster.start();
  Kernel& kernel = cluster.kernel(0);
  ASSERT_TRUE(cluster.run(0, write_file(&kernel, "file", Bytes(10'000, std::byte{7}))));
  cluster.disk().set_capacity(cluster.disk().used_bytes());
  cluster.simulation().run_for(3s);
  EXPECT_EQ(cluster.run(0, kernel.stat("file")).value().size, 10'000u);
  EXPECT_TRUE(cluster.run(0, kernel.unlink("file")));
}

TEST(FullDiskTest, WhatWentOutOfANewFileThatLosesItsDataIsGivenBack) {
  Cluster cluster({.mounts = 2});
  cluster.start();
  Kernel &kernel = cluster.kernel(0), &other = cluster.kernel(1);
  ASSERT_TRUE(cluster.run(0, write_file(&kernel, "file", {std::byte{7}})));
  const Descriptor written = cluster.run(0, kernel.open("file", {.writable = true}, 0)).value();
  const Descriptor file = cluster.run(1, other.open("file", {}, 0)).value();
  const std::uint64_t before = cluster.disk().used_bytes();
  for (std::uint64_t offset = 0; offset < 4u << 20; offset += record_size) {
    ASSERT_TRUE(cluster.run(0, kernel.pwrite(written, offset, Bytes(record_size, std::byte{7}))));
  }
  ASSERT_TRUE(cluster.run(0, kernel.pwrite(written, 4u << 20, Bytes(100, std::byte{7}))));
  ASSERT_GT(cluster.disk().used_bytes(), before + (3u << 20));
  cluster.simulation().run_for(50ms);  // Nothing else is under way.
  cluster.disk().refuse_file_data(Errc::no_space);
  EXPECT_EQ(cluster.run(1, other.fstat(file)).value().size, 1u);
  ASSERT_TRUE(cluster.run(1, other.close(file)));
  (void)cluster.run(0, kernel.close(written));
  cluster.simulation().run_for(5s);
  EXPECT_EQ(cluster.mount(0).status().rejoins, 0u);
  EXPECT_GT(cluster.mount(0).status().losses_of_changes, 0u);
  EXPECT_LT(cluster.disk().used_bytes(), before + (1u << 20));
  for (std::size_t i = 0; i < cluster.mounts(); ++i) EXPECT_TRUE(cluster.stop_mount(i));
  EXPECT_THAT(cluster.check(), testing::IsEmpty());
}

class FilledDiskTest : public testing::Test {
 protected:
  FilledDiskTest() {
    cluster_.start();
    file_ =
        cluster_.run(0, kernel().open("file", {.writable = true, .create = true}, 0644)).value();
  }
  Kernel& kernel() { return cluster_.kernel(0); }
  bool write(std::uint64_t offset, std::uint64_t size) {
    const auto written = cluster_.run(0, kernel().pwrite(file_, offset, Bytes(size, std::byte{7})));
    EXPECT_TRUE(written || written.error().code == Errc::no_space) << written.error().message();
    return written && *written == size;
  }
  // But for what is kept for metadata. The mount hears of it when it wants more than its share.
  void fill() {
    cluster_.disk().set_capacity(cluster_.disk().used_bytes() + (8u << 20));
    EXPECT_FALSE(cluster_.run(0, reserve(0, 1ull << 40)));
  }
  Task<Status> reserve(std::uint64_t offset, std::uint64_t length) {
    return cluster_.mount(0).operations().fallocate(kernel().inode_of(file_), offset, length, 0,
                                                    nullptr, fs::Access::normal);
  }

  Cluster cluster_{{.mounts = 1}};
  Descriptor file_{};
};

TEST_F(FilledDiskTest, WhatWasReservedBehindDirtyBytesIsWritten) {
  ASSERT_TRUE(write(0, 32u << 10));
  ASSERT_TRUE(cluster_.run(0, reserve(32u << 10, record_size)));
  fill();
  EXPECT_TRUE(write(32u << 10, record_size));
  EXPECT_FALSE(write(2 * record_size, 4096));
  EXPECT_TRUE(cluster_.run(0, kernel().fsync(file_)));
}

TEST_F(FilledDiskTest, WhatWasCutOffIsNoPlaceAnyMore) {
  ASSERT_TRUE(write(0, 2 * record_size));
  ASSERT_TRUE(cluster_.run(0, kernel().fsync(file_)));
  ASSERT_TRUE(cluster_.run(0, kernel().ftruncate(file_, record_size)));
  ASSERT_TRUE(cluster_.run(0, kernel().ftruncate(file_, 2 * record_size)));
  fill();
  EXPECT_FALSE(write(record_size + 8192, 4096));
  EXPECT_TRUE(write(8192, 4096));
}

TEST_F(FilledDiskTest, DataBetweenHolesAreWrittenOver) {
  ASSERT_TRUE(write(record_size, record_size));
  ASSERT_TRUE(write(4 * record_size, 4096));
  ASSERT_TRUE(cluster_.run(0, kernel().fsync(file_)));
  fill();
  EXPECT_TRUE(write(record_size + 100, 10'000));
  EXPECT_TRUE(write(4 * record_size, 4096));
  EXPECT_FALSE(write(2 * record_size - 100, 4096));
  EXPECT_FALSE(write(3 * record_size, 4096));
  EXPECT_TRUE(cluster_.run(0, kernel().fsync(file_)));
}

// Whether there is space only the disk knows, once it has the new inodes.
TEST_F(FilledDiskTest, WhoWaitsForSpaceIsToldOfADiskThatFails) {
  for (int i = 0; i < 100; ++i) {
    ASSERT_TRUE(cluster_.run(0, kernel().mkdir(absl::StrCat("d", i), 0755)));
  }
  cluster_.simulation().run_for(2s);
  cluster_.disk().set_capacity(cluster_.disk().used_bytes() + (16u << 20) + (200u << 10));
  cluster_.disk().fail_next(DiskOperation::write, Errc::io, 100);
  const Status linked = cluster_.run(0, kernel().link("file", "other"));
  ASSERT_FALSE(linked);
  EXPECT_EQ(linked.error().code, Errc::io);
}

// A disk with room for `room` bytes of files, which are filled with many little things.
class SmallDiskTest : public testing::TestWithParam<bool> {
 protected:
  static constexpr std::uint64_t reserve = 16u << 20;
  static std::string name(std::uint64_t i) { return absl::StrCat("f", i); }
  static Bytes content(std::uint64_t i, std::size_t size) {
    return Bytes(size, static_cast<std::byte>(i % 255 + 1));
  }

  void start(std::uint64_t room, std::uint64_t seed = 1) {
    cluster_.emplace(ClusterOptions{.seed = seed, .mounts = 1, .embedded = GetParam()}).start();
    capacity_ = cluster_->disk().used_bytes() + reserve + room;
    cluster_->disk().set_capacity(capacity_);
  }
  Kernel& kernel() { return cluster_->kernel(0); }
  Status make(std::uint64_t i, std::size_t size) {
    return cluster_->run(0, write_file(&kernel(), name(i), content(i, size)));
  }
  // How many.
  std::uint64_t fill_with_files(std::size_t size) {
    for (std::uint64_t count = 0;; ++count) {
      const Status made = make(count, size);
      if (made) continue;
      EXPECT_EQ(made.error().code, Errc::no_space);
      (void)cluster_->run(0, kernel().unlink(name(count)));
      return count;
    }
  }
  // Nothing if there is no such file.
  std::optional<Bytes> read(std::uint64_t i) {
    const auto file = cluster_->run(0, kernel().open(name(i), OpenFlags{}, 0));
    if (!file) return {};
    return cluster_->run(0, kernel().pread(*file, 0, 1u << 20)).value();
  }
  void expect_the_reserve_to_be_left() {
    ASSERT_TRUE(cluster_->stop_mount(0));
    EXPECT_GT(capacity_ - cluster_->disk().used_bytes(), reserve - (256u << 10));
    EXPECT_THAT(cluster_->check(), testing::IsEmpty());
  }

  std::optional<Cluster> cluster_;
  std::uint64_t capacity_ = 0;
};

TEST_P(SmallDiskTest, ScatteredBytesCountAsTheirPages) {
  start(2u << 20);
  const Descriptor file =
      cluster_->run(0, kernel().open("f", {.writable = true, .create = true}, 0644)).value();
  std::uint64_t count = 0;
  while (count < 5000 && cluster_->run(0, kernel().pwrite(file, count * 8192, Bytes(10)))) ++count;
  EXPECT_GT(count, 480u);
  EXPECT_TRUE(cluster_->run(0, kernel().fsync(file)));
  ASSERT_TRUE(cluster_->run(0, kernel().close(file)));
  expect_the_reserve_to_be_left();
}

TEST_P(SmallDiskTest, InodesThatFilledItAreUsedAgain) {
  start(2u << 20);
  const std::uint64_t count = fill_with_files(100);
  EXPECT_GT(count, 480u);
  for (std::uint64_t i = 0; i < count; ++i) ASSERT_TRUE(cluster_->run(0, kernel().unlink(name(i))));
  cluster_->simulation().run_for(3s);
  EXPECT_GE(fill_with_files(100), count - 5);
  EXPECT_TRUE(cluster_->run(0, kernel().rename(name(0), "moved", 0)));
  expect_the_reserve_to_be_left();
}

TEST_P(SmallDiskTest, SmallFilesThatAreGoneLeaveTheirSpaceUnasked) {
  start(2u << 20);
  const std::uint64_t count = fill_with_files(60'000);
  ASSERT_TRUE(cluster_->run(0, kernel().sync()));
  for (std::uint64_t i = 0; i < count; ++i) ASSERT_TRUE(cluster_->run(0, kernel().unlink(name(i))));
  cluster_->simulation().run_for(3s);
  EXPECT_GT(capacity_ - cluster_->disk().used_bytes(), reserve + (1800u << 10));
}

// Those that were removed may be back after the power cut, but only whole.
TEST_P(SmallDiskTest, ALargeFileGetsTheSpaceOfSmallOnesWhereverPowerIsCut) {
  constexpr std::size_t size = 60'000;
  for (std::uint64_t changes = 0;; ++changes) {
    start(512u << 10, /*seed=*/changes + 1);
    const std::uint64_t count = fill_with_files(size);
    ASSERT_TRUE(cluster_->run(0, kernel().sync()));
    cluster_->disk().cut_power_after(changes);
    const auto replace = [](Kernel* in, std::uint64_t files, bool* done) -> Task<void> {
      for (std::uint64_t i = 0; i < files; i += 2) (void)co_await in->unlink(name(i));
      const Status written = co_await write_file(in, "large", Bytes(3 * size));
      *done = written.has_value();
    };
    bool done = false;
    cluster_->spawn(0, replace(&kernel(), count, &done));
    const auto is_over = [&] { return done || cluster_->disk().power_was_cut(); };
    ASSERT_TRUE(cluster_->simulation().run_until(is_over, 10s)) << "changes=" << changes;
    const bool was_cut = cluster_->disk().power_was_cut();
    cluster_->disk().never_cut_power();
    cluster_->wait_until_all_up(100s);
    for (std::uint64_t i = 0; i < count; ++i) {
      const std::optional<Bytes> found = read(i);
      EXPECT_TRUE(found ? *found == content(i, size) : i % 2 == 0) << i << ", changes=" << changes;
    }
    if (!was_cut) break;
  }
}

INSTANTIATE_TEST_SUITE_P(Stores, SmallDiskTest, testing::Values(true, false),
                         [](const auto& param_info) {
                           return std::string(param_info.param ? "Embedded" : "Served");
                         });

// Mount 1 frees what mount 0 needs.
class SharedSmallDiskTest : public testing::Test {
 protected:
  SharedSmallDiskTest() {
    cluster_.start();
    cluster_.disk().set_capacity(cluster_.disk().used_bytes() + (18u << 20));
    CHECK(write(0, "first", 1));
  }
  Status write(std::size_t mount, std::string name, std::size_t size) {
    return cluster_.run(mount,
                        write_file(&cluster_.kernel(mount), name, Bytes(size, std::byte{7})));
  }
  // How many files.
  int fill(std::size_t mount, std::size_t size) {
    int count = 0;
    while (write(mount, absl::StrCat(count), size)) ++count;
    CHECK(cluster_.run(mount, cluster_.kernel(mount).sync()));
    return count;
  }
  void remove(int count) {
    for (int i = 0; i < count; ++i)
      CHECK(cluster_.run(1, cluster_.kernel(1).unlink(absl::StrCat(i))));
    cluster_.simulation().run_for(3s);
  }

  Cluster cluster_{{.mounts = 2}};
};

TEST_F(SharedSmallDiskTest, InodesInTheAllocGroupOfAnotherMountAreUsedAgain) {
  const int count = fill(1, 0);
  remove(count);
  EXPECT_GE(fill(0, 0), count - 5);
}

TEST_F(SharedSmallDiskTest, InodesWhoseLocksAnotherMountKeepsAreUsedAgain) {
  const int count = fill(0, 0);
  remove(count);
  EXPECT_GE(fill(0, 0), count - 5);
}

TEST_F(SharedSmallDiskTest, SmallBlocksThatAMountHasLeftAreGivenBack) {
  const int count = fill(0, 60'000);
  ASSERT_TRUE(cluster_.run(0, cluster_.mount(0).create_snapshot("s")));
  remove(count);
  ASSERT_TRUE(cluster_.stop_mount(1));
  ASSERT_TRUE(cluster_.run(0, cluster_.mount(0).delete_snapshot("s")));
  cluster_.simulation().run_for(6s);
  EXPECT_TRUE(write(0, "large", 1u << 20));
}

TEST_F(SharedSmallDiskTest, WhatASnapshotKeptIsGivenBackByAnIdleMount) {
  const int count = fill(1, 60'000);
  ASSERT_TRUE(cluster_.run(0, cluster_.mount(0).create_snapshot("s")));
  remove(count);
  ASSERT_TRUE(cluster_.run(0, cluster_.mount(0).delete_snapshot("s")));
  cluster_.simulation().run_for(6s);
  EXPECT_TRUE(write(0, "large", 1u << 20));
}

TEST(FullDiskTest, AWriteDoesNotWaitForASweepOfTheWholeStore) {
  Cluster cluster(
      {.mounts = 1,
       .disk = {.write_time_max = 2ms, .flush_time_min = 20ms, .flush_time_max = 20ms}});
  cluster.start();
  ASSERT_TRUE(cluster.run(0, write_file(&cluster.kernel(0), "file", Bytes(1))));
  // Each has many free runs, of which one takes space.
  for (std::uint64_t alloc_group = 1; alloc_group < 200; ++alloc_group) {
    const std::uint64_t first =
        alloc_group * format::units_per_alloc_group(format::Unit::small_block);
    const format::BlockId id = format::alloc_group_block(alloc_group);
    Bytes block(format::block_size);
    format::format_alloc_group(block, alloc_group, 1);
    for (std::uint64_t i = 1; i < 400; i += 2) {
      format::AllocGroupEditor(block).set_used(format::Unit::small_block, first + i, true);
    }
    format::seal(block, id);
    cluster.disk().poke({Segment{id.segment}, id.offset()}, block);
    cluster.disk().poke({Segment{format::small_segment}, first * format::block_size}, block);
  }
  cluster.simulation().run_for(3s);
  cluster.disk().set_capacity(cluster.disk().used_bytes() + (16u << 20));
  const auto before = cluster.simulation().now();
  EXPECT_TRUE(cluster.run(0, write_file(&cluster.kernel(0), "file", Bytes(60'000))));
  EXPECT_LT(cluster.simulation().now() - before, 4s);
}

// The three ways in which a file comes to need a segment.
Task<Status> write_large(Kernel* kernel, std::string path, std::uint64_t way) {
  if (way == 0) co_return co_await write_file(kernel, path, Bytes(70'000, std::byte{7}));
  CO_TRY_STATUS(co_await write_file(kernel, path, Bytes(100, std::byte{7})));
  if (way == 1) co_return co_await kernel->truncate(path, 70'000);
  co_return co_await write_file(kernel, path, Bytes(1, std::byte{7}), 69'999);
}

TEST(FullDiskTest, AHostWithoutInodesRefusesTheWriterAndLosesNothing) {
  constexpr std::uint64_t inodes = 12;
  Cluster cluster({.disk = {.host_inodes = inodes}});
  cluster.start();
  for (std::uint64_t i = 0; i < inodes + 6; ++i) {
    const std::size_t mount = i % 2;
    const Status written =
        cluster.run(mount, write_large(&cluster.kernel(mount), absl::StrCat(i), i % 3));
    ASSERT_EQ(written.has_value(), i < inodes) << i;
    if (!written) {
      EXPECT_EQ(written.error().code, Errc::no_space);
    }
  }
  EXPECT_EQ(cluster.run(0, cluster.mount(0).operations().statfs()).value().inodes_free, 0u);
  for (std::size_t mount = 0; mount < 2; ++mount) {
    EXPECT_TRUE(cluster.run(mount, cluster.mount(mount).make_durable()));
    EXPECT_EQ(cluster.mount(mount).status().losses_of_changes, 0u);
  }
  // The inode of a file that another mount has just removed is found.
  ASSERT_TRUE(cluster.run(1, cluster.kernel(1).unlink("0")));
  EXPECT_TRUE(cluster.run(0, write_large(&cluster.kernel(0), "again", 0)));
  EXPECT_TRUE(cluster.run(0, cluster.mount(0).make_durable()));
}

}  // namespace
}  // namespace plumeria::sim::full_disk_test
