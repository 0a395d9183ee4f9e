// A damaged store in which the parents of directories form a cycle.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "runtime/base/number.h"
#include "schema/format/inode.h"
#include "sim/cluster/cluster.h"

namespace plumeria::sim::directory_cycle_test {
namespace {

// Requires: no mount runs.
void set_parent(Cluster& cluster, fs::InodeNumber directory, fs::InodeNumber parent) {
  const format::BlockId id = format::inode_block(raw(directory));
  const disk::Address place{disk::Segment{id.segment}, id.offset()};
  Bytes block = cluster.disk().peek(place, format::block_size);
  format::InodeEditor(block).parent(raw(parent));
  format::seal(block, id);
  cluster.disk().poke(place, block);
}

TEST(DirectoryCycleTest, ARenameIntoItFailsAndReleasesTheRenameLock) {
  for (const char* parent_of_a : {"a", "a/b", "a/b/c"}) {
    SCOPED_TRACE(parent_of_a);
    Cluster cluster({.mounts = 2});
    cluster.start();
    for (const char* path : {"a", "a/b", "a/b/c", "a/b/c/d", "moved", "healthy"}) {
      ASSERT_TRUE(cluster.run(0, cluster.kernel(0).mkdir(path, 0755)));
    }
    const auto inode_of = [&cluster](const char* path) {
      return cluster.run(0, cluster.kernel(0).stat(path)).value().inode;
    };
    const fs::InodeNumber a = inode_of("a"), parent = inode_of(parent_of_a);
    const fs::InodeNumber below = inode_of("a/b/c/d");
    for (std::size_t i = 0; i < cluster.mounts(); ++i) ASSERT_TRUE(cluster.stop_mount(i));
    set_parent(cluster, a, parent);
    cluster.start();

    fs::Operations& operations = cluster.mount(0).operations();
    const Status renamed =
        cluster.run(0, operations.rename(fs::root_inode, "moved", below, "moved", 0, {}));
    ASSERT_FALSE(renamed);
    EXPECT_EQ(renamed.error().code, Errc::corrupt);
    EXPECT_THAT(renamed.error().message(), testing::HasSubstr("its own ancestor"));
    EXPECT_TRUE(cluster.run(1, cluster.kernel(1).rename("moved", "healthy/moved", 0)));
  }
}

}  // namespace
}  // namespace plumeria::sim::directory_cycle_test
