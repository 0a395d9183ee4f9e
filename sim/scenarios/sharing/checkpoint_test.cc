// Many mounts write their own parts of one new file, as the checkpoint of a parallel job does
// (docs/design/file-data.md, "Many writers of one file").
#include <gtest/gtest.h>

#include <algorithm>
#include <optional>
#include <vector>

#include "runtime/base/testing/test_marks.h"
#include "schema/format/alloc_group.h"
#include "sim/cluster/backends/pool_backend.h"
#include "sim/cluster/cluster.h"
#include "sim/scenarios/crashes/test_losses.h"
#include "virtual_disk/disk/object/object_id.h"

namespace plumeria::sim::checkpoint_test {
namespace {

using losing::filled;

constexpr std::uint64_t object = disk::object::object_size;

// Each mount makes `calls` writes of `length` bytes, `stride` apart, and then syncs.
class Checkpoint {
 public:
  struct Shape {
    std::uint64_t calls = 0, length = 0, stride = 0;
    bool sets_size = false;
  };

  Checkpoint(ClusterOptions options, Shape shape)
      : cluster(options), results(options.mounts), shape_(shape) {
    cluster.start();
    for (std::size_t mount = 0; mount < options.mounts; ++mount) {
      const OpenFlags flags = losing::to_write(/*create=*/true);
      files.push_back(cluster.run(mount, cluster.kernel(mount).open("f", flags, 0644)).value());
    }
    if (shape.sets_size) CHECK(cluster.run(0, cluster.kernel(0).ftruncate(files[0], size())));
    for (std::size_t mount = 0; mount < options.mounts; ++mount) {
      cluster.spawn(mount, write_part(this, mount));
    }
  }

  std::uint64_t size() const { return files.size() * shape_.calls * shape_.stride; }
  // A write ends where its stride does.
  std::uint64_t offset(std::size_t mount, std::uint64_t call) const {
    return (mount * shape_.calls + call + 1) * shape_.stride - shape_.length;
  }
  Bytes data(std::size_t mount) const {
    return filled(shape_.length, static_cast<char>(1 + mount));
  }
  std::size_t ended() const {
    return results.size() -
           static_cast<std::size_t>(std::ranges::count(results, std::optional<bool>()));
  }
  void wait_for(std::size_t mounts) {
    ASSERT_TRUE(cluster.simulation().run_until([&] { return ended() >= mounts; }, losing::limit));
  }
  Result<Bytes> read(std::size_t reader, std::uint64_t at) {
    const auto length = static_cast<std::uint32_t>(shape_.length);
    return cluster.run(reader, cluster.kernel(reader).pread(files[reader], at, length));
  }
  Attributes stat(std::size_t mount) {
    return cluster.run(mount, cluster.kernel(mount).fstat(files[mount])).value();
  }

  Cluster cluster;
  std::vector<Descriptor> files;
  std::vector<std::optional<bool>> results;  // whether the part is durable

 private:
  static Task<void> write_part(Checkpoint* self, std::size_t mount) {
    Kernel& kernel = self->cluster.kernel(mount);
    bool is_written = true;
    for (std::uint64_t call = 0; call < self->shape_.calls; ++call) {
      Bytes bytes = self->data(mount);
      const auto written =
          co_await kernel.pwrite(self->files[mount], self->offset(mount, call), std::move(bytes));
      is_written &= written.has_value();
    }
    const Status synced = co_await kernel.fsync(self->files[mount]);
    self->results[mount] = is_written && synced;
  }

  const Shape shape_;
};

class CheckpointTest : public testing::TestWithParam<std::tuple<StoreKind, bool>> {
 protected:
  static constexpr std::uint64_t mounts = 6, calls = 3, length = 64u << 10;
  static ClusterOptions options(std::uint64_t seed) {
    return {.seed = seed, .store = std::get<0>(GetParam()), .mounts = mounts};
  }
  static Checkpoint::Shape shape() { return {calls, length, length, std::get<1>(GetParam())}; }
};

INSTANTIATE_TEST_SUITE_P(StoresAndSizes, CheckpointTest,
                         testing::Combine(testing::Values(StoreKind::disk, StoreKind::pool),
                                          testing::Bool()));

TEST_P(CheckpointTest, TheWritersPassTheWholeLockOnAndLeaveAWholeFile) {
  const char* const mark = "fs: a writer passes the whole lock on unused";
  const std::uint64_t passed_before = times_reached(mark);
  for (std::uint64_t seed = 1; seed <= 3; ++seed) {
    Checkpoint job(options(seed), shape());
    job.wait_for(mounts);
    const Attributes seen = job.stat(0);
    EXPECT_EQ(seen.size, job.size());
    EXPECT_EQ(seen.blocks * 512, job.size());
    for (std::size_t mount = 0; mount < mounts; ++mount) {
      EXPECT_EQ(job.results[mount], true);
      for (std::uint64_t call = 0; call < calls; ++call) {
        EXPECT_TRUE(job.read(0, job.offset(mount, call)) == job.data(mount)) << "seed " << seed;
      }
    }
  }
  EXPECT_GT(times_reached(mark), passed_before);
}

// A writer takes one round trip to pass the whole lock on, and three for its turn at the attribute
// lock. All else goes on side by side.
TEST(ServedCheckpointTest, EachFurtherWriterAddsFourRoundTripsWhateverItWrites) {
  const auto trips = [](std::uint64_t mounts, std::uint64_t calls) {
    constexpr Duration round_trip = 20ms;
    constexpr std::uint64_t length = 256u << 10;
    Checkpoint job({.mounts = mounts,
                    .lease = 100s,
                    .write_back_interval = 10s,
                    .network = {.delay_min = round_trip / 2, .delay_max = round_trip / 2},
                    .disk = {.read_time_max = 10us,
                             .write_time_max = 10us,
                             .flush_time_min = 1us,
                             .flush_time_max = 10us}},
                   {calls, length, length, /*sets_size=*/true});
    const Duration begun = job.cluster.simulation().now();
    job.wait_for(mounts);
    return (job.cluster.simulation().now() - begun) / (1.0 * round_trip);
  };
  for (const std::uint64_t calls : {1, 6}) {
    EXPECT_LT((trips(12, calls) - trips(4, calls)) / 8, 4.5) << calls;
  }
}

// One writer dies after 1, 4, 7, ... changes of the store.
TEST_P(CheckpointTest, TheDeathOfAWriterLosesOnlyWhatItHasNotSynced) {
  for (std::uint64_t moment = 1;; moment += 3) {
    std::uint64_t changes = 0;
    Checkpoint job(options(moment), shape());
    job.cluster.backend().on_change([&changes](Place) { ++changes; });
    const auto is_time = [&] { return changes >= moment || job.ended() == mounts; };
    ASSERT_TRUE(job.cluster.simulation().run_until(is_time, losing::limit));
    if (job.ended() == mounts) {
      EXPECT_GT(moment, 10u);
      return;
    }
    const std::size_t dead = moment / 3 % mounts, reader = (dead + 1) % mounts;
    job.cluster.crash_mount(dead);
    job.results[dead] = job.results[dead].value_or(false);
    job.wait_for(mounts);
    for (std::size_t mount = 0; mount < mounts; ++mount) {
      ASSERT_TRUE(mount == dead || *job.results[mount]) << "moment " << moment;
      for (std::uint64_t call = 0; call < calls; ++call) {
        const Bytes bytes = job.read(reader, job.offset(mount, call)).value();
        const auto is_own = [&](std::byte one) { return one == std::byte(1 + mount); };
        const auto may_stay = [&](std::byte one) { return is_own(one) || one == std::byte{0}; };
        ASSERT_TRUE(*job.results[mount] ? bytes == job.data(mount)
                                        : std::ranges::all_of(bytes, may_stay))
            << "moment " << moment << ", mount " << mount;
      }
    }
    EXPECT_GT(job.stat(reader).blocks, 0u) << "moment " << moment;
  }
}

// The writers fill only the last page of each object, which makes a large file that is cheap to
// simulate. They are too many for the ranges that an inode has room for.
TEST(PoolCheckpointTest, TheLossOfAnyObjectIsFound) {
  constexpr std::uint64_t mounts = 40, calls = 12;
  const char* const mark = "fs: a writer leaves the measurement of space to the next one";
  const std::uint64_t left_before = times_reached(mark);
  Checkpoint job({.store = StoreKind::pool, .mounts = mounts}, {calls, 4096, object, true});
  job.wait_for(mounts);
  EXPECT_GT(times_reached(mark), left_before + mounts / 2);
  EXPECT_EQ(job.stat(0).blocks * 512, job.size());
  job.cluster.simulation().run_for(20s);
  const disk::Segment segment{format::make_data_segment(0, 0)};
  const auto found = job.cluster.simulation().run(
      job.cluster.inspector(), job.cluster.inspection().list_segments(segment, 1));
  for (std::uint64_t number = 0; number < mounts * calls; ++number) {
    const std::string name = disk::object::ObjectId::data(found.value().at(0), number).name();
    *job.cluster.pool_backend().pool().peek(name) = {};
  }
  for (std::size_t mount = 0; mount < mounts; ++mount) {
    for (std::uint64_t call = 0; call < calls; ++call) {
      ASSERT_FALSE(job.read((mount + 1) % mounts, job.offset(mount, call))) << mount << " " << call;
    }
  }
}

// Every other object is written first, so the inode has to forget most of them.
// Mount 0 writes every second object of a new file, and then the others.
void fill_holes(Cluster& cluster, std::uint64_t objects) {
  Kernel& writer = cluster.kernel(0);
  const Descriptor file = cluster.run(0, writer.open("f", losing::to_write(true), 0644)).value();
  for (const std::uint64_t first : {0, 1}) {
    for (std::uint64_t number = first; number < objects; number += 2) {
      CHECK(cluster.run(0, writer.pwrite(file, (number + 1) * object - 1, filled(1, 'x'))));
      if (number % 16 < 2) CHECK(cluster.run(0, writer.fsync(file)));
    }
    CHECK(cluster.run(0, writer.fsync(file)));
  }
}

void expect_loss_is_found(Cluster& cluster, std::uint64_t number) {
  Kernel& other = cluster.kernel(1);
  const disk::Segment segment{format::make_data_segment(0, 0)};
  const auto found =
      cluster.simulation().run(cluster.inspector(), cluster.inspection().list_segments(segment, 1));
  const auto last = disk::object::ObjectId::data(found.value().at(0), number);
  *cluster.pool_backend().pool().peek(last.name()) = {};
  const Descriptor same = cluster.run(1, other.open("f", OpenFlags{}, 0)).value();
  EXPECT_FALSE(cluster.run(1, other.pread(same, (number + 1) * object - 1, 1)));
}

TEST(PoolCheckpointTest, AFileThatBecomesDenseIsLookedAtInStepsBetweenWhichOthersGetTheLock) {
  const auto longest_stat = [](std::uint64_t objects) {
    Cluster cluster({.store = StoreKind::pool, .mounts = 2});
    cluster.start();
    Kernel& other = cluster.kernel(1);
    fill_holes(cluster, objects);
    Duration longest{};
    for (int look = 0; look < 400; ++look) {
      const Duration began = cluster.simulation().now();
      CHECK(cluster.run(1, other.stat("f")));
      longest = std::max(longest, cluster.simulation().now() - began);
      cluster.simulation().run_for(100ms);
    }
    expect_loss_is_found(cluster, objects / 2);
    return longest;
  };
  // Both files need several steps, so in both runs some stat meets one.
  EXPECT_LT(longest_stat(4000), 3 * longest_stat(400));
}

TEST(PoolCheckpointTest, AnUnmountTakesTheStepsThatAreLeft) {
  Cluster cluster({.store = StoreKind::pool, .mounts = 2});
  cluster.start();
  fill_holes(cluster, 400);
  ASSERT_TRUE(cluster.stop_mount(0));
  expect_loss_is_found(cluster, 300);
}

}  // namespace
}  // namespace plumeria::sim::checkpoint_test
