// How many round trips in a row it takes until one mount sees another's change of a name, and that
// the images which save some of them are never stale (docs/design/namespace.md, "Handing a name
// over").
#include <absl/strings/str_cat.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <cstdio>
#include <functional>
#include <string>
#include <vector>

#include "file_system/fs/locks.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/test_marks.h"
#include "sim/scenarios/crashes/test_crash_script.h"
#include "sim/scenarios/test_write_file.h"

namespace plumeria::sim::scripts::hand_over_test {
namespace {

// Long beside whatever else takes time, but so short that few rounds meet the query of free space
// that a mount makes once a second.
constexpr Duration round_trip = 20ms;
constexpr Actor a(0), b(1), c(2);
constexpr int rounds = 15;

ClusterOptions options_for(StoreKind store) {
  ClusterOptions options{.store = store, .mounts = 3, .lease = 10s};
  options.log_size = wal::log_size_default;
  options.write_back_interval = 60s;
  options.network.delay_min = options.network.delay_max = round_trip / 2;
  options.pool.trip_time_min = options.pool.trip_time_max = round_trip / 2;
  options.pool.stragglers = 0;
  options.disk.flush_time_max = options.disk.flush_time_min;
  return options;
}

std::string path(int number) { return absl::StrCat("d/", number); }

class HandOverTest : public testing::TestWithParam<StoreKind> {
 protected:
  HandOverTest() {
    cluster_.start();
    play({a.mkdir("d")});
  }
  ~HandOverTest() override { plant(Fault::none); }

  Status attempt(const Step& step) {
    return cluster_.run(step.mount, step.call(&cluster_.kernel(step.mount)));
  }
  void play(const std::vector<Step>& steps) {
    for (const Step& step : steps) EXPECT_TRUE(attempt(step));
  }
  // Fills about one leaf for each ten names.
  void fill(int names) {
    for (int i = 0; i < names; ++i) play({a.touch(path(i) + std::string(240, 'x'))});
  }
  // The median of some rounds. Each calls `prepare`, which does not count, and `measured`.
  using Round = std::function<void(int)>;
  std::int64_t trips(const Round& measured, const Round& prepare = [](int) {}) {
    std::vector<std::int64_t> counts;
    for (int i = 0; i < rounds; ++i) {
      prepare(i);
      cluster_.simulation().run_for(3 * round_trip);
      const auto began = cluster_.simulation().now();
      measured(i);
      counts.push_back((cluster_.simulation().now() - began + round_trip / 2) / round_trip);
    }
    std::ranges::sort(counts);
    return counts[rounds / 2];
  }
  static std::int64_t on(std::int64_t served, std::int64_t pool) {
    return GetParam() == StoreKind::pool ? pool : served;
  }
  Round create_and_stat() {
    return [this](int i) { play({a.touch(path(i)), b.stat(path(i))}); };
  }
  lock::Mode held_by_a(const std::string& file) {
    const InodeNumber inode = cluster_.run(0, cluster_.kernel(0).stat(file)).value().inode;
    return cluster_.mount(0).may_use(fs::inode_lock(inode), lock::all_bytes);
  }
  // B gets the directory with A's images, changes it, and leaves none of its own. The first rounds
  // teach B to ask for the lock exclusively at once, so that it makes no upgrade.
  bool sees_what_a_dead_mount_has_synced() {
    for (int i = 0; i < 4; ++i) play({Actor(i % 2).touch(absl::StrCat("d/early", i))});
    play({a.touch("d/old"), b.touch("d/new"), b.sync()});
    cluster_.crash_mount(1);
    return attempt(c.stat("d/new")).has_value();
  }

  Cluster cluster_{options_for(GetParam())};
};

TEST_P(HandOverTest, CreateAndStat) { EXPECT_EQ(trips(create_and_stat()), 6); }

TEST_P(HandOverTest, TheQueryOfFreeSpaceAfterAPauseAddsNoTrip) {
  EXPECT_EQ(trips(create_and_stat(), [&](int) { cluster_.simulation().run_for(3s); }), 6);
}

TEST_P(HandOverTest, CreateAndStatInADirectoryWithAnIndex) {
  fill(20);
  EXPECT_EQ(trips(create_and_stat()), 6);
}

TEST_P(HandOverTest, InALargeDirectoryTheCreatorAlsoReadsALeaf) {
  fill(400);
  // At first each revoke has the cached dentries checked, for which their leaves are read too.
  for (int i = 1; i <= 20; ++i) create_and_stat()(-i);
  EXPECT_EQ(trips(create_and_stat()), 7);
}

// The kernel asks for attributes at the start of every listing.
TEST_P(HandOverTest, CreateAndList) {
  const InodeNumber directory = cluster_.run(1, cluster_.kernel(1).stat("d")).value().inode;
  const auto create_and_list = [&](int i) {
    play({a.touch(path(i))});
    fs::Operations& operations = cluster_.mount(1).operations();
    EXPECT_TRUE(cluster_.run(1, status_of(operations.readdir(directory, 0, 100, /*plus=*/true))));
  };
  EXPECT_EQ(trips(create_and_list), 5);
}

TEST_P(HandOverTest, MkdirAndStat) {
  EXPECT_EQ(trips([&](int i) { play({a.mkdir(path(i)), b.stat(path(i))}); }), 6);
}

TEST_P(HandOverTest, UnlinkAndStat) {
  const auto remove = [&](int i) {
    play({a.unlink(path(i))});
    EXPECT_FALSE(attempt(b.stat(path(i))));
  };
  EXPECT_EQ(trips(remove, create_and_stat()), 5);
}

TEST_P(HandOverTest, RenameAndStat) {
  play({a.touch(path(0))});
  EXPECT_EQ(trips([&](int i) { play({a.rename(path(i), path(i + 1)), b.stat(path(i + 1))}); }), 6);
}

TEST_P(HandOverTest, LinkAndStat) {
  play({a.touch("d/file")});
  EXPECT_EQ(trips([&](int i) { play({a.link("d/file", path(i)), b.stat(path(i))}); }), 6);
}

TEST_P(HandOverTest, ReplaceAndRead) {
  const auto replace = [&](int) {
    play({a.write("d/new", 'x', 8), a.rename("d/new", "d/file"), b.read("d/file")});
  };
  EXPECT_EQ(trips(replace), on(8, 9));
}

// On a pool a lone block goes in place without its record.
TEST_P(HandOverTest, ChmodAndStat) {
  play({a.touch("d/file")});
  EXPECT_EQ(trips([&](int i) { play({a.chmod("d/file", 0600 + i), b.stat("d/file")}); }), on(5, 4));
}

TEST_P(HandOverTest, OnlyTheFirstChangeAfterAReaderBeginsAWriteBackAndOnlyOnAPool) {
  const char* const mark = "cache: a write-back begins ahead of its revoke";
  play({a.touch("d/file"), b.stat("d/file"), a.chmod("d/file", 0600), b.stat("d/file")});
  const std::uint64_t before = times_reached(mark);
  for (std::uint32_t i = 1; i <= 10; ++i) play({a.chmod("d/file", 0600 + i)});
  cluster_.simulation().run_for(round_trip);
  EXPECT_EQ(static_cast<std::int64_t>(times_reached(mark) - before), on(0, 1));
}

// The writer's lookup asks for the lock exclusively, and the change travels with the lock.
TEST_P(HandOverTest, WriteAndRead) {
  play({a.write("d/file", 'x', 8), a.sync()});
  const auto write_and_read = [&](int) {
    play({a.stat("d/file"), a.write("d/file", 'y', 8), b.read("d/file")});
  };
  EXPECT_EQ(trips(write_and_read), 4);
}

TEST_P(HandOverTest, CreatesInTurn) {
  EXPECT_EQ(trips([&](int i) { play({Actor(i % 2).touch(path(i))}); }), on(3, 4));
}

TEST_P(HandOverTest, AFileThatIsOpenOrHasDataToWriteStaysWithItsCreator) {
  // An append leaves its data to write, while the close of a new file commits it.
  play({a.write("d/tiny", 'x', 8), b.stat("d"), a.write("d/large", 'x', 8),
        a.write("d/large", 'x', 8192, 8), b.stat("d")});
  EXPECT_EQ(held_by_a("d/tiny"), lock::Mode::shared);
  EXPECT_EQ(held_by_a("d/large"), lock::Mode::exclusive);
  ASSERT_TRUE(cluster_.run(0, cluster_.kernel(0).open("d/open", losing::to_write(true), 0644)));
  play({b.stat("d")});
  EXPECT_EQ(held_by_a("d/open"), lock::Mode::exclusive);
}

TEST_P(HandOverTest, NoImageHidesWhatAReplayHasWritten) {
  EXPECT_TRUE(sees_what_a_dead_mount_has_synced());
}

TEST_P(HandOverTest, AnImageThatOutlastsItsGrantWouldHideIt) {
  plant(Fault::images_outlast_grant);
  EXPECT_FALSE(sees_what_a_dead_mount_has_synced());
}

Task<void> expect_success(Task<Status> call) {
  const Status done = co_await call;
  EXPECT_TRUE(done);
}

// A's removal has to lock the file before the directory. Meanwhile the file gets a write, which the
// removal commits, and loses its name to a file whose lock comes after the directory's.
TEST_P(HandOverTest, ARemovalThatHasCommittedOneFileRemovesTheOneThatHasTheNameNow) {
  Kernel& kernel = cluster_.kernel(0);
  const Descriptor file = cluster_.run(0, write_and_keep_open(&kernel, "f", Bytes(1))).value();
  play({b.mkdir("e"), a.rename("f", "e/f"), b.chmod("e/f", 0600), c.touch("e/g")});
  const InodeNumber e = cluster_.run(0, kernel.stat("e")).value().inode;
  // The three calls line up for the file's lock. No lookups precede them, which would wait too.
  const auto begin = [&](std::size_t mount, Task<Status> call) {
    cluster_.spawn(mount, expect_success(std::move(call)));
    cluster_.simulation().run_for(10 * round_trip);
  };
  cluster_.pause_mount(1);
  begin(2, status_of(cluster_.mount(2).operations().rename(e, "g", e, "f", RENAME_EXCHANGE, {})));
  begin(0, status_of(kernel.pwrite(file, 0, Bytes(100'000))));
  begin(0, cluster_.mount(0).operations().unlink(e, "f", {}));
  cluster_.resume_mount(1);
  cluster_.simulation().run_for(50 * round_trip);
  EXPECT_EQ(cluster_.simulation().violation(), "");
  EXPECT_FALSE(attempt(c.stat("e/f")));
  EXPECT_EQ(cluster_.run(2, cluster_.kernel(2).stat("e/g")).value().size, 100'000u);
}

INSTANTIATE_TEST_SUITE_P(, HandOverTest, testing::Values(StoreKind::disk, StoreKind::pool),
                         [](const auto& one) {
                           return one.param == StoreKind::pool ? "pool" : "served";
                         });

}  // namespace
}  // namespace plumeria::sim::scripts::hand_over_test
