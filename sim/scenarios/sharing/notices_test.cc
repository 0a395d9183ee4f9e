// An open file hears of other mounts' changes of its size (docs/design/namespace.md, "Notices").
#include <gtest/gtest.h>

#include <tuple>
#include <vector>

#include "sim/cluster/cluster.h"
#include "sim/scenarios/test_write_file.h"

namespace plumeria::sim::notices_test {
namespace {

constexpr OpenFlags to_write{.writable = true};
constexpr OpenFlags to_append{.writable = true, .append = true, .write_only = true};

// All mounts can open one file.
class SharedFile {
 public:
  explicit SharedFile(const ClusterOptions& options) : cluster_(options) {
    cluster_.start();
    CHECK(cluster_.run(0, write_file(&cluster_.kernel(0), "file", Bytes(1))));
  }

  Cluster& cluster() { return cluster_; }
  Descriptor open(std::size_t mount, OpenFlags flags = OpenFlags()) {
    return cluster_.run(mount, cluster_.kernel(mount).open("file", flags, 0)).value();
  }
  void close(std::size_t mount, Descriptor file) {
    EXPECT_TRUE(cluster_.run(mount, cluster_.kernel(mount).close(file)));
  }
  // Returns how long it has taken.
  Duration append(std::size_t mount, Descriptor log) {
    const Duration began = cluster_.simulation().now();
    EXPECT_TRUE(cluster_.run(mount, cluster_.kernel(mount).pwrite(log, 0, Bytes(10))));
    return cluster_.simulation().now() - began;
  }
  // Changes the size in one of four ways, and returns the new one.
  std::uint64_t change(std::size_t mount, Descriptor file, std::uint64_t size, Random& random) {
    Kernel& kernel = cluster_.kernel(mount);
    const std::uint64_t way = random.below(4), more = 1 + random.below(100'000);
    const std::uint64_t wanted = way == 0 ? random.below(size + 1) : size + more;
    if (way < 2) {
      EXPECT_TRUE(cluster_.run(mount, kernel.ftruncate(file, wanted)));
    } else if (way == 2) {
      EXPECT_TRUE(cluster_.run(mount, kernel.fallocate(file, size, more, 0)));
    } else {
      EXPECT_TRUE(cluster_.run(mount, kernel.pwrite(file, wanted - 1, Bytes(1))));
    }
    return wanted;
  }

 private:
  Cluster cluster_;
};

class NoticesTest : public testing::TestWithParam<std::tuple<StoreKind, std::size_t>> {
 protected:
  static ClusterOptions options(std::uint64_t seed = 1) {
    return {.seed = seed,
            .store = std::get<0>(GetParam()),
            .mounts = 3,
            .lock_servers = std::get<1>(GetParam()),
            .lease = 10s,
            .network = {.delay_min = 5ms, .delay_max = 5ms}};
  }
  static constexpr Duration round_trip = 10ms;
};
INSTANTIATE_TEST_SUITE_P(Stores, NoticesTest,
                         testing::Combine(testing::Values(StoreKind::disk, StoreKind::pool),
                                          testing::Values(1, 3)));

// The size of a file that one process changes at a time needs no model.
TEST_P(NoticesTest, EveryKernelHasTheSizeWhenTheCallReturnsThoughMessagesAreLost) {
  for (std::uint64_t seed = 1; seed <= 10; ++seed) {
    SharedFile shared(options(seed));
    Cluster& cluster = shared.cluster();
    RandomStream random(seed);
    std::vector<Descriptor> files;
    for (std::size_t mount = 0; mount < 3; ++mount) files.push_back(shared.open(mount, to_write));
    cluster.network().set_options({.lost = 10'000, .doubled = 10'000, .connection_broken = 1'000});
    std::uint64_t size = 1;
    for (int step = 0; step < 100; ++step) {
      const std::size_t writer = random.below(3);
      if (random.with_probability(1, 10)) {
        shared.close(writer, files[writer]);
        files[writer] = shared.open(writer, to_write);
      }
      size = shared.change(writer, files[writer], size, random);
      for (std::size_t mount = 0; mount < 3; ++mount) {
        ASSERT_EQ(cluster.kernel(mount).cached_size(files[mount]), size)
            << "seed " << seed << ", step " << step << ", mount " << mount;
      }
    }
  }
}

TEST_P(NoticesTest, AnAppendCostsTwoRoundTripsOnlyWhileTheFileIsOpenElsewhere) {
  SharedFile shared(options());
  shared.cluster().simulation().run_for(1s);  // On a pool, a permanent coordinator takes over.
  const Descriptor log = shared.open(0, to_append);
  ASSERT_TRUE(shared.cluster().run(1, shared.cluster().kernel(1).stat("file")));
  shared.append(0, log);
  EXPECT_LT(shared.append(0, log), round_trip / 2);

  const Descriptor followed = shared.open(1);
  shared.append(0, log);
  const Duration listened = shared.append(0, log);
  EXPECT_GE(listened, 2 * round_trip);
  EXPECT_LT(listened, 3 * round_trip);

  shared.close(1, followed);
  shared.cluster().simulation().run_for(round_trip);
  EXPECT_LT(shared.append(0, log), 2 * round_trip);
  EXPECT_LT(shared.append(0, log), round_trip / 2);
}

TEST_P(NoticesTest, ASilentListenerDelaysOnceAndCatchesUp) {
  SharedFile shared(options());
  Cluster& cluster = shared.cluster();
  const Descriptor log = shared.open(0, to_append), followed = shared.open(2);
  shared.append(0, log);
  const LeaseNumber lease = cluster.lease_of(2);
  cluster.pause_mount(2);
  const Duration delay = shared.append(0, log);
  EXPECT_GT(delay, 1s);
  EXPECT_LT(delay, cluster.options().lease + 500ms);
  cluster.simulation().run_for(cluster.options().lease);
  EXPECT_LT(shared.append(0, log), 2 * round_trip);
  cluster.resume_mount(2);
  cluster.simulation().run_for(5s);
  EXPECT_EQ(cluster.lease_of(2), lease);
  EXPECT_EQ(cluster.kernel(2).cached_size(followed), 31u);
  shared.append(0, log);
  EXPECT_EQ(cluster.kernel(2).cached_size(followed), 41u);
}

TEST(NoticesOfAServerTest, ListenersOutlastItsRestart) {
  SharedFile shared({.lease = 10s});
  Cluster& cluster = shared.cluster();
  const Descriptor log = shared.open(0, to_append), followed = shared.open(1);
  shared.append(0, log);
  cluster.crash_server();
  cluster.start_server();
  shared.append(0, log);
  EXPECT_EQ(cluster.kernel(1).cached_size(followed), 21u);
}

}  // namespace
}  // namespace plumeria::sim::notices_test
