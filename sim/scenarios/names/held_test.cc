// An inode that a kernel has outlives its last name, and is freed soon after the kernel has let it
// go (docs/design/namespace.md, "Held inodes"). Mount 0 is the holder.
#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "sim/cluster/cluster.h"
#include "sim/scenarios/crashes/test_losses.h"
#include "sim/scenarios/test_write_file.h"

namespace plumeria::sim::held_test {
namespace {

constexpr Duration retries = 12s;  // in which what nobody holds is reclaimed
constexpr std::size_t chunk = 1u << 20;
constexpr std::size_t file_size = 4 * chunk;  // more than a log, whose space an unmount frees too

class HeldTest : public testing::Test {
 protected:
  HeldTest() {
    cluster_.start();
    for (std::size_t at = chunk; at < file_size; at += chunk) {
      CHECK(
          cluster_.run(0, write_file(&cluster_.kernel(0), "file", Bytes(chunk, std::byte{7}), at)));
    }
    inode_ = make("file", chunk);
  }

  InodeNumber make(const std::string& name, std::size_t size) {
    CHECK(cluster_.run(0, write_file(&cluster_.kernel(0), name, Bytes(size, std::byte{7}))));
    CHECK(cluster_.run(0, cluster_.kernel(0).sync()));
    return cluster_.run(0, cluster_.kernel(0).stat(name)).value().inode;
  }
  Kernel::Used hold() { return cluster_.run(0, cluster_.kernel(0).open_path("file")).value(); }
  void remove(std::size_t mount, const std::string& name = "file") {
    CHECK(cluster_.run(mount, cluster_.kernel(mount).unlink(name)));
  }
  void wait(Duration duration) { cluster_.simulation().run_for(duration); }
  fs::Operations& operations() { return cluster_.mount(0).operations(); }
  bool exists(InodeNumber inode) {
    return cluster_.run(0, operations().getattr(inode)).has_value();
  }
  std::uint64_t requests() { return cluster_.mount(0).status().clerk.requests; }

  Cluster cluster_{{.mounts = 2, .disk = {.capacity = 40u << 20}}};
  InodeNumber inode_{};
};

class HeldAndRemovedTest : public HeldTest, public testing::WithParamInterface<std::size_t> {};

TEST_P(HeldAndRemovedTest, ItCanBeOpenedAndReadUntilItIsLetGo) {
  Kernel::Used path = hold();
  remove(GetParam());
  wait(retries);
  const auto handle = cluster_.run(0, operations().open(inode_, O_RDWR));
  ASSERT_TRUE(handle);
  EXPECT_EQ(cluster_.run(0, operations().read_direct(inode_, 0, 1)).value(),
            Bytes(1, std::byte{7}));
  EXPECT_TRUE(cluster_.run(0, operations().release(*handle)));
  wait(retries);
  EXPECT_TRUE(exists(inode_));
  path = {};
  wait(6s);
  EXPECT_FALSE(exists(inode_));
}

TEST_P(HeldAndRemovedTest, WhatIsMerelyCachedIsFreedAtOnce) {
  remove(GetParam());
  wait(500ms);
  EXPECT_FALSE(exists(inode_));
}

TEST_P(HeldAndRemovedTest, AnUnmountFreesWhatIsMerelyCached) {
  const std::uint64_t before = cluster_.disk().used_bytes();
  remove(GetParam());
  ASSERT_TRUE(cluster_.stop_mount(GetParam()));
  EXPECT_LT(cluster_.disk().used_bytes(), before - file_size / 2);
}

TEST_P(HeldAndRemovedTest, AWriteOnAFullDiskWaitsForTheForget) {
  Kernel& remover = cluster_.kernel(GetParam());
  for (int i = 0;; ++i) {
    if (!cluster_.run(GetParam(), write_file(&remover, absl::StrCat(i), Bytes(chunk / 4)))) break;
    ASSERT_TRUE(cluster_.run(GetParam(), remover.sync()));
  }
  const auto let_go = [](World world, Kernel::Used path) -> Task<void> {
    co_await sleep_for(world, 50ms);
    path = {};
  };
  cluster_.spawn(0, let_go(cluster_.node(0).world(), hold()));
  remove(GetParam());
  EXPECT_TRUE(cluster_.run(GetParam(), write_file(&remover, "0", Bytes(chunk))));
}

INSTANTIATE_TEST_SUITE_P(ByMount, HeldAndRemovedTest, testing::Values(0, 1));

TEST_F(HeldTest, AnUnmountFreesWhatItsKernelHasNotForgotten) {
  const Kernel::Used path = hold();
  const std::uint64_t before = cluster_.disk().used_bytes();
  remove(0);
  ASSERT_TRUE(cluster_.stop_mount(0));
  EXPECT_LT(cluster_.disk().used_bytes(), before - file_size / 2);
}

TEST_F(HeldTest, ItIsFreedThoughItsRemoverHasDied) {
  Kernel::Used path = hold();
  remove(1);
  ASSERT_TRUE(cluster_.run(1, cluster_.kernel(1).sync()));
  cluster_.crash_mount(1);
  losing::want_root(cluster_, 0);
  wait(retries);
  EXPECT_TRUE(exists(inode_));
  path = {};
  wait(500ms);
  EXPECT_FALSE(exists(inode_));
}

TEST_F(HeldTest, AStaleDentryOfTheRemoverDoesNotKeepIt) {
  ASSERT_TRUE(cluster_.run(1, cluster_.kernel(1).link("file", "other")));
  wait(3s);  // The dentry times out, so that no check removes it.
  remove(1);
  remove(0, "other");
  wait(6s);
  EXPECT_FALSE(exists(inode_));
}

TEST_F(HeldTest, ItIsProtectedAgainAfterALostLease) {
  const Kernel::Used path = hold();
  cluster_.pause_mount(0);
  losing::want_root(cluster_, 1);
  cluster_.resume_mount(0);
  wait(5s);
  ASSERT_EQ(cluster_.mount(0).status().rejoins, 1u);
  remove(1);
  wait(retries);
  EXPECT_TRUE(exists(inode_));
}

TEST_F(HeldTest, OnlyTheFirstHandOverRequestsTheOpenLock) {
  const auto requests_of_hand_over = [this] {
    CHECK(cluster_.run(0, cluster_.kernel(0).chmod("file", 0600)));
    const std::uint64_t before = requests();
    CHECK(cluster_.run(1, cluster_.kernel(1).chmod("file", 0644)));
    return requests() - before;
  };
  EXPECT_EQ(requests_of_hand_over(), 1u);
  EXPECT_EQ(requests_of_hand_over(), 0u);
}

TEST_F(HeldTest, RemovingCachedFilesDoesNotSendTheirLocksBack) {
  constexpr int count = 50;
  std::vector<InodeNumber> inodes;
  for (int i = 0; i < count; ++i) inodes.push_back(make(absl::StrCat(i), 1));
  const std::uint64_t before = requests();
  for (int i = 0; i < count; ++i) remove(1, absl::StrCat(i));
  wait(1s);
  EXPECT_LE(requests() - before, count + 2u);  // the open locks
  for (const InodeNumber inode : inodes) EXPECT_FALSE(exists(inode));
}

// The holder frees the file at its close, and the remover's entry then names another file.
TEST_F(HeldTest, AnOutdatedOrphanEntryPrunesNothing) {
  Kernel& kernel = cluster_.kernel(0);
  const Descriptor file = cluster_.run(0, kernel.open("file", {}, 0)).value();
  remove(1);
  wait(1s);
  ASSERT_TRUE(cluster_.run(0, kernel.close(file)));
  wait(100ms);
  ASSERT_FALSE(exists(inode_));
  ASSERT_TRUE(cluster_.stop_mount(0));  // The next life begins with the lowest free number.
  cluster_.start();
  ASSERT_EQ(make("next", 1), inode_);
  ASSERT_TRUE(cluster_.run(1, cluster_.kernel(1).chmod("next", 0600)));
  cluster_.kernel(1).drop_caches();
  wait(retries);
  EXPECT_EQ(cluster_.kernel(0).count().pruned_names, 0u);
}

}  // namespace
}  // namespace plumeria::sim::held_test
