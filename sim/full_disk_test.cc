// What is written when the disk is full, or becomes so while another mount takes the file's lock.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "sim/cluster.h"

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

}  // namespace
}  // namespace plumeria::sim::full_disk_test
