// Files that come and go leave nothing on the disk that the next ones do not use.
#include <absl/strings/str_cat.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "schema/format/alloc_group.h"
#include "schema/format/layout.h"
#include "sim/cluster/cluster.h"
#include "sim/scenarios/test_write_file.h"

namespace plumeria::sim::reuse_test {
namespace {

using testing::IsEmpty;

// More than one allocation group has inodes for.
constexpr std::uint64_t files = format::units_per_alloc_group(format::Unit::inode) * 5 / 4;

Task<Status> make_files(Kernel* kernel, std::string directory = "", std::uint64_t count = files) {
  OpenFlags flags;
  flags.writable = flags.create = true;
  for (std::uint64_t i = 0; i < count; ++i) {
    CO_TRY(const Descriptor file,
           co_await kernel->open(absl::StrCat(directory, "f", i), flags, 0644));
    CO_TRY_STATUS(co_await kernel->close(file));
  }
  co_return co_await kernel->sync();
}
Task<Status> remove_files(Kernel* kernel) {
  for (std::uint64_t i = 0; i < files; ++i) {
    CO_TRY_STATUS(co_await kernel->unlink(absl::StrCat("f", i)));
  }
  co_return co_await kernel->sync();
}

TEST(ReuseTest, InodesOfRemovedFilesAreTakenAgain) {
  ClusterOptions options;
  options.embedded = true;
  options.mounts = 1;
  options.cache_size = 128ull << 20;
  options.log_size = 64ull << 20;
  Cluster cluster(options);
  cluster.start();
  for (int round = 0; round < 3; ++round) {
    ASSERT_TRUE(cluster.run(0, make_files(&cluster.kernel(0))));
    ASSERT_TRUE(cluster.run(0, remove_files(&cluster.kernel(0))));
  }
  ASSERT_TRUE(cluster.stop_mount(0));
  EXPECT_THAT(cluster.check(), IsEmpty());
  // The allocation group that is in use is filled first, then the one that has become empty.
  const std::size_t written = cluster.disk().blocks(Segment{format::inode_segment}).size();
  EXPECT_GT(written, files);
  EXPECT_LE(written, 2 * format::units_per_alloc_group(format::Unit::inode) + 1);
}

TEST(ReuseTest, InodesOfFilesThatAnotherMountRemovedAreTakenAgain) {
  Cluster cluster({.mounts = 2, .log_size = 64u << 20, .cache_size = 128u << 20});
  cluster.start();
  for (int round = 0; round < 2; ++round) {
    ASSERT_TRUE(cluster.run(0, make_files(&cluster.kernel(0))));
    if (round == 0) CHECK(cluster.run(1, remove_files(&cluster.kernel(1))));
    cluster.simulation().run_for(10s);
  }
  ASSERT_TRUE(cluster.stop_mount(0));
  EXPECT_LE(cluster.disk().blocks(Segment{format::inode_segment}).size(),
            2 * format::units_per_alloc_group(format::Unit::inode) + 1);
}

TEST(ReuseTest, SmallBlocksOfRemovedFilesAreTakenAgain) {
  constexpr std::uint64_t alloc_group = format::units_per_alloc_group(format::Unit::small_block);
  constexpr std::uint64_t count = alloc_group / format::small_count + 10;
  Cluster cluster({.mounts = 1, .embedded = true, .log_size = 64u << 20});
  cluster.start();
  Kernel& kernel = cluster.kernel(0);
  for (int round = 0; round < 3; ++round) {
    for (std::uint64_t i = 0; i < count; ++i) {
      ASSERT_TRUE(cluster.run(0, write_file(&kernel, absl::StrCat(i), Bytes(format::small_limit))));
    }
    cluster.simulation().run_for(3s);
    for (std::uint64_t i = 0; i < count; ++i)
      ASSERT_TRUE(cluster.run(0, kernel.unlink(absl::StrCat(i))));
    cluster.simulation().run_for(3s);
  }
  EXPECT_LE(cluster.disk().blocks(Segment{format::small_segment}).size(), 2 * alloc_group);
}

// Files with a segment each, which are removed faster than the disk flushes.
class LargeFilesTest : public testing::Test {
 protected:
  static constexpr std::size_t count = 100;

  LargeFilesTest() {
    cluster_.start();
    for (std::size_t i = 0; i < count; ++i) {
      CHECK(cluster_.run(0, write_file(&kernel(), absl::StrCat(i), Bytes(70'000, std::byte{1}))));
    }
    cluster_.simulation().run_for(3s);
    CHECK(segments() == count);
  }
  Kernel& kernel() { return cluster_.kernel(0); }
  std::size_t segments() {
    auto listing = cluster_.inspection().list_segments(Segment{0}, 10 * count);
    const auto all = cluster_.simulation().run(cluster_.inspector(), std::move(listing)).value();
    return std::ranges::count_if(all,
                                 [](Segment one) { return format::is_data_segment(raw(one)); });
  }
  void remove_all(Duration pause = 1s) {
    for (std::size_t i = 0; i < count; ++i)
      CHECK(cluster_.run(0, kernel().unlink(absl::StrCat(i))));
    cluster_.simulation().run_for(pause);
  }

  Cluster cluster_{
      {.mounts = 1, .embedded = true, .disk = {.flush_time_min = 10ms, .flush_time_max = 10ms}}};
};

TEST_F(LargeFilesTest, ShareTheFlushesThatFreeThem) {
  const std::uint64_t before = cluster_.disk().flushes();
  remove_all();
  EXPECT_EQ(segments(), 0u);
  EXPECT_LT(cluster_.disk().flushes() - before, count / 4);
}

TEST_F(LargeFilesTest, OneThatTheDiskRefusesToFreeHoldsUpNoOtherAndGoesLater) {
  cluster_.disk().fail_next(DiskOperation::discard, Errc::io, 3);
  remove_all();
  EXPECT_LE(segments(), 3u);
  cluster_.simulation().run_for(6s);
  EXPECT_EQ(segments(), 0u);
  ASSERT_TRUE(cluster_.stop_mount(0));
  EXPECT_THAT(cluster_.check(), IsEmpty());
}

TEST_F(LargeFilesTest, AreFreedBeforeTheirMountEnds) {
  remove_all(0s);
  ASSERT_TRUE(cluster_.stop_mount(0));
  EXPECT_EQ(segments(), 0u);
}

std::size_t data_segments(Cluster& cluster) {
  const auto holds_data = [](Segment segment) { return format::is_data_segment(raw(segment)); };
  return std::ranges::count_if(cluster.disk().segments(), holds_data);
}

enum class Mishap { power_cut, error };

// Removes files whose segments are freed together, with a mishap after 0, 1, 2, ... steps of the
// disk. No file that is left lacks its bytes, and no segment is left without a file.
void free_together_despite(Mishap mishap) {
  constexpr int count = 5;
  const Bytes content(70'000, std::byte{1});
  bool came = true;
  for (std::uint64_t round = 0; came; ++round) {
    SCOPED_TRACE(round);
    Cluster cluster({.seed = 1 + round, .mounts = 1, .embedded = true});
    cluster.start();
    for (int i = 0; i < count; ++i) {
      ASSERT_TRUE(cluster.run(0, write_file(&cluster.kernel(0), absl::StrCat(i), content)));
    }
    cluster.simulation().run_for(3s);
    const std::uint64_t steps = round / 4;
    if (mishap == Mishap::power_cut) cluster.disk().cut_power_after(steps);
    if (mishap == Mishap::error) cluster.disk().fail_after(steps, /*done=*/round % 2 == 0);
    for (int i = 0; i < count && cluster.is_up(0); ++i) {
      (void)cluster.try_run(0, cluster.kernel(0).unlink(absl::StrCat(i)));
    }
    cluster.simulation().run_for(1s);
    came = mishap == Mishap::error ? !cluster.disk().call_failure_off()
                                   : cluster.disk().power_was_cut();
    ASSERT_TRUE(came || steps > count);
    cluster.disk().never_cut_power();
    if (!cluster.disk().power_was_cut()) cluster.power_cut();
    cluster.wait_until_all_up(100s);
    cluster.simulation().run_for(1s);
    std::size_t left = 0;
    for (int i = 0; i < count; ++i) {
      const auto file = cluster.run(0, cluster.kernel(0).open(absl::StrCat(i), {}, 0));
      if (!file) continue;
      ++left;
      EXPECT_TRUE(cluster.run(0, cluster.kernel(0).pread(*file, 0, 80'000)).value() == content);
    }
    EXPECT_EQ(data_segments(cluster), left);
    ASSERT_TRUE(cluster.stop_mount(0));
    EXPECT_THAT(cluster.check(), IsEmpty());
  }
}

TEST(ReuseTest, FreeingManySegmentsSurvivesAPowerCut) { free_together_despite(Mishap::power_cut); }
TEST(ReuseTest, FreeingManySegmentsSurvivesAnError) { free_together_despite(Mishap::error); }

TEST(ReuseTest, WhatADeadMountLeavesIsFreedHoweverManyMountsThereAre) {
  constexpr std::size_t mounts = 70;
  Cluster cluster({.mounts = mounts, .silence_limit = {}});
  cluster.start();
  for (std::size_t i = 0; i < mounts; ++i) {
    Kernel& kernel = cluster.kernel(i);
    ASSERT_TRUE(cluster.run(i, write_file(&kernel, "open", Bytes(70'000, std::byte{1}))));
    ASSERT_TRUE(cluster.run(i, kernel.open("open", {}, 0)));
    ASSERT_TRUE(cluster.run(i, kernel.unlink("open")));
    ASSERT_TRUE(cluster.run(i, kernel.sync()));
  }
  ASSERT_EQ(data_segments(cluster), mounts);
  for (std::size_t i = 1; i < mounts; ++i) cluster.crash_mount(i);
  cluster.simulation().run_for(20s);
  EXPECT_EQ(data_segments(cluster), 1u);
}

// Each block of the list that gets an entry is logged whole then.
TEST(ReuseTest, OrphansAreAdoptedIntoAListWhoseFreePlacesAreScattered) {
  constexpr std::size_t blocks = 20, per_block = format::orphans_per_block;
  Cluster cluster({.mounts = 2, .silence_limit = {}});
  cluster.start();
  const auto make_orphans = [&](std::size_t mount, std::size_t count) {
    Kernel& kernel = cluster.kernel(mount);
    std::vector<Descriptor> open;
    while (open.size() < count) {
      open.push_back(
          cluster.run(mount, kernel.open("f", {.writable = true, .create = true}, 0600)).value());
      CHECK(cluster.run(mount, kernel.unlink("f")));
    }
    CHECK(cluster.run(mount, kernel.sync()));
    return open;
  };
  const std::vector<Descriptor> open = make_orphans(0, blocks * per_block);
  for (std::size_t i = 0; i < 2 * per_block; ++i) {
    ASSERT_TRUE(cluster.run(0, cluster.kernel(0).close(open[i % blocks * per_block + i / blocks])));
  }
  ASSERT_TRUE(cluster.run(0, make_files(&cluster.kernel(0), "", 3000)));  // a checkpoint
  make_orphans(1, per_block);
  cluster.crash_mount(1);
  cluster.simulation().run_for(15s);
  ASSERT_TRUE(cluster.stop_mount(0));
  EXPECT_THAT(cluster.check(), IsEmpty());
}

// A file that grew slowly in a busy store. Each allocation group is logged whole.
TEST(ReuseTest, AFileIsFreedWhosePartsAreInAsManyAllocGroupsAsCanBe) {
  Cluster cluster({.mounts = 1, .embedded = true});
  for (std::uint64_t alloc_group = 0; alloc_group < 2 + format::small_count; ++alloc_group) {
    cluster.start();
    Kernel& kernel = cluster.kernel(0);
    const Bytes page(format::block_size, std::byte{1});
    ASSERT_TRUE(cluster.run(
        0, alloc_group == 0   ? write_file(&kernel, "f", Bytes(1))
           : alloc_group == 1 ? kernel.setxattr("f", "user.a", Bytes(1), 0)
                              : write_file(&kernel, "f", page, (alloc_group - 2) * page.size())));
    ASSERT_TRUE(cluster.stop_mount(0));
    const format::BlockId id = format::alloc_group_block(alloc_group);
    Bytes block = cluster.disk().peek({Segment{id.segment}, id.offset()}, format::block_size);
    for (const auto unit : {format::Unit::directory_block, format::Unit::small_block}) {
      while (const auto free = format::AllocGroupView(block).find_free(unit, 0)) {
        format::AllocGroupEditor(block).set_used(unit, *free, true);
      }
    }
    format::seal(block, id);
    cluster.disk().poke({Segment{id.segment}, id.offset()}, block);
  }
  cluster.start();
  const InodeNumber inode = cluster.run(0, cluster.kernel(0).stat("f")).value().inode;
  ASSERT_TRUE(cluster.run(0, cluster.kernel(0).unlink("f")));
  cluster.simulation().run_for(1s);
  EXPECT_FALSE(cluster.run(0, cluster.mount(0).operations().getattr(inode)));
}

TEST(ReuseTest, AnEmptyOrphanListIsReadAgainOnlyWhenItWasUsed) {
  constexpr std::size_t blocks = 6;
  Cluster cluster({.mounts = 2});
  const auto die_with_orphans = [&](std::size_t count, std::size_t size) {
    cluster.start();
    Kernel& kernel = cluster.kernel(1);
    for (std::size_t i = 0; i < count; ++i) {
      CHECK(cluster.run(1, write_file(&kernel, "f", Bytes(size, std::byte{1}))));
      CHECK(cluster.run(1, kernel.open("f", {}, 0)));
      CHECK(cluster.run(1, kernel.unlink("f")));
    }
    CHECK(cluster.run(1, kernel.sync()));
    cluster.crash_mount(1);
    CHECK(!cluster.run(0, cluster.kernel(0).stat("f")));  // That ends the silent lease.
    cluster.simulation().run_for(60s);
  };
  die_with_orphans(blocks * format::orphans_per_block, 1);
  const std::uint64_t before = cluster.network().count().bytes;
  cluster.simulation().run_for(5s);
  EXPECT_LT(cluster.network().count().bytes - before, blocks * format::block_size);
  die_with_orphans(1, 70'000);
  EXPECT_EQ(data_segments(cluster), 0u);
}

TEST(ReuseTest, InodesAndSmallBlocksFromTwoAllocGroupsCostNoMoreMessages) {
  constexpr std::uint64_t count = 50;
  const auto messages = [](std::vector<format::Unit> lacking_by_alloc_group) {
    Cluster cluster({.mounts = 1});
    cluster.start();
    for (std::uint64_t alloc_group = 0; alloc_group < lacking_by_alloc_group.size();
         ++alloc_group) {
      const format::BlockId id = format::alloc_group_block(alloc_group);
      Bytes block = cluster.disk().peek({Segment{id.segment}, id.offset()}, format::block_size);
      if (alloc_group > 0) format::format_alloc_group(block, alloc_group, 1);
      while (const auto free =
                 format::AllocGroupView(block).find_free(lacking_by_alloc_group[alloc_group], 0)) {
        format::AllocGroupEditor(block).set_used(lacking_by_alloc_group[alloc_group], *free, true);
      }
      format::seal(block, id);
      cluster.disk().poke({Segment{id.segment}, id.offset()}, block);
    }
    for (std::uint64_t i = 0; i < count; ++i) {
      CHECK(cluster.run(0, write_file(&cluster.kernel(0), absl::StrCat(i), Bytes(8000))));
      CHECK(cluster.run(0, cluster.kernel(0).sync()));
    }
    return cluster.network().count().sent;
  };
  EXPECT_LT(messages({format::Unit::small_block, format::Unit::inode}), messages({}) + count);
}

TEST(ReuseTest, ASegmentThatCouldNotBeEmptiedLeavesTheOrphanList) {
  Cluster cluster({.mounts = 1, .embedded = true});
  cluster.start();
  cluster.disk().fail_next(DiskOperation::discard, Errc::io);
  (void)cluster.run(0, write_file(&cluster.kernel(0), "f", Bytes(70'000, std::byte{1})));
  (void)cluster.run(0, cluster.kernel(0).sync());
  cluster.simulation().run_for(6s);
  ASSERT_TRUE(cluster.stop_mount(0));
  const Bytes list =
      cluster.disk().peek({Segment{format::orphan_segment(0)}, 0}, format::block_size);
  ASSERT_EQ(format::type_of(list), format::BlockType::orphan_list);
  EXPECT_EQ(format::orphan_at(list, 0).kind, format::OrphanKind::none);
}

TEST(ReuseTest, AnAllocGroupThatBecomesZerosUnderItsMountIsNotTakenForEmpty) {
  const Bytes old(8192, std::byte{1});
  Cluster cluster({.mounts = 2});
  cluster.start();
  Kernel& kernel = cluster.kernel(0);
  for (const char* name : {"kept", "removed"}) {
    ASSERT_TRUE(cluster.run(0, write_file(&kernel, name, old)));
    ASSERT_TRUE(cluster.run(0, kernel.sync()));
  }
  const auto inode = cluster.run(0, kernel.stat("kept")).value().inode;
  ASSERT_TRUE(cluster.run(1, cluster.kernel(1).unlink("removed")));
  cluster.simulation().run_for(12s);  // It is freed, under the allocation group's lock.
  ASSERT_TRUE(cluster.stop_mount(1));
  const auto alloc_group =
      format::alloc_group_block(format::alloc_group_of(format::Unit::inode, raw(inode)));
  cluster.disk().poke({Segment{alloc_group.segment}, alloc_group.offset()},
                      Bytes(format::block_size));

  ASSERT_TRUE(cluster.run(0, write_file(&kernel, "new", Bytes(60'000, std::byte{2}))));
  ASSERT_TRUE(cluster.stop_mount(0));
  cluster.start();
  const Descriptor kept = cluster.run(0, cluster.kernel(0).open("kept", {}, 0)).value();
  EXPECT_TRUE(cluster.run(0, cluster.kernel(0).pread(kept, 0, 10'000)).value() == old);
}

TEST(ReuseTest, NothingIsMovedIntoARemovedDirectoryWhoseParentIsFree) {
  Cluster cluster({.mounts = 1, .embedded = true});
  cluster.start();
  Kernel& kernel = cluster.kernel(0);
  fs::Operations& operations = cluster.mount(0).operations();
  for (const char* path : {"above", "above/gone", "moved"}) {
    ASSERT_TRUE(cluster.run(0, kernel.mkdir(path, 0755)));
  }
  const InodeNumber above = cluster.run(0, kernel.stat("above")).value().inode;
  const Kernel::Used gone = cluster.run(0, kernel.open_path("above/gone")).value();
  for (const char* path : {"above/gone", "above"}) ASSERT_TRUE(cluster.run(0, kernel.rmdir(path)));
  cluster.simulation().run_for(1s);
  ASSERT_FALSE(cluster.run(0, operations.getattr(above)));
  const auto moved = cluster.run(0, operations.rename(fs::root_inode, "moved", gone, "new", 0, {}));
  ASSERT_FALSE(moved);
  EXPECT_EQ(moved.error().code, Errc::no_entry);
}

TEST(ReuseTest, AfterAnHourAMountKeepsOnlyTheLocksOfWhatItsKernelKnows) {
  Cluster cluster({.mounts = 1, .lease = 60s});
  cluster.start();
  ASSERT_TRUE(cluster.run(0, make_files(&cluster.kernel(0), "", 100)));
  std::vector<Descriptor> in_use;
  for (int i = 0; i < 20; ++i) {
    in_use.push_back(cluster.run(0, cluster.kernel(0).open(absl::StrCat("f", i), {}, 0)).value());
  }
  cluster.kernel(0).drop_caches();
  const auto held = [&cluster] { return cluster.server().locks().status().locks; };
  const std::uint64_t at_first = held();  // with those of free inodes
  cluster.simulation().run_for(29min);
  EXPECT_EQ(held(), at_first);
  cluster.simulation().run_for(33min);
  EXPECT_GT(at_first, 150u);
  EXPECT_THAT(held(), testing::AllOf(testing::Gt(20u), testing::Lt(30u)));
  for (const Descriptor file : in_use) ASSERT_TRUE(cluster.run(0, cluster.kernel(0).close(file)));
  ASSERT_TRUE(cluster.run(0, make_files(&cluster.kernel(0), "later", 100)));
  ASSERT_TRUE(cluster.stop_mount(0));
  EXPECT_THAT(cluster.check(), IsEmpty());
}

TEST(ReuseTest, AnIdleMountKeepsItsAllocGroupForItself) {
  Cluster cluster({.mounts = 2, .lease = 60s});
  cluster.start();
  ASSERT_TRUE(cluster.run(0, make_files(&cluster.kernel(0), "a", 1)));
  cluster.simulation().run_for(62min);
  ASSERT_TRUE(cluster.run(1, make_files(&cluster.kernel(1), "b", 1)));
  EXPECT_EQ(cluster.mount(0).may_use({lock::LockClass::alloc_group, 0}), lock::Mode::exclusive);
}

TEST(ReuseTest, NoAllocGroupIsPassedOverForThoseWhoWantItAtOnce) {
  constexpr std::uint64_t makers = 4;
  ClusterOptions options;
  options.mounts = 1;
  options.log_size = 64ull << 20;
  Cluster cluster(options);
  cluster.start();
  std::uint64_t done = 0;
  const auto make = [](Kernel* kernel, std::string directory, std::uint64_t* ended) -> Task<void> {
    EXPECT_TRUE(co_await kernel->mkdir(directory, 0755));
    EXPECT_TRUE(co_await make_files(kernel, directory + "/", files / makers));
    ++*ended;
  };
  for (std::uint64_t i = 0; i < makers; ++i) {
    cluster.spawn(0, make(&cluster.kernel(0), absl::StrCat("directory", i), &done));
  }
  ASSERT_TRUE(cluster.simulation().run_until([&] { return done == makers; }, 1h));
  ASSERT_TRUE(cluster.run(0, cluster.kernel(0).sync()));
  EXPECT_LT(cluster.disk().blocks(Segment{format::inode_segment}).back(),
            2 * format::units_per_alloc_group(format::Unit::inode));
}

// The numbers of removed inodes are free, but their locks stay with the mount that removed them.
// Where both mounts work in one directory, it would take a second to fetch all other locks of the
// allocation group before one of these is found.
TEST(ReuseTest, InodesThatOthersRemovedAreNotInTheWay) {
  constexpr int removed = 200;
  ClusterOptions options;
  options.mounts = 2;
  Cluster cluster(options);
  cluster.start();
  for (int i = 0; i < removed; ++i) {
    ASSERT_TRUE(cluster.run(0, write_file(&cluster.kernel(0), absl::StrCat("f", i), Bytes(1))));
  }
  for (int i = 0; i < removed; ++i) {
    ASSERT_TRUE(cluster.run(1, cluster.kernel(1).unlink(absl::StrCat("f", i))));
  }
  // The allocation group is this mount's again, and then nobody's.
  ASSERT_TRUE(cluster.run(0, write_file(&cluster.kernel(0), "old", Bytes(1))));
  ASSERT_TRUE(cluster.stop_mount(0));
  cluster.start_mount(0);
  cluster.wait_until_all_up(10s);
  ASSERT_TRUE(cluster.run(0, cluster.kernel(0).stat("")));

  ASSERT_TRUE(cluster.run(0, write_file(&cluster.kernel(0), "new", Bytes(1))));
  EXPECT_LT(cluster.mount(0).status().clerk.locks_exclusive, 1000u);
}

TEST(ReuseTest, InodesThatOthersRemovedComeBackManyAtATime) {
  ClusterOptions options;
  options.mounts = 2;
  options.cache_size = 128ull << 20;
  options.log_size = 64ull << 20;
  Cluster cluster(options);
  cluster.start();
  ASSERT_TRUE(cluster.run(0, make_files(&cluster.kernel(0))));
  ASSERT_TRUE(cluster.run(1, remove_files(&cluster.kernel(1))));
  const clerk::ClerkStatus before = cluster.mount(0).status().clerk;
  ASSERT_TRUE(cluster.run(0, make_files(&cluster.kernel(0))));
  const clerk::ClerkStatus after = cluster.mount(0).status().clerk;
  EXPECT_LT(after.requests - before.requests, 4 * files);
  EXPECT_LT(after.messages_sent - before.messages_sent, files / 20);
}

// Otherwise the allocation group's lock would bounce between the mounts for each file, and so would
// the locks of its free inodes, before either mount has used one.
TEST(ReuseTest, TwoMountsThatTakeFromOneAllocGroupPart) {
  constexpr std::uint64_t per_alloc_group = format::units_per_alloc_group(format::Unit::inode),
                          count = 500;
  ClusterOptions options;
  options.mounts = 2;
  options.cache_size = 128ull << 20;
  options.log_size = 64ull << 20;
  Cluster cluster(options);
  cluster.start();
  const auto alloc_group_of = [&](const char* path) {
    return raw(cluster.run(0, cluster.kernel(0).stat(path)).value().inode) / per_alloc_group;
  };
  ASSERT_TRUE(cluster.run(0, make_files(&cluster.kernel(0), "first", 1)));
  ASSERT_TRUE(cluster.run(1, make_files(&cluster.kernel(1), "second", 2)));
  // So the first has the allocation group of the second at hand when its own is full.
  ASSERT_TRUE(cluster.run(0, cluster.kernel(0).unlink("secondf0")));
  ASSERT_TRUE(cluster.run(0, make_files(&cluster.kernel(0))));
  ASSERT_EQ(alloc_group_of(absl::StrCat("f", files - 1).c_str()), alloc_group_of("secondf1"));
  ASSERT_TRUE(cluster.run(0, remove_files(&cluster.kernel(0))));

  const std::uint64_t before = cluster.mount(1).status().clerk.requests;
  int done = 0;
  const auto make = [](Kernel* kernel, std::string prefix, int* ended) -> Task<void> {
    EXPECT_TRUE(co_await make_files(kernel, std::move(prefix), count));
    ++*ended;
  };
  cluster.spawn(0, make(&cluster.kernel(0), "a", &done));
  cluster.spawn(1, make(&cluster.kernel(1), "b", &done));
  ASSERT_TRUE(cluster.simulation().run_until([&] { return done == 2; }, 1min));
  EXPECT_LT(cluster.mount(1).status().clerk.requests - before, 8 * count);
  EXPECT_NE(alloc_group_of("af499"), alloc_group_of("bf499"));
}

// Blocks must not be taken again before the record that freed them is durable. With more of them
// than an allocation group has, no other allocation group may be taken for full.
TEST(ReuseTest, BlocksFreedLatelyFillTheirOwnAllocGroupAlone) {
  constexpr std::uint64_t size = 60'000, large_files = 1200;
  static_assert(size / 4096 * large_files >
                format::units_per_alloc_group(format::Unit::small_block));
  ClusterOptions options;
  options.embedded = true;
  options.mounts = 1;
  options.cache_size = 128ull << 20;
  options.log_size = 64ull << 20;
  Cluster cluster(options);
  cluster.start();
  Kernel& kernel = cluster.kernel(0);
  for (std::uint64_t i = 0; i < large_files; ++i) {
    ASSERT_TRUE(cluster.run(0, write_file(&kernel, absl::StrCat("f", i), Bytes(size))));
  }
  ASSERT_TRUE(cluster.run(0, kernel.sync()));
  for (std::uint64_t i = 0; i < large_files; ++i) {
    ASSERT_TRUE(cluster.run(0, kernel.unlink(absl::StrCat("f", i))));
  }
  ASSERT_TRUE(cluster.run(0, write_file(&kernel, "new", Bytes(size))));
  ASSERT_TRUE(cluster.run(0, kernel.sync()));
  ASSERT_TRUE(cluster.stop_mount(0));
  EXPECT_THAT(cluster.check(), IsEmpty());
  // Files that are written back side by side, up to 32, may each begin an allocation group.
  EXPECT_LT(cluster.disk().blocks(Segment{format::alloc_group_segment}).back(), 40u);
}

}  // namespace
}  // namespace plumeria::sim::reuse_test
