// A program that somebody without privileges has truncated is no longer set-user-id, whatever way
// the call takes and wherever it ends.
#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/stat.h>

#include "sim/cluster/cluster.h"
#include "sim/scenarios/test_write_file.h"

namespace plumeria::sim::privileges_test {
namespace {

class PrivilegesTest : public testing::Test {
 protected:
  static constexpr std::uint64_t size = 100;

  PrivilegesTest() {
    cluster_.start();
    CHECK(cluster_.run(0, write_file(&cluster_.kernel(0), "program", Bytes(size, std::byte{1}))));
    inode_ = cluster_.run(0, cluster_.kernel(0).stat("program")).value().inode;
    CHECK(cluster_.run(0, operations().setattr(inode_, {.mode = 04777}, {}, fs::Access::normal)));
    CHECK(cluster_.run(0, cluster_.kernel(0).sync()));
  }
  fs::Operations& operations() { return cluster_.mount(0).operations(); }
  fs::Attributes attributes() { return cluster_.run(0, operations().getattr(inode_))->value; }

  const fs::Caller user_{.uid = 1000, .gid = 1000};
  Cluster cluster_{{.mounts = 1, .embedded = true}};
  fs::InodeNumber inode_{};
};

// The kernel believes that the file is new, and sends no SETATTR.
TEST_F(PrivilegesTest, TheyGoIfACreateFindsTheFileAndTruncatesIt) {
  ASSERT_TRUE(cluster_.run(
      0, operations().create(fs::root_inode, "program", 0644, O_WRONLY | O_TRUNC, user_)));
  EXPECT_EQ(attributes().size, 0u);
  EXPECT_EQ(attributes().mode, S_IFREG | 0777u);
}

// The disk is full, or the power fails, between two records.
TEST_F(PrivilegesTest, TheyGoBeforeTheData) {
  cluster_.disk().fail_next(DiskOperation::write, Errc::io, 1000);
  EXPECT_FALSE(cluster_.run(
      0, operations().setattr(inode_, {.size = 1, .kill_suid = true}, user_, fs::Access::normal)));
  cluster_.disk().fail_next(DiskOperation::write, Errc::io, 0);
  cluster_.simulation().run_for(10s);
  EXPECT_EQ(attributes().size, size);
}

}  // namespace
}  // namespace plumeria::sim::privileges_test
