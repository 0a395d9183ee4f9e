// Mounts that take a file from each other while the disk fills up: their writes are answered under
// revokes, where nothing may wait for space.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <array>

#include "sim/cluster.h"

namespace plumeria::sim {
namespace {

constexpr std::uint32_t record_size = 64u << 10;
constexpr std::uint64_t refusals = 100;
constexpr std::size_t mounts = 3;

struct Appender {
  Descriptor file{};
  std::uint64_t written = 0, refused = 0;  // records
};

Task<void> append_until_refused(Kernel* kernel, Appender* appender, std::byte letter) {
  const Bytes record(record_size, letter);
  while (appender->refused < refusals) {
    const auto written = co_await kernel->pwrite(appender->file, 0, record);
    EXPECT_TRUE(written || written.error().code == Errc::no_space) << written.error().message();
    ++(written ? appender->written : appender->refused);
  }
}

TEST(FullDiskTest, AWriteUnderARevokeIsRefusedOrKept) {
  for (std::uint64_t seed = 1; seed <= 3; ++seed) {
    Cluster cluster({.seed = seed, .mounts = mounts, .disk = {.capacity = 22u << 20}});
    cluster.start();
    std::array<Appender, mounts> appenders;
    const OpenFlags flags{.writable = true, .create = true, .append = true};
    for (std::size_t i = 0; i < mounts; ++i) {
      appenders[i].file = cluster.run(i, cluster.kernel(i).open("file", flags, 0644)).value();
    }
    for (std::size_t i = 0; i < mounts; ++i) {
      cluster.spawn(i, append_until_refused(&cluster.kernel(i), &appenders[i], std::byte(i + 1)));
    }
    const auto is_done = [](const Appender& one) { return one.refused == refusals; };
    ASSERT_TRUE(cluster.simulation().run_until(
        [&] { return std::ranges::all_of(appenders, is_done); }, 60s));

    Kernel& kernel = cluster.kernel(0);
    const Bytes all = cluster.run(0, kernel.pread(appenders[0].file, 0, 1u << 30)).value();
    std::uint64_t under_revoke = 0;
    for (std::size_t i = 0; i < mounts; ++i) {
      const std::uint64_t bytes = std::ranges::count(all, std::byte(i + 1));
      EXPECT_EQ(bytes, appenders[i].written * record_size);
      EXPECT_TRUE(cluster.run(i, cluster.kernel(i).fsync(appenders[i].file)));
      EXPECT_EQ(cluster.mount(i).status().rejoins, 0u);
      under_revoke += cluster.kernel(i).count().answered_under_revoke;
    }
    EXPECT_GT(under_revoke, 10u);

    ASSERT_TRUE(cluster.run(0, kernel.truncate("file", 0)));
    cluster.simulation().run_for(5s);
    for (std::size_t i = 0; i < mounts; ++i) {
      EXPECT_TRUE(
          cluster.run(i, cluster.kernel(i).pwrite(appenders[i].file, 0, Bytes(record_size))));
      EXPECT_TRUE(cluster.run(i, cluster.kernel(i).close(appenders[i].file)));
      EXPECT_TRUE(cluster.stop_mount(i));
    }
    EXPECT_THAT(cluster.check(), testing::IsEmpty());
  }
}

}  // namespace
}  // namespace plumeria::sim
