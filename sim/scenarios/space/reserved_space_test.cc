// What fallocate(2) has done survives a crash after fdatasync(2), and with O_DSYNC.
#include <gtest/gtest.h>
#include <linux/falloc.h>

#include <algorithm>
#include <tuple>

#include "sim/cluster/cluster.h"

namespace plumeria::sim::reserved_space_test {
namespace {

enum class Sync { fdatasync, write_and_fdatasync, o_dsync };

// The file has `size` bytes, of which the second half is a hole. The range is in quarters of that.
struct Call {
  const char* name;
  std::uint32_t mode;
  std::uint64_t first_quarter, quarters;
};
constexpr std::uint32_t keep_size = FALLOC_FL_KEEP_SIZE;
constexpr Call calls[] = {
    {"reserve in a hole", 0, 2, 2},
    {"reserve and grow", 0, 4, 8},
    {"reserve behind the end", keep_size, 4, 8},
    {"punch", FALLOC_FL_PUNCH_HOLE | keep_size, 1, 1},
    {"zero data and a hole", FALLOC_FL_ZERO_RANGE, 1, 2},
    {"zero and grow", FALLOC_FL_ZERO_RANGE, 1, 8},
    {"zero behind the end", FALLOC_FL_ZERO_RANGE | keep_size, 1, 8},
};

void expect_survival(bool embedded, std::uint64_t size, const Call& call, Sync sync) {
  Cluster cluster({.mounts = 1, .embedded = embedded});
  cluster.start();
  const auto run = [&cluster](auto task) { return cluster.run(0, std::move(task)); };
  const auto state_of = [&](Descriptor file) {
    const fs::Attributes attributes = run(cluster.kernel(0).fstat(file)).value();
    const Bytes data = run(cluster.kernel(0).pread(file, 0, size)).value();
    return std::tuple(attributes.size, attributes.blocks, std::ranges::count(data, std::byte{1}));
  };
  Kernel& kernel = cluster.kernel(0);
  const OpenFlags flags{.writable = true, .create = true, .durable = sync == Sync::o_dsync};
  const Descriptor file = run(kernel.open("file", flags, 0644)).value();
  ASSERT_TRUE(run(kernel.pwrite(file, 0, Bytes(size / 2, std::byte{1}))));
  ASSERT_TRUE(run(kernel.ftruncate(file, size)));
  ASSERT_TRUE(run(kernel.fsync(file)));

  const std::uint64_t quarter = size / 4;
  ASSERT_TRUE(run(
      kernel.fallocate(file, call.first_quarter * quarter, call.quarters * quarter, call.mode)));
  if (sync == Sync::write_and_fdatasync) {
    ASSERT_TRUE(run(kernel.pwrite(file, 0, Bytes(1))));
  }
  if (sync != Sync::o_dsync) {
    ASSERT_TRUE(run(kernel.fsync(file, /*data_only=*/true)));
  }
  const auto before = state_of(file);

  if (!embedded) cluster.crash_mount(0);
  cluster.power_cut();
  cluster.start();
  EXPECT_EQ(state_of(run(cluster.kernel(0).open("file", {}, 0)).value()), before);
}

TEST(ReservedSpaceTest, EachModeOfFallocateSurvivesACrashOnceTheDataAreSynced) {
  for (const bool embedded : {true, false}) {
    // In the inode, in small blocks, in a segment.
    for (const std::uint64_t size : {1u << 10, 32u << 10, 512u << 10}) {
      for (const Call& call : calls) {
        for (const Sync sync : {Sync::fdatasync, Sync::write_and_fdatasync, Sync::o_dsync}) {
          SCOPED_TRACE(testing::Message() << call.name << ", size " << size << ", embedded "
                                          << embedded << ", sync " << static_cast<int>(sync));
          expect_survival(embedded, size, call, sync);
        }
      }
    }
  }
}

}  // namespace
}  // namespace plumeria::sim::reserved_space_test
