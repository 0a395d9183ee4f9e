// Dirty transfer (docs/design/file-data.md, "Dirty transfer"): what a hand-over costs, and what
// becomes of a delta when its mounts, the lock server or the disk fail.
//
// Write-back is so slow here that no delta is committed unless a test brings that about. A test of
// a rule also breaks the rule with a planted fault, and must then see something else.
#include <absl/strings/str_cat.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <functional>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "runtime/base/testing/fault.h"
#include "schema/lock/delta.h"
#include "sim/cluster/snapshot_look.h"
#include "sim/scenarios/crashes/test_crash_script.h"
#include "sim/workloads/tree_run.h"

namespace plumeria::sim::scripts::transfer_test {
namespace {

// The mounts. The first lacks the feature.
constexpr std::size_t plain = 0, first = 1, second = 2, third = 3;
constexpr std::size_t file_size = 10'000;
// The file at the start, after one write of 100 bytes, and after another one over that.
const std::string original = "a10000", written = "b100,a9900", written_again = "c100,a9900";

ClusterOptions options_for(StoreKind store = StoreKind::disk, std::uint64_t seed = 1) {
  ClusterOptions options;
  options.seed = seed;
  options.store = store;
  options.mounts = 4;
  options.mounts_without_transfer = 1;
  options.write_back_interval = 60s;
  options.lease = 3s;
  options.network.keep_alive = 500ms;  // No lease ends because the server has restarted.
  return options;
}

Task<Status> sync_file(Kernel* kernel, bool data_only) {
  CO_TRY(const Descriptor file, co_await kernel->open("file", losing::to_write(), 0));
  CO_TRY_STATUS(co_await kernel->fsync(file, data_only));
  co_return co_await kernel->close(file);
}

Step fsync_by(std::size_t mount, bool data_only = false) {
  return {mount, [data_only](Kernel* kernel) { return sync_file(kernel, data_only); }};
}

Task<void> ignore_result(Task<Status> call) { (void)co_await call; }

Task<void> tell_contents(Task<Result<Bytes>> reading, std::optional<std::string>* contents) {
  const Result<Bytes> bytes = co_await reading;
  if (bytes) {
    contents->emplace(runs_of(*bytes));
  } else {
    contents->emplace(bytes.error().message());
  }
}

// A cluster with one file, which is durable, in its place, and known to all mounts.
class Stage {
 public:
  explicit Stage(ClusterOptions options = options_for(), std::size_t size = file_size)
      : cluster(std::move(options)) {
    cluster.start();
    play(Actor(plain).write("file", 'a', size));
    play(Actor(plain).sync());
    play(Actor(first).chmod("file", 0666));
    for (std::size_t i = 0; i < cluster.mounts(); ++i) play(Actor(i).stat("file"));
    cluster.simulation().run_for(100ms);
  }
  ~Stage() { plant(Fault::none); }
  Stage(const Stage&) = delete;
  Stage& operator=(const Stage&) = delete;

  void play(const Step& step) {
    const Status status = cluster.run(step.mount, step.call(&cluster.kernel(step.mount)));
    EXPECT_TRUE(status) << status.error().message();
  }
  void write(std::size_t mount, char letter) { play(Actor(mount).write("file", letter, 100)); }
  Descriptor open(std::size_t mount) {
    return cluster.run(mount, cluster.kernel(mount).open("file", losing::to_write(), 0)).value();
  }
  void begin_read(std::size_t mount, Task<Result<Bytes>> reading) {
    contents_.reset();
    cluster.spawn(mount, tell_contents(std::move(reading), &contents_));
  }
  std::string end_read() {
    wait_until([this] { return contents_.has_value(); });
    return contents_.value_or("no answer");
  }
  std::string read(std::size_t mount) {
    begin_read(mount, losing::read_file(&cluster.kernel(mount), "file", 1u << 20));
    return end_read();
  }
  // Afterwards the first mount keeps a copy of `written`, and the second one has the lock.
  void hand_over() {
    write(first, 'b');
    EXPECT_EQ(read(second), written);
    EXPECT_EQ(counters(second).deltas_kept, 1u);
  }

  clerk::ClerkStatus counters(std::size_t mount) { return cluster.mount(mount).status().clerk; }
  void wait_until(const std::function<bool()>& done) {
    EXPECT_TRUE(cluster.simulation().run_until(done, losing::limit));
  }
  // What is left of the file when all mounts die at once, and the disk loses its power.
  std::string read_after_death_of_all() {
    if (cluster.options().store == StoreKind::disk) cluster.power_cut();
    for (std::size_t i = 0; i < cluster.mounts(); ++i) {
      if (cluster.node(i).alive()) cluster.crash_mount(i);
    }
    cluster.wait_until_all_up(losing::limit);
    // A lock server that has survived has the delta until the lease of its last keeper ends.
    cluster.simulation().run_for(2 * cluster.options().lease);
    return read(third);
  }
  void expect_sound() {
    for (std::size_t i = cluster.mounts(); i-- > 0;) {
      if (!cluster.is_up(i)) continue;
      EXPECT_TRUE(cluster.stop_mount(i)) << i;
    }
    EXPECT_THAT(cluster.check(), testing::IsEmpty());
  }

 private:
  std::optional<std::string> contents_;

 public:
  Cluster cluster;  // Last, because its tasks use the other members.
};

// Returns the contents that some mount reads at its end.
using Scenario = std::function<std::string(Stage&)>;

void expect_shown(const Scenario& scenario, const std::string& contents, std::uint64_t seeds = 2) {
  for (std::uint64_t seed = 1; seed <= seeds; ++seed) {
    Stage stage(options_for(StoreKind::disk, seed));
    EXPECT_EQ(scenario(stage), contents) << "seed " << seed;
  }
}

void expect_shown_with(Fault fault, const Scenario& scenario, const std::string& contents) {
  for (std::uint64_t seed = 1; seed <= 100; ++seed) {
    Stage stage(options_for(StoreKind::disk, seed));
    plant(fault);
    if (scenario(stage) == contents) return;
  }
  ADD_FAILURE() << "the planted fault never shows " << contents;
}

class TransferOnStoreTest : public testing::TestWithParam<StoreKind> {};
INSTANTIATE_TEST_SUITE_P(Stores, TransferOnStoreTest,
                         testing::Values(StoreKind::disk, StoreKind::pool),
                         [](const testing::TestParamInfo<StoreKind>& one) {
                           return one.param == StoreKind::disk ? "served" : "pool";
                         });

// --- What travels --------------------------------------------------------------------------------

TEST_P(TransferOnStoreTest, MountsTakeTurnsWithoutChangingTheStore) {
  for (const std::size_t size : {std::size_t{200}, file_size}) {
    std::uint64_t changes = 0;
    Stage stage(options_for(GetParam()), size);
    stage.cluster.backend().on_change([&changes](Place) { ++changes; });
    for (std::size_t turn = 0; turn < 12; ++turn) {
      const char letter = static_cast<char>('b' + turn);
      stage.write(first + turn % 3, letter);
      EXPECT_EQ(stage.read(first + (turn + 1) % 3),
                absl::StrCat(std::string(1, letter), "100,a", size - 100));
      if (turn == 0) changes = 0;  // That one syncs the log of the chmod.
    }
    EXPECT_LE(changes, 1u) << "only the log of the chmod may be trimmed meanwhile";
    EXPECT_GE(stage.counters(first).deltas_sent, 4u);
    EXPECT_GE(stage.counters(second).deltas_received, 4u);
    stage.expect_sound();
  }
}

TEST_P(TransferOnStoreTest, AppendsTravelWithTheirSizeAndTimes) {
  std::uint64_t changes = 0;
  Stage stage(options_for(GetParam()));
  Cluster& cluster = stage.cluster;
  cluster.backend().on_change([&changes](Place) { ++changes; });
  for (std::size_t turn = 0; turn < 6; ++turn) {
    const char letter = static_cast<char>('b' + turn);
    stage.play(Actor(first + turn % 2).write("file", letter, 1000, file_size + turn * 1000));
    if (turn < 3) changes = 0;  // A mount's first hand-over may still write its log.
  }
  const Attributes sent = cluster.run(second, cluster.kernel(second).stat("file")).value();
  for (const std::size_t mount : {third, plain}) {
    const Attributes seen = cluster.run(mount, cluster.kernel(mount).stat("file")).value();
    EXPECT_EQ(changes == 0, mount == third);
    EXPECT_EQ(seen.size, 16'000u);
    EXPECT_TRUE(seen.mtime == sent.mtime && seen.ctime == sent.ctime);
  }
  EXPECT_EQ(stage.read(plain), "a10000,b1000,c1000,d1000,e1000,f1000,g1000");
  stage.expect_sound();
}

TEST(TransferTest, MoreThanTheLimitIsHandedOverDurably) {
  for (const std::size_t more : {0u, 1u}) {
    Stage stage(options_for(), 60'000);
    const std::size_t length = lock::delta_bytes_max + more;
    stage.play(Actor(first).write("file", 'b', length));
    EXPECT_EQ(stage.read(second), absl::StrCat("b", length, ",a", 60'000 - length));
    EXPECT_EQ(stage.counters(second).deltas_received, 1 - more);
  }
}

TEST(TransferTest, AReadOnlyMountIsHandedTheFileDurably) {
  ClusterOptions options = options_for();
  options.read_only_mounts = 1;
  Stage stage(options);
  stage.hand_over();
  EXPECT_EQ(stage.read(third), written);
  EXPECT_EQ(stage.counters(third).deltas_received, 0u);
  EXPECT_EQ(stage.read_after_death_of_all(), written);
}

// --- What commits a delta ------------------------------------------------------------------------

TEST_P(TransferOnStoreTest, ADeltaIsLostIfAllItsMountsDie) {
  ClusterOptions options = options_for(GetParam());
  options.silence_limit = {};  // A lock server keeps the delta while those leases last.
  Stage stage(options);
  stage.hand_over();
  EXPECT_EQ(stage.read_after_death_of_all(), original);
  stage.expect_sound();
}

TEST(TransferTest, CallsThatMakeADeltaDurable) {
  const std::vector<std::pair<std::string, Step>> calls = {
      {"fsync by the sender", fsync_by(first)},
      {"fsync by the holder", fsync_by(second)},
      {"fsync by another mount", fsync_by(third)},
      {"fdatasync by the sender", fsync_by(first, /*data_only=*/true)},
      {"sync by the sender", Actor(first).sync()},
      {"a read by a mount without the feature", Actor(plain).read("file")},
  };
  for (const auto& [name, call] : calls) {
    Stage stage;
    stage.hand_over();
    stage.play(call);
    EXPECT_EQ(stage.read_after_death_of_all(), written) << name;
  }
}

TEST(TransferTest, AMountThatStopsLeavesNothingToTheOthers) {
  for (const std::size_t mount : {first, second}) {
    Stage stage;
    stage.hand_over();
    EXPECT_TRUE(stage.cluster.stop_mount(mount));
    EXPECT_EQ(stage.read_after_death_of_all(), written) << mount;
  }
}

TEST_P(TransferOnStoreTest, ADeltaIsCommittedInTimeThoughItsLockKeepsMoving) {
  ClusterOptions options = options_for(GetParam());
  options.write_back_interval = 500ms;
  for (const bool keeps_moving : {false, true}) {
    Stage stage(options);
    stage.hand_over();
    for (std::size_t turn = 0; turn < 22; ++turn) {
      if (keeps_moving) stage.write(first + turn % 2, 'b');
      stage.cluster.simulation().run_for(50ms);
    }
    EXPECT_EQ(stage.read_after_death_of_all(), written) << keeps_moving;
  }
}

TEST(TransferTest, NoCopyIsKeptForLong) {
  ClusterOptions options = options_for();
  options.write_back_interval = 500ms;
  Stage stage(options);
  stage.hand_over();
  EXPECT_EQ(stage.read(third), written);
  stage.cluster.simulation().run_for(2s);
  for (const std::size_t mount : {first, second, third}) {
    EXPECT_EQ(stage.counters(mount).deltas_kept, 0u) << mount;
  }
}

TEST(TransferTest, ASnapshotHasWhatWasInADelta) {
  Stage stage;
  Cluster& cluster = stage.cluster;
  stage.hand_over();
  const auto made = cluster.run(third, cluster.mount(third).create_snapshot("one"));
  ASSERT_TRUE(made) << made.error().message();
  EXPECT_EQ(stage.read(third), written);
  const std::string tree = cluster.run(third, describe_tree(&cluster.kernel(third), ""));
  EXPECT_EQ(look_at_snapshot(cluster.backend(), made->id).tree, tree);
}

// Each of them gives the inode a new version, which makes all copies void.
TEST(TransferTest, OtherChangesOfTheInodeDoNotLoseTheDelta) {
  const Actor holder(second);
  const std::vector<std::pair<std::vector<Step>, std::string>> rows = {
      {{holder.chmod("file", 0600)}, written},
      {{holder.link("file", "other"), holder.unlink("other")}, written},
      {{holder.rename("file", "other"), holder.rename("other", "file")}, written},
      {{holder.truncate("file", 150)}, "b100,a50"},
      {{holder.truncate("file", 10'050)}, "b100,a9900,_50"},
      {{holder.rewrite("file", 'c', 50)}, "c50"},
      {{holder.unlink("file"), holder.write("file", 'c', 50)}, "c50"},
  };
  for (const auto& [steps, contents] : rows) {
    Stage stage;
    stage.hand_over();
    for (const Step& step : steps) stage.play(step);
    EXPECT_EQ(stage.read(first), contents);
    EXPECT_EQ(stage.read(plain), contents);
    stage.expect_sound();
  }
}

// --- Failures ------------------------------------------------------------------------------------

TEST_P(TransferOnStoreTest, ADeltaSurvivesTheDeathOfEitherOfItsMounts) {
  for (const std::size_t dead : {first, second}) {
    for (const std::size_t reader : {third, plain}) {
      Stage stage(options_for(GetParam()));
      stage.hand_over();
      stage.cluster.crash_mount(dead);
      EXPECT_EQ(stage.read(reader), written) << dead << " is dead, " << reader << " reads";
    }
  }
}

TEST(TransferTest, AGrantWithoutTheInodeIsAppliedWhenThatIsRead) {
  const Scenario scenario = [](Stage& stage) {
    stage.hand_over();
    stage.cluster.crash_mount(second);
    return stage.read(third);
  };
  expect_shown(scenario, written);
  expect_shown_with(Fault::transfer_not_adopted_at_read, scenario, original);
}

TEST(TransferTest, TheSenderCommitsForAHolderThatHasDied) {
  ClusterOptions options = options_for();
  options.write_back_interval = 500ms;
  Stage stage(options);
  stage.hand_over();
  stage.cluster.crash_mount(second);
  stage.wait_until([&stage] { return stage.counters(first).deltas_kept == 0; });
  stage.cluster.simulation().run_for(1s);
  EXPECT_EQ(stage.read_after_death_of_all(), written);
}

TEST(TransferTest, AHolderThatLosesItsLeaseLosesOnlyWhatItHasAdded) {
  Stage stage;
  stage.hand_over();
  stage.write(second, 'c');
  stage.cluster.network().cut_both("mount2", "server");
  EXPECT_EQ(stage.read(third), written);
  stage.cluster.network().heal();
  stage.wait_until([&stage] { return losing::has_joined_again(stage.cluster, second); });
  EXPECT_EQ(stage.counters(second).deltas_kept, 0u);
  EXPECT_EQ(stage.read(first), written);
}

TEST(TransferTest, ALostCopyIsNotBlamedOnALaterFileOfTheSameNumber) {
  Stage stage;
  Cluster& cluster = stage.cluster;
  const auto number = [&] { return cluster.run(plain, cluster.kernel(plain).stat("file"))->inode; };
  const InodeNumber former = number();
  stage.hand_over();
  stage.play(Actor(plain).unlink("file"));
  cluster.simulation().run_for(3s);
  stage.play(Actor(plain).touch("file"));
  for (int i = 0; i < 1000 && number() != former; ++i) {
    stage.play(Actor(plain).rename("file", absl::StrCat(i)));
    stage.play(Actor(plain).touch("file"));
  }
  ASSERT_EQ(number(), former);
  ASSERT_TRUE(cluster.run(first, cluster.kernel(first).stat("")));
  ASSERT_EQ(stage.counters(first).deltas_kept, 1u);
  cluster.network().cut_both("mount1", "server");
  losing::want_root(cluster, plain);
  cluster.network().heal();
  stage.wait_until([&cluster] { return losing::has_joined_again(cluster, first); });
  stage.play(fsync_by(first));
}

TEST(TransferTest, ALockServerThatRestartsGetsTheDeltaFromItsSender) {
  const Scenario scenario = [](Stage& stage) {
    stage.hand_over();
    stage.cluster.crash_mount(second);
    stage.cluster.crash_server();
    stage.cluster.start_server();
    return stage.read(third);
  };
  expect_shown(scenario, written);
  expect_shown_with(Fault::transfer_left_out_of_report, scenario, original);
  expect_shown_with(Fault::transfer_copy_dropped_at_release, scenario, original);
}

// The server takes a new request of a holder for its release.
TEST(TransferTest, ARequestBringsTheDeltaOfAReleaseThatWasLost) {
  const Scenario scenario = [](Stage& stage) {
    Cluster& cluster = stage.cluster;
    SimNetwork& network = cluster.network();
    // With this and one hand-over, the sender has the open lock that its next release needs.
    stage.open(first);
    const Descriptor file = stage.open(second);
    stage.hand_over();
    stage.write(first, 'c');
    network.cut("server", "mount1");
    stage.begin_read(second, cluster.kernel(second).pread(file, 0, file_size));
    cluster.simulation().run_for(5ms);
    NetworkOptions lossy = network.options();
    lossy.lost = 1'000'000;
    network.set_options(lossy);
    network.heal();
    stage.wait_until([&stage] { return stage.counters(first).deltas_sent == 2; });
    cluster.simulation().run_for(1ms);
    network.set_options(cluster.options().network);
    stage.play(Actor(first).stat("file"));
    return stage.end_read();
  };
  expect_shown(scenario, written_again);
  expect_shown_with(Fault::transfer_request_without_delta, scenario, written);
}

TEST(TransferTest, ACopyIsVoidOnceAnotherMountHasCommitted) {
  const Scenario scenario = [](Stage& stage) {
    stage.hand_over();
    stage.write(second, 'c');
    stage.play(fsync_by(second));
    return stage.read(first);
  };
  expect_shown(scenario, written_again);
  expect_shown_with(Fault::transfer_base_not_checked, scenario, written);
}

TEST(TransferTest, AnOlderDeltaDoesNotReturnOverWhatFdatasyncHasWritten) {
  const Scenario scenario = [](Stage& stage) {
    stage.hand_over();
    stage.play(Actor(second).write("file", 'c', 100, 0, Ending::none));
    stage.play(fsync_by(second, /*data_only=*/true));
    stage.cluster.crash_mount(second);
    return stage.read(third);
  };
  expect_shown(scenario, written_again);
  expect_shown_with(Fault::transfer_fdatasync_without_record, scenario, written);
}

TEST(TransferTest, APowerCutNeverLeavesTheRecordOfACommitWithoutItsBytes) {
  const Scenario scenario = [](Stage& stage) {
    Cluster& cluster = stage.cluster;
    stage.hand_over();
    bool is_logged = false;
    cluster.backend().on_change([&is_logged](Place place) {
      if (place == Place::log_ring) is_logged = true;
    });
    cluster.spawn(second, ignore_result(sync_file(&cluster.kernel(second), /*data_only=*/false)));
    stage.wait_until([&is_logged] { return is_logged; });
    cluster.backend().on_change({});
    cluster.power_cut();
    cluster.crash_mount(second);
    cluster.start_server();
    return stage.read(third);
  };
  expect_shown(scenario, written, /*seeds=*/10);
  expect_shown_with(Fault::transfer_record_before_flush, scenario, original);
}

// Hands an append over, for which the disk then has no room.
void hand_over_and_fill_disk(Stage& stage) {
  stage.play(Actor(first).write("file", 'b', 10'000, file_size));
  EXPECT_EQ(stage.read(second), "a10000,b10000");
  stage.cluster.disk().set_capacity(0);
}

ClusterOptions with_usual_write_back() {
  ClusterOptions options = options_for();
  options.write_back_interval = 1s;
  return options;
}

TEST(TransferTest, ADeltaThatTheDiskRefusesIsCommittedLater) {
  for (const Fault fault : {Fault::none, Fault::transfer_forgotten_after_failure}) {
    Stage stage(with_usual_write_back());
    plant(fault);
    hand_over_and_fill_disk(stage);
    stage.begin_read(plain, losing::read_file(&stage.cluster.kernel(plain), "file", 1u << 20));
    stage.cluster.simulation().run_for(200ms);
    stage.cluster.disk().set_capacity(1ull << 40);
    EXPECT_EQ(stage.end_read(), fault == Fault::none ? "a10000,b10000" : original);
  }
}

// The mount that waits has pinned the directory, in which somebody may want to make room.
TEST(TransferTest, ADeltaThatTheDiskKeepsRefusingIsGivenUpForAMountThatCannotTakeIt) {
  Stage stage(with_usual_write_back());
  Cluster& cluster = stage.cluster;
  hand_over_and_fill_disk(stage);
  const Duration began = cluster.simulation().now();
  EXPECT_EQ(stage.read(plain), original);
  EXPECT_LT(cluster.simulation().now() - began, 10s);
  cluster.disk().set_capacity(1ull << 40);
  EXPECT_FALSE(cluster.run(plain, sync_file(&cluster.kernel(plain), /*data_only=*/false)));
  EXPECT_EQ(cluster.mount(plain).status().rejoins, 0u);
  stage.expect_sound();
}

}  // namespace
}  // namespace plumeria::sim::scripts::transfer_test
