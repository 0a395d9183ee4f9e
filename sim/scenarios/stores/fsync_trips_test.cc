// How many round trips in a row a write and its fsync take (docs/design/log.md, "The round trips of
// an fsync"). Every message takes the same long time here, so the clock counts them.
#include <absl/strings/str_cat.h>
#include <gtest/gtest.h>
#include <linux/falloc.h>

#include <tuple>
#include <vector>

#include "sim/scenarios/crashes/test_losses.h"

namespace plumeria::sim::fsync_trips_test {
namespace {

enum class Sync { fsync, fdatasync, o_dsync };

constexpr Duration one_way = 1ms;
constexpr std::uint64_t mebibyte = 1u << 20;
constexpr std::uint64_t sizes[] = {1, 1000, 4096, 5000, 65'536, 100'000, 128u << 10};

class FsyncTripsTest : public testing::TestWithParam<std::tuple<StoreKind, Sync>> {
 protected:
  // A mount's first large file takes longer.
  FsyncTripsTest() {
    cluster_.start();
    trips(open("first"), {0}, 100'000);
  }

  Kernel& kernel() { return cluster_.kernel(0); }
  Descriptor open(std::string path) {
    const OpenFlags flags{.writable = true, .create = true, .durable = sync_ == Sync::o_dsync};
    return cluster_.run(0, kernel().open(std::move(path), flags, 0644)).value();
  }
  // Those of the last write and the sync.
  std::int64_t trips(Descriptor file, std::vector<std::uint64_t> offsets, std::uint64_t size) {
    Duration begun{};
    for (const std::uint64_t offset : offsets) {
      begun = cluster_.simulation().now();
      EXPECT_TRUE(cluster_.run(0, kernel().pwrite(file, offset, losing::filled(size, 'a'))));
    }
    if (sync_ != Sync::o_dsync) {
      EXPECT_TRUE(cluster_.run(0, kernel().fsync(file, sync_ == Sync::fdatasync)));
    }
    return (cluster_.simulation().now() - begun + one_way) / (2 * one_way);
  }

  const StoreKind store_ = std::get<StoreKind>(GetParam());
  const Sync sync_ = std::get<Sync>(GetParam());
  const std::int64_t most_ = 1;
  // A served record waits for the server to tell the file's space.
  const std::int64_t most_with_holes_ = store_ == StoreKind::pool ? 1 : 2;
  Cluster cluster_{{.store = store_,
                    .mounts = 1,
                    .lease = 100s,
                    .log_size = 4 * mebibyte,
                    .write_back_interval = 10s,
                    .network = {.delay_min = one_way, .delay_max = one_way},
                    .disk = {.read_time_max = 10us,
                             .write_time_max = 10us,
                             .flush_time_min = 1us,
                             .flush_time_max = 10us},
                    .pool = {.trip_time_max = one_way, .trip_time_min = one_way, .stragglers = 0}}};
};

TEST_P(FsyncTripsTest, NewFilesAndTheirNextWrites) {
  for (const std::uint64_t size : sizes) {
    const Descriptor file = open(absl::StrCat(size));
    EXPECT_LE(trips(file, {0}, size), most_) << "new, " << size;
    EXPECT_LE(trips(file, {0}, size), most_) << "overwritten, " << size;
    EXPECT_LE(trips(file, {size}, size), most_) << "appended, " << size;
  }
}

TEST_P(FsyncTripsTest, AppendsThroughAllKindsOfPlaces) {
  const Descriptor file = open("log");
  for (std::uint64_t size = 0, step = 100; size < 200'000; size += step, step += step / 2) {
    EXPECT_LE(trips(file, {size}, step), most_) << size;
  }
}

TEST_P(FsyncTripsTest, ScatteredPagesOfAFileFromAnEarlierMount) {
  const Descriptor old = open("table");
  trips(old, {0}, 5 * mebibyte);
  ASSERT_TRUE(cluster_.run(0, kernel().close(old)));
  ASSERT_TRUE(cluster_.stop_mount(0));
  cluster_.start();
  trips(open("first"), {0}, 1);
  const Descriptor file = open("table");
  EXPECT_LE(trips(file, {0, 40'960, 4 * mebibyte}, 8192), most_);
  trips(file, {5 * mebibyte}, 8192);  // The first extension clears the tail.
  EXPECT_LE(trips(file, {0, 4 * mebibyte, 5 * mebibyte + 8192}, 8192), most_);
}

TEST_P(FsyncTripsTest, AnOverwriteBesideRecordsThatAreNotDurable) {
  const Descriptor file = open("table");
  trips(file, {0}, 100'000);
  ASSERT_TRUE(cluster_.run(0, kernel().mkdir("d", 0755)));
  EXPECT_LE(trips(file, {8192}, 8192), most_);
}

TEST_P(FsyncTripsTest, HolesAreFilledAndCounted) {
  const Descriptor file = open("sparse");
  for (const std::uint64_t at : {20, 0, 9, 30}) {
    EXPECT_LE(trips(file, {at * mebibyte}, 8192), most_with_holes_) << at;
  }
  EXPECT_EQ(cluster_.run(0, kernel().stat("sparse")).value().blocks, 4 * 8192 / 512u);
}

TEST_P(FsyncTripsTest, PreallocatedFiles) {
  for (const std::uint32_t mode : {0, FALLOC_FL_KEEP_SIZE}) {
    const Descriptor file = open(absl::StrCat(mode));
    ASSERT_TRUE(cluster_.run(0, kernel().fallocate(file, 0, 200'000, mode)));
    for (std::uint64_t at = 0; at < 300'000; at += 30'000) {
      EXPECT_LE(trips(file, {at}, 30'000), most_with_holes_) << mode << " at " << at;
    }
  }
}

TEST_P(FsyncTripsTest, TheMarkerOfTheLogDelaysNothing) {
  const Descriptor file = open("log");
  for (std::uint64_t i = 0; i < 12; ++i) {
    cluster_.simulation().run_for(7ms + i * 400us);
    EXPECT_LE(trips(file, {i * 5000}, 5000), most_) << i;
  }
}

TEST_P(FsyncTripsTest, NorDoesTheQuestionForFreeSpace) {
  const Descriptor file = open("log");
  for (std::uint64_t i = 0; i < 30; ++i) {
    cluster_.simulation().run_for(100ms);
    EXPECT_LE(trips(file, {i * 5000}, 5000), most_) << i;
  }
}

// At each of the five checkpoints, one call meets the round that moves the start of the log. Two of
// them also begin with a round of their own, because the last record is not durable yet.
TEST_P(FsyncTripsTest, TheLogWrapsAndTheFileCrossesIntoNewObjects) {
  constexpr std::int64_t appends = 100, rounds_of_checkpoints = 5 + 2;
  const Descriptor file = open("log");
  std::int64_t all = 0;
  for (std::uint64_t i = 0; i < appends; ++i) all += trips(file, {i * 90'000}, 90'000);
  EXPECT_LE(all, most_ * appends + rounds_of_checkpoints);
}

INSTANTIATE_TEST_SUITE_P(Stores, FsyncTripsTest,
                         testing::Combine(testing::Values(StoreKind::disk, StoreKind::pool),
                                          testing::Values(Sync::fsync, Sync::fdatasync,
                                                          Sync::o_dsync)));

class ServedFsyncTripsTest : public FsyncTripsTest {};

TEST_P(ServedFsyncTripsTest, OnlyARecordThatExposesDataCostsASecondFlush) {
  const auto flushes = [this](Descriptor file, std::uint64_t offset, std::uint64_t size) {
    const std::uint64_t before = cluster_.disk().flushes();
    trips(file, {offset}, size);
    return cluster_.disk().flushes() - before;
  };
  const Descriptor small = open("small"), large = open("large");
  EXPECT_EQ(flushes(small, 0, 8192), 1u);
  trips(large, {0}, 100'000);
  EXPECT_EQ(flushes(large, 100'000, 5000), 2u);
  EXPECT_EQ(flushes(large, 8192, 8192), 1u);
}

INSTANTIATE_TEST_SUITE_P(Syncs, ServedFsyncTripsTest,
                         testing::Combine(testing::Values(StoreKind::disk),
                                          testing::Values(Sync::fsync, Sync::fdatasync,
                                                          Sync::o_dsync)));

}  // namespace
}  // namespace plumeria::sim::fsync_trips_test
