// What the order of finished files costs (docs/design/write-order.md): the round trips of the one
// who closes or unlocks, and the waits of bystanders.
#include <gtest/gtest.h>

#include "runtime/base/testing/test_marks.h"
#include "schema/format/alloc_group.h"
#include "sim/scenarios/crashes/test_crash_script.h"
#include "sim/scenarios/test_count_success.h"
#include "virtual_disk/disk/object/object_id.h"

namespace plumeria::sim::scripts::order_costs_test {
namespace {

constexpr Actor a{0}, b{1};
constexpr Duration round_trip = 2ms;
constexpr std::size_t kibibyte = 1024;

class OrderCostsTest : public testing::TestWithParam<StoreKind> {
 protected:
  // A mount's first files of each kind take longer.
  OrderCostsTest() {
    cluster_.start();
    trips(
        {a.mkdir("d"), a.write("d/small", 'a', 9000), a.write("d/large", 'a', 100'000), a.sync()});
  }

  Kernel& kernel(std::size_t mount) { return cluster_.kernel(mount); }
  double trips(const std::vector<Step>& steps) {
    const Duration begun = cluster_.simulation().now();
    for (const Step& step : steps) {
      EXPECT_TRUE(cluster_.run(step.mount, step.call(&kernel(step.mount))));
    }
    return (cluster_.simulation().now() - begun) / (1.0 * round_trip);
  }
  // The median of the round trips of `steps` for 0, 1, 2 and so on. A few of them take the locks of
  // further inodes, or ask for the free space.
  double median_trips(const std::function<std::vector<Step>(int)>& steps) {
    std::vector<double> all;
    for (int i = 0; i < 21; ++i) {
      all.push_back(trips(steps(i)));
      cluster_.simulation().run_for(3 * round_trip);
    }
    std::ranges::sort(all);
    return all[all.size() / 2];
  }
  // The read, change and write of a counter under flock.
  static Task<Status> count(Kernel* kernel, Descriptor file) {
    CO_TRY_STATUS(co_await kernel->flock(file, lock::Mode::exclusive, /*wait=*/true));
    CO_TRY_STATUS(co_await kernel->pread(file, 0, 8));
    CO_TRY_STATUS(co_await kernel->pwrite(file, 0, losing::filled(8, 'b')));
    co_return co_await end(kernel, file, Ending::unlock);
  }
  Step counting(std::size_t mount) {
    const Descriptor file =
        cluster_.run(mount, kernel(mount).open("d/small", losing::to_write(), 0)).value();
    return {mount, [file](Kernel* own) { return count(own, file); }};
  }

  Cluster cluster_{{.store = GetParam(),
                    .lock_servers = GetParam() == StoreKind::pool ? 1u : 0u,
                    .lease = 100s,
                    .log_size = 64u << 20,
                    .write_back_interval = 10s,
                    .network = {.delay_min = round_trip / 2, .delay_max = round_trip / 2},
                    .disk = {.read_time_max = 10us,
                             .write_time_max = 10us,
                             .flush_time_min = 1us,
                             .flush_time_max = 10us},
                    .pool = {.placement_groups = 1021,
                             .trip_time_max = round_trip / 2,
                             .trip_time_min = round_trip / 2,
                             .stragglers = 0}}};
};

INSTANTIATE_TEST_SUITE_P(Stores, OrderCostsTest, testing::Values(StoreKind::disk, StoreKind::pool));

TEST_P(OrderCostsTest, MakingClosingAndRenamingAFileWaitsForNoRoundTrip) {
  for (const std::size_t size : {100ul, 9000ul, 128 * kibibyte, 1024 * kibibyte}) {
    const auto to_new_names = [size](int i) {
      return std::vector{a.write("d/new", 'a', size),
                         a.rename("d/new", absl::StrCat("d/", size, "-", i))};
    };
    const auto over_a_file = [size](int) {
      return std::vector{a.write("d/new", 'a', size), a.rename("d/new", "d/old")};
    };
    EXPECT_LT(median_trips(to_new_names), 0.5) << size;
    EXPECT_LT(median_trips(over_a_file), 0.5) << size;
  }
}

TEST_P(OrderCostsTest, NorDoesChangingAnOlderFileAndTheNameAfterIt) {
  for (const char* path : {"d/small", "d/large"}) {
    const auto steps = [path](int i) {
      return std::vector{a.write(path, 'b', 100, 50), a.mkdir(absl::StrCat(path, i))};
    };
    EXPECT_LT(median_trips(steps), 0.5) << path;
  }
}

TEST_P(OrderCostsTest, NorDoesALockThatNobodyElseUses) {
  const Step turn = counting(0);
  EXPECT_LT(median_trips([&turn](int) { return std::vector{turn}; }), 0.5);
  const auto stores = [](int) {
    return std::vector{a.store("d/small", 'c', Ending::unlock, "d/large", 100)};
  };
  EXPECT_LT(median_trips(stores), 0.5) << "of a mapped file";
}

// A turn takes the file lock, has the inode's lock revoked and granted, and unlocks.
TEST_P(OrderCostsTest, FlockInTurnsLogsNothing) {
  const Step first = counting(0), second = counting(1);
  trips({first, second, first, second});
  const auto records = [this] {
    return cluster_.mount(0).status().log.records + cluster_.mount(1).status().log.records;
  };
  const std::uint64_t before = records();
  EXPECT_LT(median_trips([&](int) { return std::vector{first, second}; }) / 2, 4.5);
  EXPECT_EQ(records(), before);
}

Task<Status> copy_files(Kernel* kernel, int count) {
  for (int i = 0; i < count; ++i) {
    CO_TRY_STATUS(co_await put(kernel, absl::StrCat("d/", i), Bytes(500 * kibibyte), 0, false));
  }
  co_return Status();
}

using ServedOrderCostsTest = OrderCostsTest;
INSTANTIATE_TEST_SUITE_P(Stores, ServedOrderCostsTest, testing::Values(StoreKind::disk));

TEST_P(ServedOrderCostsTest, BeyondEightMebibytesOnTheirWayTheOneWhoClosesWaits) {
  const auto records = [this] { return cluster_.mount(0).status().log.records; };
  const std::uint64_t before = records();
  int done = 0;
  cluster_.spawn(0, count_success(copy_files(&kernel(0), 40), &done));
  cluster_.network().cut_both("mount0", "server");
  cluster_.simulation().run_for(200ms);
  const auto listed = cluster_.run(0, kernel(0).list("d"));
  EXPECT_GT(records(), before + 10) << "no file is committed ahead of its data";
  EXPECT_LE(listed.value().size(), 2 + 8 * kibibyte / 500 + 1);
  cluster_.network().heal();
  EXPECT_TRUE(cluster_.simulation().run_until([&done] { return done == 1; }, 60s));
}

using PoolOrderCostsTest = OrderCostsTest;
INSTANTIATE_TEST_SUITE_P(Stores, PoolOrderCostsTest, testing::Values(StoreKind::pool));

TEST_P(PoolOrderCostsTest, AClosedFileWhoseObjectIsStuckGoesIntoTheLog) {
  SimPool& pool = cluster_.pool_backend().pool();
  const disk::Segment next{format::make_data_segment(0, 1)};
  const auto group = pool.placement_group_of(disk::object::ObjectId::data(next, 0).name());
  pool.set_stalled(group, true);
  const std::string copied = "fs: ordered data are copied into the log";
  const std::uint64_t copies = times_reached(copied);
  const double waited = trips({a.write("d/stuck", 'x', 500'000),
                               a.write_and_fsync("d/other", 'o', 9000), b.stat("d/other")});
  ASSERT_GT(times_reached(copied), copies);
  EXPECT_LT(waited * round_trip, 600ms);
  EXPECT_LT(trips({a.write("d/next", 'n', 9000), a.write_and_fsync("d/other", 'p', 9000)}), 20);
  // What the mount has sent must not arrive, so that only its log has the data.
  cluster_.crash_mount(0);
  pool.set_cut_off(cluster_.node(0), true);
  pool.set_stalled(group, false);
  const auto found = cluster_.run(1, losing::read_file(&kernel(1), "d/stuck", 1u << 20));
  EXPECT_EQ(runs_of(found.value()), "x500000");
}

Task<Status> find_hole(Kernel* kernel, std::string path) {
  CO_TRY(const Descriptor file, co_await kernel->open(path, OpenFlags{}, 0));
  co_return co_await status_of(kernel->seek(file, 0, /*hole=*/true));
}

class StuckObjectTest : public OrderCostsTest {
 protected:
  StuckObjectTest() {
    trips({a.mkdir("e"), a.write("d/large", 'a', 1, 4'000'000), a.sync(), b.stat("d/large"),
           a.write_and_fsync("d/large", 'a', 4096), a.sync()});
    SimPool& pool = cluster_.pool_backend().pool();
    const disk::Segment segment{format::make_data_segment(0, 0)};
    pool.set_stalled(pool.placement_group_of(disk::object::ObjectId::data(segment, 0).name()),
                     true);
  }
  // Begins the step, and leaves it running.
  void begin(const Step& step) {
    cluster_.spawn(step.mount, count_success(step.call(&kernel(step.mount)), &done_));
    cluster_.simulation().run_for(50ms);
  }
  void expect_other_changes_to_go_on(int done) {
    begin(a.mkdir("e/other"));
    cluster_.simulation().run_for(2s);
    EXPECT_EQ(done_, done + 1);
  }
  int done_ = 0;
};
INSTANTIATE_TEST_SUITE_P(Stores, StuckObjectTest, testing::Values(StoreKind::pool));

TEST_P(StuckObjectTest, HoldsUpNoOtherChangeWhenItsClosedFileIsRevoked) {
  trips({a.write("d/large", 'b', 60 * kibibyte)});
  begin(b.read("d/large"));
  expect_other_changes_to_go_on(0);
}

TEST_P(StuckObjectTest, NorWhenItsFileIsClosedDuringARead) {
  const Descriptor file = cluster_.run(0, kernel(0).open("d/large", losing::to_write(), 0)).value();
  ASSERT_TRUE(cluster_.run(0, kernel(0).pwrite(file, 0, losing::filled(4096, 'b'))));
  begin({0, [](Kernel* own) { return find_hole(own, "d/large"); }});
  begin({0, [file](Kernel* own) { return own->close(file); }});
  expect_other_changes_to_go_on(0);
}

TEST_P(StuckObjectTest, NorWhenItsClosedFileIsSearchedForHoles) {
  trips({a.write("d/large", 'b', 4096)});
  begin({0, [](Kernel* own) { return find_hole(own, "d/large"); }});
  expect_other_changes_to_go_on(0);
}

}  // namespace
}  // namespace plumeria::sim::scripts::order_costs_test
