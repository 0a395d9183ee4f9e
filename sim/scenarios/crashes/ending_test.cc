// A mount ends in the middle of a revoke.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "runtime/base/testing/test_marks.h"
#include "sim/cluster/cluster.h"
#include "sim/scenarios/test_count_success.h"
#include "sim/scenarios/test_write_file.h"

namespace plumeria::sim::ending_test {
namespace {

Bytes filled(char letter, std::size_t size) { return Bytes(size, static_cast<std::byte>(letter)); }

Task<Result<Bytes>> read_file(Kernel* kernel, std::string path) {
  CO_TRY(const Descriptor file, co_await kernel->open(path, OpenFlags{}, 0));
  Result<Bytes> content = co_await kernel->pread(file, 0, 1u << 20);
  CO_TRY_STATUS(co_await kernel->close(file));
  co_return content;
}

// Destroying the write-back drops its pin. The revoke must not go on then, because it would use
// parts of the mount that are destroyed already.
TEST(EndingTest, AMountIsDestroyedWhileARevokeWaitsForAPinOfItsWriteBack) {
  Cluster cluster({.mounts = 2, .lease = 20s});
  cluster.start();
  Simulation& simulation = cluster.simulation();
  ASSERT_TRUE(cluster.run(1, write_file(&cluster.kernel(1), "f", {})));
  const Descriptor file = *cluster.run(1, cluster.kernel(1).open("f", {.writable = true}, 0));
  ASSERT_TRUE(cluster.run(0, write_and_keep_open(&cluster.kernel(0), "f", filled('a', 200'000))));

  bool is_written = false;
  cluster.disk().on_change([&](Place place) { is_written |= place == Place::file_data; });
  ASSERT_TRUE(simulation.run_until([&] { return is_written; }, 5s));
  cluster.disk().on_change({});
  cluster.disk().delay_next_flush(5s);
  const std::uint64_t drops = cluster.kernel(0).count().drops;
  int done = 0;
  cluster.spawn(1, count_success(cluster.kernel(1).pwrite(file, 0, filled('b', 200'000)), &done));
  simulation.run_for(1s);
  ASSERT_EQ(done, 0) << "the other mount does not wait";
  ASSERT_EQ(cluster.kernel(0).count().drops, drops) << "the revoke has not waited for a pin";

  cluster.crash_mount(0);
  cluster.start_mount(0);
  ASSERT_TRUE(simulation.run_until([&] { return done == 1 && cluster.all_up(); }, 100s));
  EXPECT_TRUE(cluster.run(0, read_file(&cluster.kernel(0), "f")).value() == filled('b', 200'000));
}

// The checkpoint leaves out a block that a revoke is writing, so the mount needs a second one. The
// rounds vary the moment of the end and the times of the disk, until they have met that.
TEST(EndingTest, ALockIsRevokedDuringTheLastCheckpoint) {
  const char* const mark = "fs: a lock is revoked while the mount ends";
  const std::uint64_t before = times_reached(mark);
  for (std::uint64_t round = 0; times_reached(mark) < before + 3; ++round) {
    ASSERT_LT(round, 10'000u) << "no revoke has met the checkpoint";
    Cluster cluster({.seed = round + 1, .mounts = 2});
    cluster.start();
    ASSERT_TRUE(cluster.run(0, write_file(&cluster.kernel(0), "f", filled('a', 100))));
    ASSERT_TRUE(cluster.run(0, cluster.kernel(0).sync()));
    int done = 0;
    cluster.spawn(1, count_success(write_file(&cluster.kernel(1), "f", filled('b', 100)), &done));
    cluster.simulation().run_for(round % 40 * 50us);
    ASSERT_TRUE(cluster.stop_mount(0));
    ASSERT_TRUE(cluster.simulation().run_until([&] { return done == 1; }, 1s));
    ASSERT_TRUE(cluster.stop_mount(1));
    ASSERT_THAT(cluster.check(), testing::IsEmpty());
  }
}

}  // namespace
}  // namespace plumeria::sim::ending_test
