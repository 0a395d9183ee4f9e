// An inode that nothing holds is freed when it loses its last name.
#include <gtest/gtest.h>

#include "sim/cluster/cluster.h"

namespace plumeria::sim::keep_test {
namespace {

constexpr Duration retries = 12s;  // in which what nobody keeps is reclaimed

class KeepTest : public testing::TestWithParam<std::size_t> {
 protected:
  KeepTest() : cluster_({.mounts = 2}) { cluster_.start(); }

  fs::Operations& operations() { return cluster_.mount(0).operations(); }
  void make_file() {
    OpenFlags flags;
    flags.writable = flags.create = true;
    Kernel& kernel = cluster_.kernel(0);
    const auto file = cluster_.run(0, kernel.open("file", flags, 0644));
    ASSERT_TRUE(file);
    ASSERT_TRUE(cluster_.run(0, kernel.close(*file)));
  }
  // On mount 0, as who opens a path.
  fs::InodeNumber look_up() {
    auto found = cluster_.run(0, operations().lookup(fs::root_inode, "file"));
    CHECK(found && found->attributes);
    return found->attributes->inode;
  }
  void remove_and_wait() {
    EXPECT_TRUE(cluster_.run(GetParam(), cluster_.kernel(GetParam()).unlink("file")));
    cluster_.simulation().run_for(retries);
  }
  Result<fs::HandleId> open(fs::InodeNumber inode) {
    return cluster_.run(0, operations().open(inode, 0));
  }

  Cluster cluster_;
};

TEST_P(KeepTest, WhatIsNotKeptIsGone) {
  make_file();
  const fs::InodeNumber inode = look_up();
  remove_and_wait();
  EXPECT_EQ(open(inode).error().code, Errc::stale);
}

// By the mount that opens it, and by the other.
INSTANTIATE_TEST_SUITE_P(RemovedByMount, KeepTest, testing::Values(0, 1));

}  // namespace
}  // namespace plumeria::sim::keep_test
