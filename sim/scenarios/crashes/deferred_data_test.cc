// An fsync may leave its data in the log alone (docs/design/log.md, "Data in the log"). Wherever a
// crash comes, they must survive, and must not come back over anything newer.
#include <gtest/gtest.h>

#include "schema/format/alloc_group.h"
#include "sim/scenarios/crashes/test_crash_script.h"
#include "virtual_disk/disk/object/object_id.h"

namespace plumeria::sim::deferred_data_test {
namespace {

using namespace scripts;

constexpr Actor first(0), second(1);

// A step, and the tree that is durable once it has returned.
struct Stage {
  Step step;
  std::string tree;
};

// Describes a crash that leaves neither the tree of the last step nor that of the next one. The
// first stage is the end of the setup.
std::string find_wrong(Crash crash, const std::vector<Stage>& stages, Fault fault = Fault::none) {
  Script script{.setup = {first.touch("f"), stages.front().step}};
  for (std::size_t i = 1; i < stages.size(); ++i) script.steps.push_back(stages[i].step);
  return find_aftermath(script, crash, /*seeds=*/1, fault, [&](const Aftermath& found) {
    const std::size_t next = std::min(found.steps_done + 1, stages.size() - 1);
    return found.tree != stages[found.steps_done].tree && found.tree != stages[next].tree;
  });
}

void expect_right(const std::vector<Stage>& stages, Fault fault = Fault::none) {
  for (const Crash crash : {served_power_cut, pool_power_cut, pool_mount_dies}) {
    EXPECT_EQ(find_wrong(crash, stages), "");
  }
  if (fault == Fault::none) return;
  EXPECT_NE(find_wrong(pool_power_cut, stages, fault), "");
}

TEST(DeferredDataTest, AFileGrowsFromItsInodeThroughSmallBlocksIntoASegment) {
  expect_right({{first.write("f", 'a', 100), "f=a100"},
                {first.write_and_fsync("f", 'b', 5000, 100), "f=a100,b5000"},
                {first.write_and_fsync("f", 'c', 5000, 5000), "f=a100,b4900,c5000"},
                {first.write_and_fsync("f", 'd', 90'000, 10'000), "f=a100,b4900,c5000,d90000"},
                {first.write_and_fsync("f", 'e', 9, 100'001), "f=a100,b4900,c5000,d90000,_1,e9"}});
}

TEST(DeferredDataTest, TheyDoNotComeBackOverAWriteInPlace) {
  expect_right({{first.touch("f"), "f="},
                {first.write_and_fsync("f", 'a', 70'000), "f=a70000"},
                {first.write("f", 'b', 100, 0, Ending::none), "f=a70000"},
                {first.sync(), "f=b100,a69900"}},
               Fault::logged_data_overwritten);
}

// The planted fault shows only if the first sync has logged the data.
TEST(DeferredDataTest, ASmallSyncDefersTheDataOfANewFileToo) {
  expect_right({{first.touch("f"), "f="},
                {first.write("f", 'a', 70'000, 0, Ending::none), "f="},
                {first.sync(), "f=a70000"},
                {first.write("f", 'b', 100, 0, Ending::none), "f=a70000"},
                {first.sync(), "f=b100,a69900"}},
               Fault::logged_data_overwritten);
}

TEST(DeferredDataTest, TheyDoNotComeBackOverTheWriteOfAnotherMount) {
  expect_right({{first.touch("f"), "f="},
                {first.write_and_fsync("f", 'a', 70'000), "f=a70000"},
                {second.write_and_fsync("f", 'b', 100), "f=b100,a69900"}},
               Fault::logged_data_overwritten);
}

TEST(DeferredDataTest, TheyDoNotComeBackAfterATruncation) {
  expect_right({{first.touch("f"), "f="},
                {first.write_and_fsync("f", 'a', 90'000), "f=a90000"},
                {first.truncate("f", 70'000), "f=a90000"},
                {first.fsync_directory(""), "f=a70000"},
                {first.write_and_fsync("f", 'b', 10, 80'000), "f=a70000,_10000,b10"}},
               Fault::logged_data_overwritten);
}

TEST(DeferredDataTest, TheyDoNotShowInTheNextUseOfTheirBlocks) {
  expect_right({{first.touch("f"), "f="},
                {first.write_and_fsync("f", 'a', 8192), "f=a8192"},
                {first.truncate("f", 0), "f=a8192"},
                {first.fsync_directory(""), "f="},
                {first.write_and_fsync("f", 'b', 200, 4000), "f=_4000,b200"}});
}

// Each story returns what the second mount finds in the end.
class DeferredDataStory {
 public:
  explicit DeferredDataStory(Fault fault) {
    cluster_.start();
    plant(fault);
  }
  ~DeferredDataStory() { plant(Fault::none); }

  std::string hand_over() {
    run(first.write_and_fsync("f", 'a', 70'000));
    return seen();
  }
  std::string trim_and_crash() {
    run(first.write_and_fsync("f", 'a', 70'000));
    while (cluster_.mount(0).status().log.trimmed == wal::LogPosition::none) {
      run(first.write_and_fsync("other", 'o', 70'000));
    }
    run(first.write_and_fsync("other", 'o', 1));
    cluster_.crash_mount(0);
    return seen();
  }
  std::string append_without_the_log() {
    run(first.write_and_fsync("f", 'a', 200'000));
    run(second.stat(""));
    crash_without_the_log(first.write_and_fsync("f", 'b', 100, 200'000), second.stat("f"));
    return seen();
  }
  std::string reuse_a_segment() {
    run(first.write_and_fsync("f", 'a', 1));
    crash_without_the_log(first.write_and_fsync("lost", 'x', 200'000), second.sync());
    cluster_.start();
    cluster_.simulation().run_for(61min);  // Until then its allocation group is kept for a redo.
    run(first.write_and_fsync("f", 'b', 1, 70'000));
    return seen();
  }

  // The object of "f" is stuck while "other" moves between the mounts, and the log wraps.
  std::string crash_with_a_stuck_object() {
    run(first.write_and_fsync("f", 'a', 200'000));
    run(first.write_and_fsync("other", 'o', 9000));
    SimPool& pool = cluster_.pool_backend().pool();
    const disk::Segment segment{format::make_data_segment(0, 0)};
    pool.set_stalled(pool.placement_group_of(disk::object::ObjectId::data(segment, 0).name()),
                     true);
    run(first.write_and_fsync("f", 'b', 100));
    const wal::LogPosition stuck = cluster_.mount(0).status().log.end;
    for (int round = 0; cluster_.mount(0).status().log.trimmed <= stuck; ++round) {
      run((round % 10 == 9 ? second : first).write_and_fsync("other", 'p', 60'000));
    }
    // What the mount has sent must not arrive, so that only its log has the data.
    cluster_.crash_mount(0);
    pool.set_cut_off(cluster_.node(0), true);
    pool.set_stalled(pool.placement_group_of(disk::object::ObjectId::data(segment, 0).name()),
                     false);
    cluster_.simulation().run_for(100ms);
    pool.peek(disk::object::ObjectId::data(segment, 0).name())
        ->write(0, Bytes(100, std::byte{'a'}));
    return seen();
  }

 private:
  static Task<void> ignore(Task<Status> call) { (void)co_await call; }
  void run(const Step& step) {
    ASSERT_TRUE(cluster_.run(step.mount, step.call(&cluster_.kernel(step.mount))));
  }
  // The first mount's last writes to its log never arrive.
  void crash_without_the_log(const Step& one, const Step& other) {
    SimPool& pool = cluster_.pool_backend().pool();
    for (const std::uint32_t slot : {0u, 1u}) {
      const auto log =
          absl::StrCat(absl::Hex(format::log_segment(slot), absl::kZeroPad16), ".0000000000000000");
      pool.cut_from(cluster_.node(0), pool.placement_group_of(log));
    }
    for (const Step* step : {&one, &other}) {
      cluster_.spawn(step->mount, ignore(step->call(&cluster_.kernel(step->mount))));
      cluster_.simulation().run_for(100ms);
    }
    cluster_.crash_mount(0);
    cluster_.simulation().run_for(10s);
    pool.heal();
  }
  std::string seen() {
    const auto bytes = cluster_.run(1, losing::read_file(&cluster_.kernel(1), "f", 1u << 20));
    return bytes ? runs_of(*bytes) : "error";
  }

  // With so many placement groups, each object has its own.
  Cluster cluster_{{.store = StoreKind::pool,
                    .lock_servers = 1,
                    .silence_limit = {},  // The next mount gets the slot of a dead one.
                    .write_back_interval = 100s,
                    .pool = {.placement_groups = 1021}}};
};

TEST(DeferredDataTest, AnotherMountFindsThemInPlace) {
  EXPECT_EQ(DeferredDataStory(Fault::none).hand_over(), "a70000");
  EXPECT_EQ(DeferredDataStory(Fault::deferred_data_withheld).hand_over(), "error");
}

TEST(DeferredDataTest, AStuckObjectHoldsUpNoOtherFileAndKeepsItsDataInTheLog) {
  EXPECT_EQ(DeferredDataStory(Fault::none).crash_with_a_stuck_object(), "b100,a199900");
}

TEST(DeferredDataTest, TheyAreInPlaceBeforeTheLogIsTrimmed) {
  EXPECT_EQ(DeferredDataStory(Fault::none).trim_and_crash(), "a70000");
  EXPECT_EQ(DeferredDataStory(Fault::deferred_data_trimmed).trim_and_crash(), "error");
}

TEST(DeferredDataTest, TheirInodeDoesNotGoInPlaceAheadOfThem) {
  EXPECT_EQ(DeferredDataStory(Fault::none).append_without_the_log(), "a200000");
  EXPECT_EQ(DeferredDataStory(Fault::inode_before_logged_data).append_without_the_log(), "error");
}

TEST(DeferredDataTest, ANewSegmentShowsNothingOfADeadMount) {
  EXPECT_EQ(DeferredDataStory(Fault::none).reuse_a_segment(), "a1,_69999,b1");
  EXPECT_EQ(DeferredDataStory(Fault::segment_assumed_empty).reuse_a_segment(), "a1,x69999,b1");
}

TEST(DeferredDataTest, MostSpaceOfASparseFileIsCountedAfterACrash) {
  constexpr std::uint64_t step = 128u << 10, filled = 80 * step;
  Cluster cluster({.store = StoreKind::pool, .lock_servers = 1, .write_back_interval = 100s});
  cluster.start();
  Kernel& kernel = cluster.kernel(0);
  const Descriptor file =
      cluster.run(0, kernel.open("f", {.writable = true, .create = true}, 0644)).value();
  for (std::uint64_t at = 2 * filled; at > filled; at -= step) {
    ASSERT_TRUE(cluster.run(0, kernel.pwrite(file, at, losing::filled(step, 'a'))));
    ASSERT_TRUE(cluster.run(0, kernel.fsync(file, /*data_only=*/true)));
  }
  cluster.crash_mount(0);
  EXPECT_GE(cluster.run(1, cluster.kernel(1).stat("f")).value().blocks * 512, filled / 2);
}

TEST(DeferredDataTest, AFullPoolGetsWhatWasSyncedAndThenRefusesMore) {
  Cluster cluster({.store = StoreKind::pool});
  SimPool& pool = cluster.pool_backend().pool();
  pool.set_has_figures(false);
  cluster.start();
  const auto write = [&cluster](std::string path) {
    return cluster.run(0, first.write_and_fsync(path, 'a', 70'000).call(&cluster.kernel(0)));
  };
  ASSERT_TRUE(write("f"));
  pool.set_quota(pool.used_bytes());
  const auto found = cluster.run(1, losing::read_file(&cluster.kernel(1), "f", 1u << 20));
  EXPECT_EQ(runs_of(found.value()), "a70000");
  const Status refused = write("g");
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().code, Errc::no_space);
}

}  // namespace
}  // namespace plumeria::sim::deferred_data_test
