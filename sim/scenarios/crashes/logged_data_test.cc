// The log holds data of small files, and recovery writes them to their blocks (docs/design/log.md,
// "Data in the log"). It must bring back what was synced, and never what has changed since.
#include <absl/strings/str_cat.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <linux/falloc.h>

#include <algorithm>
#include <map>
#include <string>
#include <vector>

#include "runtime/base/testing/fault.h"
#include "schema/format/layout.h"
#include "schema/format/superblock.h"
#include "sim/cluster/cluster.h"
#include "sim/scenarios/test_count_success.h"
#include "sim/world/by_tier.h"

namespace plumeria::sim::logged_data_test {
namespace {

using testing::IsEmpty;

constexpr std::uint64_t file_size = 8192;           // two small blocks
constexpr std::uint64_t too_much_to_log = 200'000;  // bytes of one fsync, which go in place
constexpr Duration until_written_back = 3s;

struct Write {
  std::string path;
  char letter;
  std::uint64_t offset = 0, size = file_size;
  bool synced = true, data_only = false;
};
Task<Status> carry_out(Kernel* kernel, Write write) {
  OpenFlags flags;
  flags.writable = flags.create = true;
  CO_TRY(const Descriptor file, co_await kernel->open(write.path, flags, 0644));
  CO_TRY(const std::uint64_t written,
         co_await kernel->pwrite(file, write.offset,
                                 Bytes(write.size, static_cast<std::byte>(write.letter))));
  CHECK(written == write.size);
  Status synced;
  if (write.synced) synced = co_await kernel->fsync(file, write.data_only);
  const Status closed = co_await kernel->close(file);
  co_return synced ? closed : synced;
}

TEST(LoggedDataTest, AnFsyncOfNewDataTakesOneFlush) {
  Cluster cluster({.mounts = 1, .embedded = true});
  cluster.start();
  const auto flushes_of = [&](Write write) {
    const std::uint64_t before = cluster.disk().flushes();
    EXPECT_TRUE(cluster.run(0, carry_out(&cluster.kernel(0), std::move(write))));
    return cluster.disk().flushes() - before;
  };
  flushes_of({"other", 'o'});
  EXPECT_EQ(flushes_of({"file", 'a'}), 1u);
  EXPECT_EQ(flushes_of({"file", 'b', file_size, 5000}), 1u) << "appended, in new blocks";
  EXPECT_EQ(flushes_of({"file", 'c'}), 1u) << "overwritten, in the log alone";
  EXPECT_EQ(flushes_of({"file", 'd'}), 1u);
}

// As SQLite does with its journal for each transaction.
TEST(LoggedDataTest, WhoWritesOverWhatWasJustSyncedLosesLittle) {
  constexpr std::uint64_t transactions = 500;
  Cluster cluster({.mounts = 1, .embedded = true});
  cluster.start();
  const std::uint64_t before = cluster.disk().flushes();
  for (std::uint64_t i = 0; i < transactions; ++i) {
    ASSERT_TRUE(cluster.run(0, carry_out(&cluster.kernel(0), {"journal", 'a', 0, 5000})));
    ASSERT_TRUE(cluster.run(
        0, carry_out(&cluster.kernel(0),
                     {.path = "journal", .letter = 'b', .size = 12, .data_only = true})));
    ASSERT_TRUE(cluster.run(0, cluster.kernel(0).unlink("journal")));
  }
  // Without data in the log the first fsync would take two flushes, and the second one.
  EXPECT_LT(cluster.disk().flushes() - before, 3 * transactions * 105 / 100);
}

Task<Result<Bytes>> read_all(Kernel* kernel, std::string path) {
  CO_TRY(const Descriptor file, co_await kernel->open(std::move(path), OpenFlags{}, 0));
  co_return co_await kernel->pread(file, 0, 1u << 20);
}

// The disk refuses to change a part of a block that it cannot read.
TEST(LoggedDataTest, AnUnreadableBlockDoesNotKeepDataInTheLog) {
  for (const bool crashes : {false, true}) {
    Cluster cluster({.mounts = 1, .embedded = true});
    cluster.start();
    ASSERT_TRUE(cluster.run(0, carry_out(&cluster.kernel(0), {"file", 'a'})));
    // The mount needs the rest of the page, and keeps it in memory from this write on.
    ASSERT_TRUE(cluster.run(0, carry_out(&cluster.kernel(0), {"file", 'a', 100, 12})));
    const disk::Segment small{format::small_segment};
    cluster.disk().decay({small, *cluster.disk().blocks(small).begin() * format::block_size});
    ASSERT_TRUE(cluster.run(0, carry_out(&cluster.kernel(0), {"file", 'b', 100, 12})));
    if (crashes) {
      cluster.crash_mount(0);
    } else {
      EXPECT_TRUE(cluster.stop_mount(0));
    }
    cluster.start_mount(0);
    ASSERT_TRUE(cluster.simulation().run_until([&] { return cluster.is_up(0); }, 60s));
    Bytes expected(file_size, std::byte{'a'});
    std::fill_n(expected.begin() + 100, 12, std::byte{'b'});
    EXPECT_EQ(cluster.run(0, read_all(&cluster.kernel(0), "file")).value_or(Bytes()), expected);
  }
}

// What a block held for another file does not show in a gap that was written before neither.
TEST(LoggedDataTest, AGapInABlockThatIsUsedAgainStaysEmpty) {
  for (std::uint64_t seed = 1; seed <= 30; ++seed) {
    Cluster cluster({.seed = seed, .mounts = 1, .embedded = true});
    cluster.start();
    ASSERT_TRUE(cluster.run(0, carry_out(&cluster.kernel(0), {"old", 'o'})));
    ASSERT_TRUE(cluster.run(0, cluster.kernel(0).truncate("old", 0)));
    ASSERT_TRUE(cluster.stop_mount(0));
    cluster.start();
    ASSERT_TRUE(cluster.run(0, carry_out(&cluster.kernel(0), {"file", 'a', 0, 5000})));
    ASSERT_TRUE(cluster.run(0, carry_out(&cluster.kernel(0), {"file", 'b', 7000, 100})));
    cluster.power_cut();
    cluster.wait_until_all_up(100s);
    Bytes expected(7100, std::byte{'a'});
    std::fill(expected.begin() + 5000, expected.end(), std::byte{0});
    std::fill(expected.begin() + 7000, expected.end(), std::byte{'b'});
    EXPECT_EQ(cluster.run(0, read_all(&cluster.kernel(0), "file")).value_or(Bytes{}), expected)
        << "seed " << seed;
  }
}

// The disk fails while the log is to say that the old data are in place.
TEST(LoggedDataTest, AFailedFlushBeforeDataAreWrittenOverLosesNothing) {
  for (const std::uint32_t errors : {1u, 2u, 3u}) {
    Cluster cluster({.mounts = 1, .embedded = true});
    cluster.start();
    ASSERT_TRUE(cluster.run(0, carry_out(&cluster.kernel(0), {"file", 'a'})));
    cluster.disk().fail_next(DiskOperation::flush, Errc::io, errors);
    EXPECT_FALSE(cluster.run(0, carry_out(&cluster.kernel(0), {"file", 'b', 0, too_much_to_log})));
    cluster.simulation().run_for(5s);  // A mount that cannot write joins anew.
    EXPECT_EQ(cluster.run(0, read_all(&cluster.kernel(0), "file")).value_or(Bytes{}),
              Bytes(file_size, std::byte{'a'}))
        << errors;
    // The next sync may report the loss once more.
    (void)cluster.run(0, carry_out(&cluster.kernel(0), {"file", 'c'}));
    ASSERT_TRUE(cluster.run(0, carry_out(&cluster.kernel(0), {"file", 'c'})));
    cluster.power_cut();
    cluster.wait_until_all_up(100s);
    EXPECT_EQ(cluster.run(0, read_all(&cluster.kernel(0), "file")).value_or(Bytes{}),
              Bytes(file_size, std::byte{'c'}))
        << errors;
  }
}

void make_files(Cluster& cluster, const char* kind, int count) {
  for (int i = 0; i < count; ++i) {
    ASSERT_TRUE(cluster.run(0, carry_out(&cluster.kernel(0), {absl::StrCat(kind, i), 'a'})));
  }
}

// The server's power fails while the mounts live on: it replays their logs, too, and they send
// again what no flush had covered.
TEST(LoggedDataTest, WhatWasWrittenOverSurvivesThePowerCutOfTheServer) {
  constexpr int files = 4;
  const auto rewrite = [](Kernel* kernel, int file, int* done) -> Task<void> {
    Write write{absl::StrCat("f", file), 'b'};
    EXPECT_TRUE(co_await carry_out(kernel, std::move(write)));
    ++*done;
  };
  // So that there are flushes at any time.
  const auto disturb = [](Kernel* kernel, const bool* goes_on) -> Task<void> {
    for (int i = 0; i < 400 && *goes_on; ++i) {
      Write write{"x", 'x'};
      (void)co_await carry_out(kernel, std::move(write));
    }
  };
  for (std::uint64_t seed = 1; seed <= 100; ++seed) {
    Cluster cluster({.seed = seed, .mounts = 2});
    cluster.start();
    make_files(cluster, "f", files);
    bool goes_on = true;
    int done = 0;
    for (std::size_t i = 0; i < 2; ++i) cluster.spawn(i, disturb(&cluster.kernel(i), &goes_on));
    cluster.simulation().run_for(3ms + seed * 17us);
    cluster.disk().cut_power_after(1 + seed % 24);
    for (int i = 0; i < files; ++i) cluster.spawn(0, rewrite(&cluster.kernel(0), i, &done));
    cluster.simulation().run_until([&] { return cluster.disk().power_was_cut(); }, 10s);
    cluster.disk().never_cut_power();
    cluster.wait_until_all_up(100s);
    ASSERT_TRUE(cluster.simulation().run_until([&] { return done == files; }, 100s));
    goes_on = false;
    cluster.simulation().run_for(1s);
    for (int i = 0; i < files; ++i) {
      const auto found = cluster.run(1, read_all(&cluster.kernel(1), absl::StrCat("f", i)));
      EXPECT_EQ(found.value_or(Bytes{}), Bytes(file_size, std::byte{'b'})) << "seed " << seed;
    }
  }
}

// fallocate(2) has the tail cleared by a commit that shows nothing; the next one shows it.
TEST(LoggedDataTest, WhatWasCutOffDoesNotComeBackWithNewData) {
  constexpr std::uint64_t cut = 5000;
  for (std::uint64_t seed = 1; seed <= by_tier({.brief = 10, .usual = 60}); ++seed) {
    Cluster cluster({.seed = seed, .mounts = 1, .embedded = true});
    cluster.start();
    Kernel& kernel = cluster.kernel(0);
    ASSERT_TRUE(cluster.run(0, carry_out(&kernel, {"file", 'f'})));
    ASSERT_TRUE(cluster.run(0, carry_out(&kernel, {"new", 'o'})));
    ASSERT_TRUE(cluster.run(0, carry_out(&kernel, {"new", 'o'})));  // No longer in the log.
    const Descriptor file = cluster.run(0, kernel.open("new", {.writable = true}, 0)).value();
    ASSERT_TRUE(cluster.run(0, kernel.ftruncate(file, cut)));
    ASSERT_TRUE(cluster.run(0, kernel.fsync(file)));
    ASSERT_TRUE(cluster.run(0, kernel.fallocate(file, 0, cut + 1, FALLOC_FL_KEEP_SIZE)));
    ASSERT_TRUE(cluster.run(0, kernel.rename("new", "file", 0)));
    cluster.disk().cut_power_after(0, Place::log_ring);
    (void)cluster.try_run(0, carry_out(&kernel, {"file", 'n', file_size}));
    cluster.wait_until_all_up(100s);
    const Bytes found = cluster.run(0, read_all(&cluster.kernel(0), "file")).value();
    EXPECT_LE(std::ranges::count(found, std::byte{'o'}), cut) << "seed " << seed;
  }
}

Task<void> take_exclusively(fs::Operations* operations, InodeNumber inode) {
  EXPECT_TRUE(co_await operations->getattr_unless_revoked(inode, lock::Mode::exclusive));
}

// It is logged while the log says of earlier data that they are in place, and its inode is written
// back with a neighbour's: nothing is dirty when the lock is about to go.
TEST(LoggedDataTest, ASynchronousWriteUnderARevokeIsNotReplayedOverTheNextOwners) {
  Cluster cluster({.mounts = 2,
                   .silence_limit = {},
                   .disk = {.flush_time_min = 100ms, .flush_time_max = 100ms}});
  cluster.start();
  Kernel &first = cluster.kernel(0), &second = cluster.kernel(1);
  ASSERT_TRUE(cluster.run(0, carry_out(&first, {"neighbour", 'n', 0, 1})));
  ASSERT_TRUE(cluster.run(0, carry_out(&first, {"file", 'a'})));
  const InodeNumber inode = cluster.run(0, first.stat("file")).value().inode;
  ASSERT_TRUE(cluster.run(0, first.mkdir("downgraded with the root", 0755)));
  ASSERT_TRUE(cluster.run(1, second.stat("")));

  cluster.spawn(1, take_exclusively(&cluster.mount(1).operations(), inode));
  cluster.simulation().run_for(20ms);
  ASSERT_TRUE(cluster.run(0, first.chmod("neighbour", 0600)));
  const SharedBytes page(Bytes(format::block_size, std::byte{'a'}));
  ASSERT_TRUE(cluster.run(
      0, cluster.mount(0).operations().write(inode, 0, page, /*append=*/true, /*by=*/nullptr,
                                             /*durable=*/true, fs::Access::under_revoke)));
  ASSERT_TRUE(cluster.run(1, second.stat("neighbour")));

  constexpr std::uint64_t size = file_size + format::block_size;
  ASSERT_TRUE(cluster.run(1, carry_out(&second, {"file", 'b', 0, size})));
  cluster.crash_mount(0);
  cluster.simulation().run_for(10s);
  ASSERT_TRUE(cluster.stop_mount(1));
  cluster.start();
  const Bytes found = cluster.run(1, read_all(&cluster.kernel(1), "file")).value();
  EXPECT_EQ(std::ranges::count(found, std::byte{'b'}), size);
}

// The data of "file" are on their way with their record when another mount takes the lock of "old".
// That retires all logged data, and the disk flushes faster than it writes.
bool survives_a_declaration(std::uint64_t seed, Fault fault) {
  Cluster cluster({.seed = seed,
                   .mounts = 2,
                   .lease = 20s,
                   .write_back_interval = 20s,
                   .disk = {.write_time_max = 20ms, .flush_time_min = 1us, .flush_time_max = 2us}});
  cluster.start();
  Kernel &first = cluster.kernel(0), &second = cluster.kernel(1);
  CHECK(cluster.run(0, carry_out(&first, {"file", 'a', 0, 1})));
  CHECK(cluster.run(0, carry_out(&first, {"old", 'o'})));
  CHECK(cluster.run(1, second.stat("old")));
  cluster.simulation().run_for(1s);

  plant(fault);
  int done = 0;
  cluster.spawn(0, count_success(carry_out(&first, {"file", 'b'}), &done));
  cluster.simulation().run_for(1ms);
  CHECK(cluster.run(1, second.chmod("old", 0600)));
  CHECK(cluster.simulation().run_until([&] { return done == 1; }, 10s));
  plant(Fault::none);

  cluster.disk().power_cut(Unflushed::dropped);
  for (std::size_t i = 0; i < cluster.mounts(); ++i) cluster.crash_mount(i);
  cluster.wait_until_all_up(100s);
  const Bytes found = cluster.run(1, read_all(&cluster.kernel(1), "file")).value_or(Bytes{});
  return found == Bytes(file_size, std::byte{'b'});
}

TEST(LoggedDataTest, DataThatGoWithTheirRecordAreNotDeclaredBeforeTheyAreFlushed) {
  int losses = 0;
  for (std::uint64_t seed = 1; seed <= 10; ++seed) {
    EXPECT_TRUE(survives_a_declaration(seed, Fault::none)) << "seed " << seed;
    if (!survives_a_declaration(seed, Fault::ordered_data_declared_early)) ++losses;
  }
  EXPECT_GT(losses, 0);
}

TEST(LoggedDataTest, AMountEndsWhileAnotherTakesItsFiles) {
  constexpr int files = 20;
  const auto take = [](Kernel* kernel) -> Task<void> {
    for (int i = 0; i < 3 * files; ++i) {
      Write write{.path = absl::StrCat("f", i % files), .letter = 'b', .synced = false};
      (void)co_await carry_out(kernel, std::move(write));
    }
  };
  for (std::uint64_t seed = 1; seed <= 40; ++seed) {
    Cluster cluster({.seed = seed, .mounts = 2});
    cluster.start();
    make_files(cluster, "f", files);
    cluster.spawn(1, take(&cluster.kernel(1)));
    cluster.simulation().run_for(seed * 37us);
    ASSERT_TRUE(cluster.stop_mount(0)) << "seed " << seed;
  }
}

// Releasing an allocation group needs a log record, even when the operations that wait for that
// allocation group have reserved all of the log.
TEST(LoggedDataTest, AFullLogDoesNotKeepLocksFromBeingGivenUp) {
  constexpr int files = 40, writers = 24;
  const auto fill = [](Kernel* kernel, int who, int* done) -> Task<void> {
    for (int i = 0;; ++i) {
      Write write{.path = absl::StrCat("w", who, "_", i % 10), .letter = 'a', .size = 16'000};
      write.synced = who % 2 == 0;
      (void)co_await kernel->truncate(write.path, 0);
      EXPECT_TRUE(co_await carry_out(kernel, std::move(write)));
      ++*done;
    }
  };
  const auto free = [](Kernel* kernel) -> Task<void> {
    for (int i = 0;; ++i) (void)co_await kernel->truncate(absl::StrCat("x", i % files), 0);
  };
  for (std::uint64_t seed = 1; seed <= by_tier({.brief = 1, .usual = 2}); ++seed) {
    Cluster cluster({.seed = seed, .mounts = 2, .log_size = 1u << 20});
    cluster.start();
    make_files(cluster, "x", files);
    int done = 0;
    for (int who = 0; who < writers; ++who) {
      cluster.spawn(0, fill(&cluster.kernel(0), who, &done));
    }
    cluster.spawn(1, free(&cluster.kernel(1)));
    for (int round = 0; round < 2; ++round) {
      const int before = done;
      cluster.simulation().run_for(500ms);
      ASSERT_GT(done, before) << "seed " << seed << " round " << round;
    }
  }
}

// The allocation group is almost full, and its free blocks wait for settle(). A writer that finds
// no block when its turn comes must move to another allocation group.
TEST(LoggedDataTest, AFullAllocGroupIsNotAFullDisk) {
  constexpr std::uint64_t large = 16 * 4096, small = 4 * 4096;  // 16 and 4 blocks
  constexpr int files = 1017, removed = 12, writers = 12;       // of 1024 times 16 blocks
  Cluster cluster({.mounts = 1, .embedded = true, .log_size = 64u << 20});
  cluster.start();
  const auto make = [&cluster](const char* kind, int i, std::uint64_t size, bool is_synced) {
    Write write{.path = absl::StrCat(kind, i), .letter = 'a', .size = size, .synced = is_synced};
    ASSERT_TRUE(cluster.run(0, carry_out(&cluster.kernel(0), std::move(write))));
  };
  for (int i = 0; i < files; ++i) {
    make("file", i, large, false);
    if (i % 100 == 99) {
      ASSERT_TRUE(cluster.run(0, cluster.kernel(0).sync()));
    }
  }
  cluster.simulation().run_for(until_written_back);
  ASSERT_TRUE(cluster.stop_mount(0));
  cluster.start();
  for (int i = 0; i < removed; ++i) make("removed", i, small, true);
  for (int i = 0; i < removed; ++i) {
    ASSERT_TRUE(cluster.run(0, cluster.kernel(0).unlink(absl::StrCat("removed", i))));
  }
  ASSERT_TRUE(cluster.run(0, cluster.kernel(0).sync()));
  // These look at the blocks that have become free, and take others.
  for (int i = 0; i < 3; ++i) {
    make("next", i, large, false);
    cluster.simulation().run_for(until_written_back);
  }
  const auto write = [](Kernel* kernel, int who, int* done) -> Task<void> {
    Write content{.path = absl::StrCat("new", who), .letter = 'n', .size = large};
    EXPECT_TRUE(co_await carry_out(kernel, std::move(content)));
    ++*done;
  };
  int done = 0;
  for (int who = 0; who < writers; ++who) {
    cluster.spawn(0, write(&cluster.kernel(0), who, &done));
  }
  EXPECT_TRUE(cluster.simulation().run_until([&] { return done == writers; }, 100s));
}

// What mounts do until the power fails, and what each byte of the files may be afterwards: one of
// some letters, the newest last.
class Story {
 public:
  explicit Story(Cluster& cluster) : cluster_(cluster) {}

  void write(std::size_t mount, const Write& write) {
    if (is_over()) return;
    std::vector<std::string>& bytes = allowed_[write.path];
    const std::uint64_t end = write.offset + write.size;
    if (bytes.size() < end) bytes.resize(end, std::string(1, '\0'));
    for (std::uint64_t i = write.offset; i < end; ++i) bytes[i] += write.letter;
    if (!run(mount, carry_out(&cluster_.kernel(mount), write)) || !write.synced) return;
    for (std::string& byte : bytes) byte = byte.back();
    synced_size_[write.path] = bytes.size();
  }
  // Durable when it returns; what was cut off must not show again.
  void truncate(std::size_t mount, const std::string& path, std::uint64_t size) {
    if (is_over()) return;
    synced_size_[path] = size;
    if (!run(mount, cluster_.kernel(mount).truncate(path, size))) return;
    if (is_over() || !run(mount, cluster_.kernel(mount).sync())) return;
    allowed_[path].resize(size);
  }
  void write_back() {
    if (!is_over()) cluster_.simulation().run_for(until_written_back);
  }

  void expect_as_told(Kernel* kernel, const std::string& context) {
    for (const auto& [path, bytes] : allowed_) {
      const Bytes found = cluster_.run(0, read_all(kernel, path)).value_or(Bytes{});
      ASSERT_GE(found.size(), synced_size_[path]) << path << context;
      ASSERT_LE(found.size(), bytes.size()) << path << context;
      for (std::size_t i = 0; i < found.size(); ++i) {
        const char letter = static_cast<char>(found[i]);
        ASSERT_NE(bytes[i].find(letter), std::string::npos)
            << path << " has '" << letter << "' at " << i << context;
      }
    }
  }

 private:
  bool is_over() const { return cluster_.disk().power_was_cut(); }
  // Whether it ended before the power failed.
  bool run(std::size_t mount, Task<Status> task) {
    const auto note_end = [](Task<Status> what, bool* is_done) -> Task<void> {
      EXPECT_TRUE(co_await what);
      *is_done = true;
    };
    bool is_done = false;
    cluster_.spawn(mount, note_end(std::move(task), &is_done));
    cluster_.simulation().run_until([&] { return is_done || is_over(); }, 100s);
    return is_done;
  }

  Cluster& cluster_;
  std::map<std::string, std::vector<std::string>> allowed_;
  std::map<std::string, std::uint64_t> synced_size_;
};

struct Case {
  const char* name;
  std::size_t mounts;  // 1: embedded
  void (*tell)(Story&);
};

class LoggedDataCutTest : public testing::TestWithParam<Case> {};

TEST_P(LoggedDataCutTest, WhatWasSyncedStaysAndWhatHasGoneStaysAway) {
  bool is_cut = true;
  for (std::uint64_t cut = 0; is_cut; cut += by_tier({.brief = 5, .usual = 1})) {
    ASSERT_LT(cut, 1000u);
    ClusterOptions options;
    options.seed = cut + 1;
    options.mounts = GetParam().mounts;
    options.embedded = options.mounts == 1;
    Cluster cluster(options);
    cluster.start();
    cluster.disk().cut_power_after(cut);
    Story story(cluster);
    GetParam().tell(story);
    is_cut = cluster.disk().power_was_cut();
    cluster.disk().never_cut_power();
    if (!is_cut) cluster.power_cut();
    for (std::size_t i = 0; i < cluster.mounts(); ++i) {
      if (cluster.is_up(i)) cluster.crash_mount(i);
    }
    cluster.wait_until_all_up(100s);
    story.expect_as_told(&cluster.kernel(0), absl::StrCat(" after a power cut at change ", cut));
    if (HasFatalFailure()) return;
    for (std::size_t i = 0; i < cluster.mounts(); ++i) ASSERT_TRUE(cluster.stop_mount(i));
    ASSERT_THAT(cluster.check(), IsEmpty()) << "power cut at change " << cut;
  }
}

INSTANTIATE_TEST_SUITE_P(
    Stories, LoggedDataCutTest,
    testing::Values(Case{"Overwrite", 1,
                         [](Story& story) {
                           story.write(0, {"file", 'a'});
                           story.write(0, {"file", 'b'});
                           story.write(0, {.path = "file", .letter = 'c', .data_only = true});
                         }},
                    Case{"OverwriteInTheBackground", 1,
                         [](Story& story) {
                           story.write(0, {"file", 'a'});
                           story.write(0, {.path = "file", .letter = 'b', .synced = false});
                           story.write_back();
                           story.write(0, {"file", 'c', 0, 1});
                         }},
                    Case{"OverwriteElsewhere", 2,
                         [](Story& story) {
                           story.write(0, {"file", 'a'});
                           story.write(1, {"file", 'b'});
                         }},
                    Case{"OutgrowSmallBlocks", 1,
                         [](Story& story) {
                           story.write(0, {"file", 'a'});
                           story.write(0, {"file", 'b', 0, 100'000});
                         }},
                    Case{"GrowAfterTruncation", 1,
                         [](Story& story) {
                           story.write(0, {"file", 'a'});
                           story.truncate(0, "file", 5000);
                           story.write(0, {.path = "file",
                                           .letter = 'b',
                                           .offset = 7000,
                                           .size = 1000,
                                           .synced = false});
                           story.write_back();
                         }},
                    Case{"UseFreedBlocks", 1,
                         [](Story& story) {
                           story.write(0, {"file", 'a'});
                           story.truncate(0, "file", 0);
                           story.write(0, {.path = "new", .letter = 'n', .synced = false});
                           story.write_back();
                         }},
                    Case{"UseFreedBlocksElsewhere", 2,
                         [](Story& story) {
                           story.write(0, {"file", 'a'});
                           story.truncate(0, "file", 0);
                           story.write(1, {"file", 'b', 0, 1});
                           // Truncation there needs the allocation group of its blocks.
                           story.write(0, {"other", 'o'});
                           story.truncate(1, "other", 0);
                           story.write(1, {"new", 'n'});
                         }}),
    [](const auto& param_info) { return std::string(param_info.param.name); });

}  // namespace
}  // namespace plumeria::sim::logged_data_test
