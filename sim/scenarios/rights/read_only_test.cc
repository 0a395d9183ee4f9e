// A well-behaved mount with a read-only certificate (docs/design/security.md, "Read-only leases").
// Mount 0 writes, and mount 1 is read-only.
#include <gtest/gtest.h>

#include "sim/cluster/cluster.h"
#include "sim/scenarios/test_write_file.h"

namespace plumeria::sim::read_only_test {
namespace {

constexpr std::size_t writer = 0, reader = 1;

class ReadOnlyTest : public testing::TestWithParam<std::size_t> {
 protected:
  ReadOnlyTest() { cluster_.start(); }

  Kernel& kernel(std::size_t mount) { return cluster_.kernel(mount); }
  void write(std::size_t size, int value) {
    CHECK(cluster_.run(writer, write_file(&kernel(writer), "f", Bytes(size, std::byte(value)))));
  }
  Descriptor open() { return cluster_.run(reader, kernel(reader).open("f", {}, 0)).value(); }
  Bytes read(Descriptor file) {
    return cluster_.run(reader, kernel(reader).pread(file, 0, 100'000)).value();
  }
  mount::MountStatus status() { return cluster_.mount(reader).status(); }

  Cluster cluster_{{.mounts = 2, .read_only_mounts = 1, .lock_servers = GetParam()}};
};

INSTANTIATE_TEST_SUITE_P(LockServers, ReadOnlyTest, testing::Values(0, 2));

TEST_P(ReadOnlyTest, ItSeesEveryChangeWithoutASlotOrAnExclusiveLock) {
  write(1, 0);
  const Descriptor file = open();
  for (int round = 1; round <= 20; ++round) {
    write(round * 4000, round);
    ASSERT_EQ(read(file), Bytes(round * 4000, std::byte(round)));
  }
  EXPECT_TRUE(cluster_.run(reader, kernel(reader).fsync(file)));
  EXPECT_TRUE(cluster_.run(reader, kernel(reader).sync()));
  EXPECT_TRUE(cluster_.run(reader, cluster_.mount(reader).operations().statfs()));
  EXPECT_EQ(status().clerk.join_result.slot, lock::no_slot);
  EXPECT_EQ(status().clerk.locks_exclusive, 0u);
  EXPECT_EQ(status().rejoins, 0u);
  EXPECT_TRUE(cluster_.run(reader, kernel(reader).close(file)));
  EXPECT_TRUE(cluster_.stop_mount(reader));
}

// The kernel sends none of these, unless root remounts behind the daemon's back.
TEST_P(ReadOnlyTest, ChangesFailAndDoNotCostTheLease) {
  write(10, 1);
  Kernel& k = kernel(reader);
  const auto refuses = [this](auto call) {
    const auto done = cluster_.run(reader, std::move(call));
    return !done && done.error().code == Errc::read_only;
  };
  EXPECT_TRUE(refuses(write_file(&k, "f", Bytes(1))));
  EXPECT_TRUE(refuses(write_file(&k, "new", Bytes(1))));
  EXPECT_TRUE(refuses(k.mkdir("d", 0755)));
  EXPECT_TRUE(refuses(k.unlink("f")));
  EXPECT_TRUE(refuses(k.rename("f", "g", 0)));
  EXPECT_TRUE(refuses(k.chmod("f", 0600)));
  EXPECT_TRUE(refuses(k.truncate("f", 0)));
  EXPECT_EQ(read(open()), Bytes(10, std::byte{1}));
  EXPECT_EQ(status().rejoins, 0u);
}

TEST_P(ReadOnlyTest, AFileThatItHasOpenIsFreedByItsRemoverAfterTheClose) {
  write(50'000, 1);
  const Descriptor file = open();
  const InodeNumber inode = cluster_.run(reader, kernel(reader).fstat(file)).value().inode;
  ASSERT_TRUE(cluster_.run(writer, kernel(writer).unlink("f")));
  cluster_.simulation().run_for(12s);
  EXPECT_EQ(read(file), Bytes(50'000, std::byte{1}));
  ASSERT_TRUE(cluster_.run(reader, kernel(reader).close(file)));
  cluster_.simulation().run_for(12s);
  EXPECT_FALSE(cluster_.run(writer, cluster_.mount(writer).operations().getattr(inode)));
  const Duration begun = cluster_.simulation().now();
  EXPECT_TRUE(cluster_.stop_mount(reader));
  EXPECT_LT(cluster_.simulation().now() - begun, 1s);
}

TEST_P(ReadOnlyTest, ItFollowsTheRenameOfItsWorkingDirectory) {
  ASSERT_TRUE(cluster_.run(writer, kernel(writer).mkdir("a", 0755)));
  const Kernel::Used directory = cluster_.run(reader, kernel(reader).open_path("a")).value();
  ASSERT_TRUE(cluster_.run(writer, kernel(writer).rename("a", "b", 0)));
  EXPECT_EQ(kernel(reader).path_of(directory), "/b");
}

TEST_P(ReadOnlyTest, ItOutlivesARestartOfTheServerAndTheLossOfItsLease) {
  write(10, 1);
  const Descriptor file = open();
  EXPECT_EQ(read(file), Bytes(10, std::byte{1}));
  cluster_.crash_server();
  cluster_.start();
  write(10, 2);
  EXPECT_EQ(read(file), Bytes(10, std::byte{2}));
  EXPECT_EQ(status().rejoins, 0u);
  cluster_.pause_mount(reader);
  write(10, 3);
  cluster_.resume_mount(reader);
  ASSERT_TRUE(cluster_.simulation().run_until([this] { return status().rejoins == 1; }, 30s));
  EXPECT_EQ(read(file), Bytes(10, std::byte{3}));
}

}  // namespace
}  // namespace plumeria::sim::read_only_test
