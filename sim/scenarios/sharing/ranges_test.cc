// Mounts that work on different parts of one file lock byte ranges of it (docs/design/file-data.md,
// "Byte ranges of files"). sim/workloads/part_workload.cc does the same at random, under all
// faults.
#include <absl/strings/str_cat.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <optional>
#include <vector>

#include "runtime/base/checksum.h"
#include "runtime/base/testing/fault.h"
#include "sim/cluster/cluster.h"
#include "sim/cluster/snapshot_look.h"
#include "sim/scenarios/crashes/test_losses.h"

namespace plumeria::sim::ranges_test {
namespace {

using losing::filled;

constexpr std::uint32_t page = 4096, step = 64u << 10, half = 4 * step, whole = 2 * half;
constexpr std::size_t lower = 0, upper = 1;

// A cluster in which two mounts have a file open and hold its halves, with nothing dirty.
class Halves {
 public:
  explicit Halves(ClusterOptions options) : cluster(options) {
    cluster.start();
    CHECK(cluster.run(lower, losing::write_file(&kernel(lower), "f", 0, expected)));
    for (const std::size_t mount : {lower, upper}) {
      files.push_back(cluster.run(mount, kernel(mount).open("f", losing::to_write(), 0)).value());
    }
    for (const char value : {'b', 'c', 'd'}) write_halves(value);
    wait(7s);
    EXPECT_GT(status(lower).range_grants, 0u);
    EXPECT_GT(status(upper).range_grants, 0u);
  }

  Kernel& kernel(std::size_t mount) { return cluster.kernel(mount); }
  void wait(Duration time) { cluster.simulation().run_for(time); }
  clerk::ClerkStatus status(std::size_t mount) { return cluster.mount(mount).status().clerk; }
  std::uint64_t grants() { return status(lower).range_grants + status(upper).range_grants; }
  std::uint64_t revokes() { return status(lower).revokes + status(upper).revokes; }

  void expect(std::uint64_t offset, std::uint64_t length, char value) {
    expected.resize(std::max<std::size_t>(expected.size(), offset + length));
    std::fill_n(expected.data() + offset, length, static_cast<std::byte>(value));
  }
  void write(std::size_t mount, std::uint64_t offset, std::uint32_t length, char value) {
    CHECK(cluster.run(mount, kernel(mount).pwrite(files[mount], offset, filled(length, value))));
    expect(offset, length, value);
  }
  void write_halves(char value) {
    for (std::uint32_t at = 0; at < half; at += step) {
      write(lower, at, step, value);
      write(upper, half + at, step, value);
    }
  }
  Bytes read(std::size_t mount, std::uint64_t offset, std::uint32_t length) {
    return cluster.run(mount, kernel(mount).pread(files[mount], offset, length)).value();
  }
  Attributes stat(std::size_t mount) {
    return cluster.run(mount, kernel(mount).fstat(files[mount])).value();
  }
  bool is_right_on(std::size_t mount) {
    return read(mount, 0, static_cast<std::uint32_t>(expected.size()) + page) == expected;
  }

  Cluster cluster;
  std::vector<Descriptor> files;
  Bytes expected = filled(whole, 'a');
};

class RangesTest : public testing::TestWithParam<StoreKind> {
 protected:
  ~RangesTest() override { plant(Fault::none); }

  static ClusterOptions options() {
    ClusterOptions chosen = losing::two_mounts();
    chosen.store = GetParam();
    return chosen;
  }
  // Runs `holds` without the fault, when it must be true, and with it, when it must be false.
  static void expect_only_without(Fault fault, bool (*holds)(Halves&)) {
    for (const Fault which : {Fault::none, fault}) {
      plant(Fault::none);
      Halves halves(options());
      plant(which);
      EXPECT_EQ(holds(halves), which == Fault::none);
    }
  }
};

INSTANTIATE_TEST_SUITE_P(Stores, RangesTest, testing::Values(StoreKind::disk, StoreKind::pool),
                         [](const auto& param_info) {
                           return std::string(param_info.param == StoreKind::pool ? "pool"
                                                                                  : "disk");
                         });

TEST_P(RangesTest, WritersOfHalvesKeepThemAndOnlyPassTheAttributeLockEveryFiveSeconds) {
  Halves halves(options());
  const std::uint64_t grants = halves.grants(), revokes = halves.revokes();
  const auto write_for = [&halves](Duration time) {
    const Duration end = halves.cluster.simulation().now() + time;
    for (char value = 1; halves.cluster.simulation().now() < end; ++value) {
      halves.write_halves(value);
      EXPECT_EQ(halves.read(upper, half, page), filled(page, value));
      halves.wait(400ms);
    }
  };
  write_for(4s);
  EXPECT_EQ(halves.revokes(), revokes);
  write_for(8s);
  EXPECT_EQ(halves.grants(), grants);
  EXPECT_LE(halves.revokes(), revokes + 4);
  EXPECT_TRUE(halves.is_right_on(lower));
}

TEST_P(RangesTest, OnlyTheBytesThatAreAskedForAreWrittenBackAndGivenUp) {
  Halves halves(options());
  for (const std::uint32_t at : {0u, 20 * page, 40 * page}) halves.write(lower, at, page, 'x');
  EXPECT_EQ(halves.read(upper, 20 * page, page), filled(page, 'x'));
  EXPECT_EQ(halves.cluster.mount(lower).status().dirty_data, 2 * page);
  const std::uint64_t grants = halves.grants();
  for (const std::uint32_t at : {19 * page, 21 * page}) halves.write(lower, at, page, 'y');
  EXPECT_EQ(halves.grants(), grants);
}

TEST_P(RangesTest, AFileGrowsWithoutDisturbingTheWriterBelow) {
  Halves halves(options());
  const std::uint64_t grants = halves.grants();
  for (std::uint32_t at = whole; at < 2 * whole; at += step) {
    halves.write(upper, at, step, 'g');
    halves.write(lower, 0, step, 'h');
    halves.wait(300ms);
  }
  EXPECT_EQ(halves.grants(), grants);
  const Attributes seen = halves.stat(lower);
  EXPECT_EQ(seen.size, 2 * whole);
  EXPECT_GE(seen.blocks * 512, 2 * whole);
  EXPECT_TRUE(halves.is_right_on(lower));
}

TEST_P(RangesTest, WhoeverTakesTheEndLearnsTheSize) {
  expect_only_without(Fault::range_size_not_reloaded, [](Halves& halves) {
    halves.write(upper, whole + step, 100, 'g');
    halves.write(lower, whole + 2 * step, 100, 'h');
    return halves.is_right_on(upper);
  });
}

TEST_P(RangesTest, BytesThatWereGivenUpAreReadAnew) {
  expect_only_without(Fault::range_clean_data_survive, [](Halves& halves) {
    halves.write(upper, page, 10, 'x');
    return halves.is_right_on(lower);
  });
}

TEST_P(RangesTest, AStatShowsTheTimeOfTheLastWriterWhoeverCommitsLast) {
  expect_only_without(Fault::range_times_not_logged, [](Halves& halves) {
    halves.write(lower, 0, page, 'x');
    Kernel& kernel = halves.kernel(lower);
    CHECK(halves.cluster.run(lower, kernel.mkdir("now", 0755)));
    const Attributes before = halves.cluster.run(lower, kernel.stat("now")).value();
    halves.wait(2s);
    halves.write(upper, half, page, 'y');
    (void)halves.read(lower, half, page);  // The later time is committed first.
    const Attributes after = halves.stat(upper);
    const std::int64_t least = Duration(1900ms).count();
    return raw(after.mtime) > raw(before.mtime) + least &&
           raw(after.ctime) > raw(before.ctime) + least;
  });
}

TEST_P(RangesTest, AWriteReplacesAnMtimeThatWasSetIntoTheFuture) {
  Halves halves(options());
  halves.write(lower, 0, page, 'w');
  const WallTime future{raw(halves.stat(lower).mtime) + Duration(3s).count()};
  ASSERT_TRUE(halves.cluster.run(lower, halves.kernel(lower).utimens("f", {}, future)));
  halves.write(upper, half, page, 'x');
  halves.wait(7s);
  EXPECT_LT(halves.stat(lower).mtime, future);
}

TEST_P(RangesTest, AnAppendAndATruncationMeetWhatWasWrittenUnderRanges) {
  Halves halves(options());
  OpenFlags appending = losing::to_write();
  appending.append = true;
  Kernel& kernel = halves.kernel(lower);
  const Descriptor file = halves.cluster.run(lower, kernel.open("f", appending, 0)).value();
  const std::uint64_t grants = halves.grants();
  halves.write(upper, whole, 100, 'g');
  ASSERT_TRUE(halves.cluster.run(lower, kernel.pwrite(file, 0, filled(10, 'p'))));
  halves.expect(whole + 100, 10, 'p');
  halves.write(upper, whole + step, step, 'h');
  EXPECT_GE(halves.grants(), grants + 2);
  EXPECT_TRUE(halves.is_right_on(upper));

  ASSERT_TRUE(halves.cluster.run(lower, kernel.ftruncate(file, half + 1)));
  halves.expected.resize(half + 1);
  halves.write(upper, whole + 2 * step, 1, 'i');
  EXPECT_TRUE(halves.is_right_on(lower));
}

TEST_P(RangesTest, AMappingSeesWritesUnderRangesAndTheySeeItsStores) {
  Halves halves(options());
  Kernel& kernel = halves.kernel(lower);
  halves.write(upper, half, 10, 'x');
  EXPECT_EQ(halves.cluster.run(lower, kernel.load(halves.files[lower], half, 10)), filled(10, 'x'));
  ASSERT_TRUE(halves.cluster.run(lower, kernel.store(halves.files[lower], half, filled(5, 's'))));
  halves.expect(half, 5, 's');
  const std::uint64_t grants = halves.grants();
  halves.write(upper, half + 20, 10, 'y');
  EXPECT_GT(halves.grants(), grants);
  EXPECT_TRUE(halves.is_right_on(upper));
  EXPECT_EQ(halves.cluster.run(lower, kernel.load(halves.files[lower], half + 20, 10)),
            filled(10, 'y'));
}

TEST_P(RangesTest, AWriteStillClearsTheSetUserIdBit) {
  Halves halves(options());
  ASSERT_TRUE(halves.cluster.run(lower, halves.kernel(lower).chmod("f", 04755)));
  halves.write(upper, half, 1, 'x');
  EXPECT_EQ(halves.stat(lower).mode & 07777, 0755u);
}

TEST_P(RangesTest, WritersOfTheSameBytesGoBackToTheWholeLock) {
  Halves halves(options());
  const std::uint64_t grants = halves.grants();
  for (int i = 0; i < 200; ++i) halves.write(i % 2, 0, page, static_cast<char>(i));
  EXPECT_LT(halves.grants(), grants + 100);
  EXPECT_TRUE(halves.is_right_on(lower));
}

TEST_P(RangesTest, AnFsyncOnAnyMountAndTheWriteBackMakeDataAndSizeDurable) {
  for (const bool syncs : {true, false}) {
    Halves halves(options());
    halves.write(upper, half, page, 'x');
    halves.write(upper, whole, page, 'g');
    if (syncs) {
      ASSERT_TRUE(halves.cluster.run(lower, halves.kernel(lower).fsync(halves.files[lower])));
    } else {
      halves.wait(1200ms);
    }
    halves.cluster.crash_mount(upper);
    EXPECT_TRUE(halves.is_right_on(lower)) << syncs;
  }
}

// Rule 7 of docs/reference/crashes.md. The other mount knows nothing of the directory d.
TEST_P(RangesTest, AWriteThatWasReadOutlivesItsMountWithAllNamesBeforeIt) {
  expect_only_without(Fault::block_before_log, [](Halves& halves) {
    // Either of two rules ensures it.
    if (planted(Fault::block_before_log)) plant_named("block_before_log,overwrite_before_log");
    Cluster& cluster = halves.cluster;
    const auto make = [&](const char* path) {
      CHECK(cluster.run(lower, halves.kernel(lower).mkdir(path, 0755)));
    };
    const auto is_synced = [&] {
      const wal::LogStatus of_log = cluster.mount(lower).status().log;
      return of_log.durable == of_log.end;
    };
    make("d");
    halves.wait(1s);
    make("d/early");  // After its sync in the background, the next one is far away.
    CHECK(cluster.simulation().run_until(is_synced, losing::limit));
    make("d/late");
    const std::uint64_t grants = halves.grants();
    halves.write(lower, 20 * page, page, 'x');
    EXPECT_EQ(halves.read(upper, 20 * page, page), filled(page, 'x'));
    EXPECT_GT(halves.grants(), grants);
    cluster.crash_mount(lower);
    return cluster.run(upper, halves.kernel(upper).stat("d/late")).has_value() &&
           halves.is_right_on(upper);
  });
}

TEST_P(RangesTest, WhatADeadWriterHasLeftBeyondTheEndNeverShows) {
  Halves halves(options());
  const Bytes before = halves.expected;
  halves.write(upper, whole, 1u << 20, 'g');  // So much is sent at once, ahead of the size.
  const auto is_sent = [&] { return halves.cluster.mount(upper).status().dirty_data == 0; };
  ASSERT_TRUE(halves.cluster.simulation().run_until(is_sent, 200ms));
  halves.cluster.crash_mount(upper);
  halves.expected = before;
  halves.write(lower, whole + step, 1, 'h');
  EXPECT_TRUE(halves.is_right_on(lower));
}

Task<void> keep_read(Task<Result<Bytes>> read, std::optional<Result<Bytes>>* result) {
  result->emplace(co_await read);
}

// The upper writer dies after 1, 2, ... changes of the store while it gives up the end.
bool size_is_never_seen_without_its_data(const ClusterOptions& options, Fault fault) {
  for (int moment = 1;; ++moment) {
    std::optional<Result<Bytes>> seen;
    int changes = 0;
    plant(Fault::none);
    Halves halves(options);
    plant(fault);
    halves.write(upper, whole, page, 'g');
    Cluster& cluster = halves.cluster;
    cluster.backend().on_change([&changes](Place) { ++changes; });
    Task<Result<Bytes>> reading = halves.kernel(lower).pread(halves.files[lower], whole, page);
    cluster.spawn(lower, keep_read(std::move(reading), &seen));
    cluster.simulation().run_until([&] { return seen || changes >= moment; }, losing::limit);
    if (seen) return *seen == filled(page, 'g');
    cluster.crash_mount(upper);
    if (options.store == StoreKind::disk) cluster.power_cut();
    cluster.wait_until_all_up(losing::limit);
    CHECK(cluster.simulation().run_until([&] { return seen.has_value(); }, losing::limit));
    if (!seen->value().empty() && seen->value() != filled(page, 'g')) return false;
  }
}

TEST_P(RangesTest, ANewSizeIsNeverSeenWithoutItsDataWheneverTheWriterDies) {
  EXPECT_TRUE(size_is_never_seen_without_its_data(options(), Fault::none));
  EXPECT_FALSE(size_is_never_seen_without_its_data(options(), Fault::range_size_before_data));
}

TEST_P(RangesTest, ASnapshotHasWhatWasWrittenUnderRanges) {
  Halves halves(options());
  halves.write(lower, 0, page, 'x');
  halves.write(upper, whole, page, 'g');
  Cluster& cluster = halves.cluster;
  const auto made = cluster.run(lower, cluster.mount(lower).create_snapshot("s"));
  ASSERT_TRUE(made);
  const SnapshotLook look = look_at_snapshot(cluster.backend(), made->id);
  EXPECT_THAT(look.problems, testing::IsEmpty());
  EXPECT_THAT(look.tree, testing::HasSubstr(absl::StrCat("content ", checksum(halves.expected))));
}

TEST(ServedRangesTest, AReadOnlyMountSeesItAllAndAWriterEndsCleanly) {
  ClusterOptions three = losing::two_mounts();
  three.mounts = 3;
  three.read_only_mounts = 1;
  Halves halves(three);
  Cluster& cluster = halves.cluster;
  for (const char value : {'x', 'y', 'z'}) {
    halves.write_halves(value);
    EXPECT_TRUE(cluster.run(2, losing::read_file(&halves.kernel(2), "f", whole)) ==
                halves.expected);
  }
  EXPECT_EQ(halves.status(2).range_grants, 0u);
  halves.write(upper, whole, page, 'g');
  EXPECT_TRUE(cluster.stop_mount(upper));
  EXPECT_TRUE(halves.is_right_on(lower));
}

TEST(ServedRangesTest, RangesAndTheirDirtyDataOutlastARestartOfTheServer) {
  Halves halves(losing::two_mounts());
  halves.write_halves('x');
  const std::uint64_t grants = halves.grants();
  halves.cluster.power_cut();
  halves.cluster.wait_until_all_up(losing::limit);
  halves.write(upper, whole, page, 'g');
  halves.write(lower, 0, page, 'y');
  EXPECT_EQ(halves.grants(), grants);
  EXPECT_TRUE(halves.is_right_on(upper));
  EXPECT_TRUE(halves.is_right_on(lower));
}

// A write that no flush has covered is sent again to a restarted server.
TEST(ServedRangesTest, AFullDiskFailsTheWritersFsyncAndHoldsNobodyUp) {
  Halves halves(losing::two_mounts());
  Cluster& cluster = halves.cluster;
  const Descriptor file = halves.files[upper];
  halves.write(upper, whole, step, 'g');
  halves.wait(3s);
  ASSERT_TRUE(cluster.run(upper, halves.kernel(upper).pwrite(file, 2 * whole, filled(step, 'h'))));
  cluster.disk().set_capacity(0);
  EXPECT_EQ(halves.stat(lower).size, whole + step);
  cluster.disk().set_capacity(1ull << 40);
  EXPECT_FALSE(cluster.run(upper, halves.kernel(upper).fsync(file, /*data_only=*/false)));
  EXPECT_TRUE(halves.is_right_on(lower));
}

TEST(ServedRangesTest, NothingIsSentAgainAfterItsRangeWasReleased) {
  for (const Fault fault : {Fault::none, Fault::range_released_before_flush}) {
    Halves halves(losing::two_mounts());
    plant(fault);
    halves.write(lower, 20 * page, page, 'x');
    halves.write(upper, 20 * page, page, 'y');
    plant(Fault::none);
    EXPECT_TRUE(halves.cluster.run(upper, halves.kernel(upper).fsync(halves.files[upper])));
    halves.cluster.power_cut();
    halves.cluster.wait_until_all_up(losing::limit);
    halves.wait(2s);
    EXPECT_EQ(halves.is_right_on(lower), fault == Fault::none);
  }
}

}  // namespace
}  // namespace plumeria::sim::ranges_test
