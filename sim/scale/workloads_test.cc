// The workloads at a small size. Their figures must keep the bounds that the model sets.
#include "sim/scale/workloads.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <string>

#include "runtime/base/testing/test_marks.h"

namespace plumeria::sim::scale {
namespace {

Experiment small_run(std::size_t mounts, std::uint32_t osds) {
  Experiment run;
  run.mounts = mounts;
  run.hardware.osds = osds;
  run.files = 8;
  run.file_size = mebibyte;
  run.duration = 50ms;
  return run;
}

double figure(const Figures& figures, const std::string& metric) {
  if (!figures) {
    ADD_FAILURE() << figures.error().message();
    return -1;
  }
  const auto found = std::ranges::find(*figures, metric, &Figure::metric);
  if (found != figures->end()) return found->value;
  ADD_FAILURE() << "no figure " << metric;
  return -1;
}

// The parameter is the number of OSDs.
class ScaleTest : public testing::TestWithParam<std::uint32_t> {};
INSTANTIATE_TEST_SUITE_P(ServedAndOnAPool, ScaleTest, testing::Values(0u, 3u));

TEST_P(ScaleTest, MountsInTheirOwnDirectoriesDoNotSlowEachOtherDown) {
  const double one = figure(run_andrew(small_run(1, GetParam())), "total");
  EXPECT_GT(one, 1.0);  // Two files are compiled.
  EXPECT_LT(figure(run_andrew(small_run(6, GetParam())), "total"), one / 0.95);
}

TEST_P(ScaleTest, SlowDisksBoundWhatIsReadAndWritten) {
  Experiment run = small_run(4, GetParam());
  run.hardware.disk_rate = 20e6;
  const Figures writing = run_write(run), reading = run_read(run);
  EXPECT_DOUBLE_EQ(figure(writing, "limit"), 20);  // Each of three OSDs gets a copy of everything.
  EXPECT_DOUBLE_EQ(figure(reading, "limit"), 20.0 * std::max(GetParam(), 1u));
  for (const Figures& figures : {writing, reading}) {
    EXPECT_LT(figure(figures, "throughput"), figure(figures, "limit"));
    EXPECT_GT(figure(figures, "throughput"), 10);
  }
}

TEST_P(ScaleTest, ReadersAndTheirWriterAllMakeProgress) {
  Experiment run = small_run(2, GetParam());
  for (const bool reads_ahead : {true, false}) {
    run.reads_ahead = reads_ahead;
    const Figures figures = run_readers(run);
    EXPECT_GT(figure(figures, "readers"), 0);
    EXPECT_GT(figure(figures, "writer"), 0);
  }
}

TEST_P(ScaleTest, WritersOfTheSameBytesAreNoFasterThanOne) {
  Experiment one = small_run(1, GetParam()), three = small_run(3, GetParam());
  one.shared_size = three.shared_size = 8 * kibibyte;
  const double shared = figure(run_writers(three), "throughput");
  EXPECT_GT(shared, 0);
  EXPECT_LT(shared, 1.1 * figure(run_writers(one), "throughput"));
}

// The bytes are too many for a delta, so a hand-over takes several requests to the disk.
TEST_P(ScaleTest, ManyWritersOfTheSameBytesShareTheirWriteBacks) {
  Experiment run = small_run(48, GetParam());
  run.shared_size = 64 * kibibyte;
  run.duration = 1s;
  const std::uint64_t lingered_before = times_reached("clerk: a range lingers");
  const Figures figures = run_writers(run);
  EXPECT_GT(times_reached("clerk: a range lingers"), lingered_before);
  // Both are for each second.
  const double requests = figure(figures, "disk_requests") * static_cast<double>(run.mounts);
  const double writes = figure(figures, "throughput") * 1e6 / static_cast<double>(run.shared_size);
  EXPECT_LT(requests, writes / 4);
}

TEST_P(ScaleTest, WritersOfDisjointPartsMakeProgress) {
  EXPECT_GT(figure(run_writers(small_run(3, GetParam())), "throughput"), 0);
}

TEST(Scale, WritersOfOneFileDoNotTakeTurns) {
  Experiment run = small_run(12, 48);
  run.file_size = 64 * mebibyte;
  run.sets_size = true;
  const Figures own = run_write(run);
  EXPECT_LT(figure(own, "throughput"), figure(own, "busiest_osd"));
  EXPECT_GT(figure(run_checkpoint(run), "throughput"), figure(own, "throughput") / 2);
}

TEST_P(ScaleTest, AnIdleMountRenewsItsLeaseAndDoesLittleElse) {
  const double messages = figure(run_idle(small_run(1, GetParam())), "messages");
  EXPECT_NEAR(messages, 0.4, 0.05);
}

TEST_P(ScaleTest, DeadMountsAreRecoveredSoonAfterTheirLeasesExpire) {
  Experiment run = small_run(3, GetParam());
  run.dead = 2;
  const Figures figures = run_recovery(run);
  EXPECT_GT(figure(figures, "recovered"), 7);
  EXPECT_LT(figure(figures, "recovered"), 12);
  EXPECT_GT(figure(figures, "after_expiry"), 0);
}

TEST_P(ScaleTest, ACoordinatorThatIsRestartedGrantsWithinSeconds) {
  const double granted = figure(run_failover(small_run(3, GetParam())), "granted");
  EXPECT_GT(granted, 0);
  EXPECT_LT(granted, 6);
}

TEST_P(ScaleTest, EachPhaseOfALifecycleHasItsOwnCounts) {
  Experiment run = small_run(3, GetParam());
  run.has_lockd = false;
  const Figures figures = run_lifecycle(run);
  EXPECT_GT(figure(figures, "mkdir.lock_requests"), 0);
  EXPECT_GT(figure(figures, "work.log_records"), 8);
  EXPECT_LT(figure(figures, "failover.log_records"), 8);
  EXPECT_GT(figure(figures, "failover.lock_messages"), 0);
  EXPECT_GT(figure(figures, "leave.disk_requests"), 0);
  if (GetParam() == 0) return;
  EXPECT_GT(figure(figures, "start.candidates"), 0);
  EXPECT_EQ(figure(figures, "work.candidates"), 0);
  EXPECT_GT(figure(figures, "failover.candidates"), 0);
}

TEST(Scale, MoreOsdsTakeMoreWrites) {
  Experiment few = small_run(16, 3), many = small_run(16, 48);
  few.hardware.disk_rate = many.hardware.disk_rate = 20e6;
  EXPECT_GT(figure(run_write(many), "throughput"), 2 * figure(run_write(few), "throughput"));
}

// Four mounts try the slots of all others. If all did, the figure would be 5.
TEST(Scale, IdleMountsDoNotAllLookAtEachOthersOrphanLists) {
  const double items = figure(run_idle(small_run(24, 0)), "lock_items");
  EXPECT_GT(items, 1);
  EXPECT_LT(items, 2);
}

TEST(Scale, EqualExperimentsGiveEqualFigures) {
  const Experiment run = small_run(3, 3);
  EXPECT_EQ(figure(run_andrew(run), "total"), figure(run_andrew(run), "total"));
}

}  // namespace
}  // namespace plumeria::sim::scale
