// A rename of a directory returns when the other kernels have followed it
// (docs/design/namespace.md, "Renamed directories"). Mount 0 has the working directory.
#include <gtest/gtest.h>

#include "sim/cluster/cluster.h"
#include "sim/workloads/posix.h"

namespace plumeria::sim::directory_rename_test {
namespace {

constexpr Duration timeout = 100ms;

class DirectoryRenameTest : public testing::Test {
 protected:
  DirectoryRenameTest() {
    cluster_.start();
    for (const char* path : {"a", "a/d", "b"}) CHECK(cluster_.run(0, kernel(0).mkdir(path, 0755)));
    directory_ = cluster_.run(0, kernel(0).open_path("a/d")).value();
  }

  Kernel& kernel(std::size_t mount) { return cluster_.kernel(mount); }
  std::string working_directory() { return kernel(0).path_of(directory_); }
  // Returns how long it took.
  Duration rename(std::size_t mount, const char* from, const char* to, std::uint32_t flags = 0) {
    const Duration begun = cluster_.simulation().now();
    CHECK(cluster_.run(mount, kernel(mount).rename(from, to, flags)));
    return cluster_.simulation().now() - begun;
  }
  std::uint64_t requests(std::size_t mount) {
    return cluster_.mount(mount).status().clerk.requests;
  }

  Cluster cluster_{{.mounts = 3, .disk = {.flush_time_min = 1ms, .flush_time_max = 1ms}}};
  Kernel::Used directory_;
};

TEST_F(DirectoryRenameTest, EachRenameIsFollowedBeforeItReturns) {
  EXPECT_LT(rename(1, "a/d", "a/e"), timeout);
  EXPECT_EQ(working_directory(), "/a/e");
  EXPECT_LT(rename(2, "a/e", "b/d"), timeout);
  EXPECT_EQ(working_directory(), "/b/d");
  EXPECT_LT(rename(1, "b", "a/c"), timeout);
  EXPECT_EQ(working_directory(), "/a/c/d");
}

TEST_F(DirectoryRenameTest, TheTargetOfAnExchangeIsFollowed) {
  rename(1, "b", "a/d", rename_exchange);
  EXPECT_EQ(working_directory(), "/b");
}

TEST_F(DirectoryRenameTest, ARenamerFollowsTheNextRename) {
  ASSERT_TRUE(cluster_.run(1, kernel(1).stat("a/d")));
  rename(0, "a/d", "a/e");
  rename(1, "a/e", "a/f");
  EXPECT_EQ(working_directory(), "/a/f");
}

TEST_F(DirectoryRenameTest, AStoppedMountDelaysARenameOnlyUntilTheTimeout) {
  for (const char* path : {"a", "a/d"}) ASSERT_TRUE(cluster_.run(1, kernel(1).chmod(path, 0700)));
  ASSERT_TRUE(cluster_.run(1, kernel(1).mkdir("a/own", 0755)));  // It has an allocation group now.
  cluster_.pause_mount(0);
  const Duration took = rename(1, "a/d", "a/e");
  EXPECT_GE(took, timeout);
  EXPECT_LT(took, timeout + 10ms);
  cluster_.resume_mount(0);
  cluster_.simulation().run_for(timeout);
  EXPECT_EQ(working_directory(), "/a/e");
}

TEST_F(DirectoryRenameTest, ADirectoryThatNoOtherMountKnowsCostsNoMessage) {
  const std::uint64_t before = requests(0);
  rename(0, "a/d", "a/e");
  EXPECT_EQ(requests(0), before);
}

TEST_F(DirectoryRenameTest, OneThatTheOthersHaveForgottenCostsNoMessageAfterTheFirst) {
  ASSERT_TRUE(cluster_.run(1, kernel(1).stat("a/d")));
  kernel(1).drop_caches();
  rename(0, "a/d", "a/e");
  const std::uint64_t before = requests(0);
  rename(0, "a/e", "a/f");
  EXPECT_EQ(requests(0), before);
}

TEST_F(DirectoryRenameTest, MountsThatRenameItAtOnceDoNotWaitForEachOtherForLong) {
  const auto move_on = [](Kernel* mover, std::size_t* done) -> Task<void> {
    for (int i = 0; i < 10; ++i) {
      (void)co_await mover->rename("a/d", "b/d", 0);
      (void)co_await mover->rename("b/d", "a/d", 0);
    }
    ++*done;
  };
  std::size_t done = 0;
  for (std::size_t mount = 0; mount < 3; ++mount)
    cluster_.spawn(mount, move_on(&kernel(mount), &done));
  ASSERT_TRUE(cluster_.simulation().run_until([&] { return done == 3; }, 10s));
  cluster_.simulation().run_for(timeout);
  rename(1, "a/d", "last");
  EXPECT_EQ(working_directory(), "/last");
}

}  // namespace
}  // namespace plumeria::sim::directory_rename_test
