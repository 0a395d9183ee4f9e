// The disk fills up with writes that are answered while another mount takes the file's lock.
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

}  // namespace
}  // namespace plumeria::sim::full_disk_test
