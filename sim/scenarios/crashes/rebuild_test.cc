// The survivors go on with their own files while a new lock server waits for a dead mount
// (docs/design/lock-servers.md, "Proven locks").
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "sim/cluster/cluster.h"
#include "sim/scenarios/test_write_file.h"

namespace plumeria::sim::rebuild_test {
namespace {

TEST(RebuildTest, AFileThatHasNeverChangedHandsDoesSoBeforeTheDeadAreRecovered) {
  Cluster cluster({.mounts = 3, .lease = 10s});
  cluster.start();
  const auto write = [&cluster](std::size_t mount, std::size_t size) {
    return cluster.run(mount, write_file(&cluster.kernel(mount), "f", Bytes(size, std::byte{7})));
  };
  ASSERT_TRUE(write(1, 1));
  cluster.crash_mount(0);
  cluster.crash_server();
  cluster.start_server();
  for (std::size_t size = 2; size < 8; ++size) {
    ASSERT_TRUE(write(2 - size % 2, size));
    const std::size_t other = 1 + size % 2;
    EXPECT_EQ(cluster.run(other, cluster.kernel(other).stat("f")).value().size, size);
  }
  EXPECT_TRUE(cluster.server().status().locks.rebuilding);
  cluster.simulation().run_for(30s);
  EXPECT_THAT(cluster.check(), testing::IsEmpty());
}

}  // namespace
}  // namespace plumeria::sim::rebuild_test
