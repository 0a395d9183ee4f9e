// Promises of the Frangipani paper (SOSP '97) that no other test shows as such.
// docs/design/frangipani.md leads from each promise of the paper to its test.
#include <absl/strings/str_cat.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

#include "sim/cluster/cluster.h"
#include "sim/scenarios/crashes/test_losses.h"

namespace plumeria::sim::paper_test {
namespace {

using losing::filled;

class PaperTest : public testing::TestWithParam<StoreKind> {
 protected:
  PaperTest() { cluster_.start(); }

  Kernel& kernel(std::size_t mount) { return cluster_.kernel(mount); }
  Status write_and_sync(std::size_t mount, std::string path, std::uint64_t offset, Bytes data) {
    return cluster_.run(
        mount, losing::write_file(&kernel(mount), std::move(path), offset, std::move(data)));
  }
  Bytes contents(std::size_t mount, std::string path) {
    return cluster_.run(mount, losing::read_file(&kernel(mount), std::move(path), 1u << 20))
        .value();
  }
  Attributes attributes(std::size_t mount, std::string path) {
    return cluster_.run(mount, kernel(mount).stat(std::move(path))).value();
  }
  void unmount_all_and_check() {
    for (std::size_t i = 0; i < cluster_.mounts(); ++i) {
      if (!cluster_.is_up(i)) continue;
      EXPECT_TRUE(cluster_.stop_mount(i));
    }
    EXPECT_TRUE(cluster_.backend().finish());
    EXPECT_THAT(cluster_.check(), testing::IsEmpty());
  }

  // The inodes have the paper's size, so that eight of them share a block.
  Cluster cluster_{{.store = GetParam(), .mounts = 3, .geometry = {512}}};
};

// Section 2.1.
TEST_P(PaperTest, AReadWritesNoAccessTime) {
  ASSERT_TRUE(write_and_sync(0, "file", 0, filled(10'000, 'a')));
  const WallTime before = attributes(1, "file").atime;
  cluster_.simulation().run_for(2s);
  const std::uint64_t records = cluster_.mount(1).status().log.records;
  EXPECT_TRUE(contents(1, "file") == filled(10'000, 'a'));
  cluster_.simulation().run_for(2s);
  EXPECT_EQ(cluster_.mount(1).status().log.records, records);
  EXPECT_TRUE(attributes(2, "file").atime == before);
}

// Section 4. Each mount dies with the file's lock, and with its record only in its log.
TEST_P(PaperTest, AnyNumberOfMountsMayDieOneAfterAnother) {
  Bytes expected;
  for (std::size_t death = 0; death < 12; ++death) {
    const std::size_t mount = death % cluster_.mounts();
    const Bytes more = filled(3000, static_cast<char>('a' + death));
    ASSERT_TRUE(write_and_sync(mount, "file", expected.size(), more));
    expected.insert(expected.end(), more.begin(), more.end());
    cluster_.crash_mount(mount);
    cluster_.start();
  }
  EXPECT_TRUE(contents(0, "file") == expected);
  unmount_all_and_check();
}

// Section 5, on false sharing.
TEST_P(PaperTest, MountsThatChangeNeighbouringInodesDoNotUndoEachOther) {
  constexpr std::size_t files = 16;
  const auto mode_of = [](std::size_t i) { return static_cast<std::uint32_t>(0600 + i); };
  for (std::size_t i = 0; i < files; ++i) {
    ASSERT_TRUE(write_and_sync(0, absl::StrCat(i), 0, filled(10, 'a')));
  }
  for (std::size_t i = 0; i < files; ++i) {
    ASSERT_TRUE(cluster_.run(i % 3, kernel(i % 3).chmod(absl::StrCat(i), mode_of(i))));
  }
  for (std::size_t i = 0; i < cluster_.mounts(); ++i) ASSERT_TRUE(cluster_.stop_mount(i));
  cluster_.start();
  for (std::size_t i = 0; i < files; ++i) {
    EXPECT_EQ(attributes(0, absl::StrCat(i)).mode & 0777, mode_of(i));
  }
}

// Section 7.
TEST_P(PaperTest, AMountIsAddedAndSwitchedOffWithoutHoldingUpAnother) {
  ASSERT_TRUE(cluster_.stop_mount(2));
  const Descriptor own =
      cluster_.run(0, kernel(0).open("own", losing::to_write(true), 0644)).value();
  Simulation& simulation = cluster_.simulation();
  const auto work_for_two_leases = [&] {
    const Duration end = simulation.now() + 2 * cluster_.options().lease;
    while (simulation.now() < end) {
      const Duration begun = simulation.now();
      ASSERT_TRUE(cluster_.run(0, kernel(0).pwrite(own, 0, filled(100, 'a'))));
      ASSERT_TRUE(cluster_.run(0, kernel(0).fsync(own)));
      ASSERT_TRUE(simulation.now() - begun < cluster_.options().lease / 4);
      simulation.run_for(50ms);
    }
  };
  cluster_.start_mount(2);
  work_for_two_leases();
  ASSERT_TRUE(cluster_.is_up(2));
  ASSERT_TRUE(write_and_sync(2, "new", 0, filled(10'000, 'b')));
  cluster_.crash_mount(2);
  work_for_two_leases();
  EXPECT_TRUE(contents(1, "new") == filled(10'000, 'b'));
  ASSERT_TRUE(cluster_.run(0, kernel(0).close(own)));
  unmount_all_and_check();
}

INSTANTIATE_TEST_SUITE_P(Stores, PaperTest, testing::Values(StoreKind::disk, StoreKind::pool),
                         [](const auto& param_info) {
                           return param_info.param == StoreKind::pool ? "Pool" : "Served";
                         });

}  // namespace
}  // namespace plumeria::sim::paper_test
