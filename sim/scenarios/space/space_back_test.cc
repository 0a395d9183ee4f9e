// The space of removed files comes back for files of any size, and no replay undoes a removal.
#include <absl/strings/str_cat.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <functional>
#include <set>

#include "file_system/fs/locks.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/fault.h"
#include "schema/format/alloc_group.h"
#include "schema/format/layout.h"
#include "sim/cluster/cluster.h"
#include "sim/cluster/snapshot_look.h"
#include "sim/scenarios/test_slots.h"
#include "sim/scenarios/test_write_file.h"

namespace plumeria::sim::space_back_test {
namespace {

using testing::AllOf;
using testing::Ge;
using testing::IsEmpty;
using testing::Lt;
using testing::Not;

constexpr std::uint64_t reserve = 16u << 20, room = 2u << 20;

// Stops at the first error. Returns how many files there are; the last may lack its content.
Task<int> make_files(Kernel* kernel, std::string prefix, int count, std::size_t size) {
  for (int i = 0; i < count; ++i) {
    const std::string name = absl::StrCat(prefix, i);
    OpenFlags flags;
    flags.writable = flags.create = true;
    const auto file = co_await kernel->open(name, flags, 0644);
    if (!file) co_return i;
    Bytes content(size, std::byte{7});
    const auto written = co_await kernel->pwrite(*file, 0, std::move(content));
    (void)co_await kernel->close(*file);
    if (!written) co_return i + 1;
  }
  co_return count;
}

Task<Status> remove_files(Kernel* kernel, std::string prefix, int count) {
  for (int i = 0; i < count; ++i) CO_TRY_STATUS(co_await kernel->unlink(absl::StrCat(prefix, i)));
  co_return Status();
}

class SpaceBackTest : public testing::Test {
 protected:
  ~SpaceBackTest() override { plant(Fault::none); }

  // Starts a cluster whose disk has `room` bytes for files.
  void start(ClusterOptions options = {}) {
    options.silence_limit = {};  // Nothing is given back while a mount is silent.
    cluster_.emplace(options).start();
    run_for(1s);
    if (options.store == StoreKind::disk) {
      cluster_->disk().set_capacity(cluster_->disk().used_bytes() + reserve + room);
    }
  }
  void run_for(Duration time) { cluster_->simulation().run_for(time); }
  Kernel& kernel(std::size_t mount) { return cluster_->kernel(mount); }
  int make(std::size_t mount, std::string prefix, int count, std::size_t size = 1) {
    const int made = cluster_->run(mount, make_files(&kernel(mount), prefix, count, size));
    EXPECT_TRUE(cluster_->run(mount, kernel(mount).sync()));
    return made;
  }
  int fill(std::size_t mount, std::size_t size = 1) { return make(mount, "f", 100'000, size); }
  void remove(std::size_t mount, std::string prefix, int count) {
    EXPECT_TRUE(cluster_->run(mount, remove_files(&kernel(mount), prefix, count)));
  }
  Status write_large(std::size_t mount, std::string name = "large",
                     std::size_t size = room * 3 / 4) {
    return cluster_->run(mount, write_file(&kernel(mount), name, Bytes(size, std::byte{7})));
  }
  std::size_t inodes_on_disk() {
    return cluster_->disk().blocks(Segment{format::inode_segment}).size();
  }
  fs::FileSystemStatistics statfs(std::size_t mount) {
    return cluster_->run(mount, cluster_->mount(mount).operations().statfs()).value();
  }
  // Stops all mounts, and returns what fsck finds.
  std::vector<std::string> finish() {
    for (std::size_t i = 0; i < cluster_->mounts(); ++i) {
      if (!cluster_->is_up(i)) continue;
      EXPECT_TRUE(cluster_->stop_mount(i));
    }
    EXPECT_TRUE(cluster_->backend().finish());
    return cluster_->check();
  }

  // Starts a cluster with much space, in which each mount has a directory named by its index.
  void start_many(std::size_t mounts) {
    start({.mounts = mounts, .checks_locks = false});
    cluster_->disk().set_capacity(1u << 30);
    for (std::size_t i = 0; i < mounts; ++i) {
      EXPECT_TRUE(cluster_->run(i, kernel(i).mkdir(absl::StrCat(i), 0755)));
    }
  }
  void leave_free(std::uint64_t bytes) {
    cluster_->disk().set_capacity(cluster_->disk().used_bytes() + reserve + bytes);
  }
  clerk::ClerkStatus clerk_of(std::size_t mount) { return cluster_->mount(mount).status().clerk; }
  std::optional<std::size_t> holder_of(lock::LockName name) {
    for (std::size_t i = 0; i < cluster_->mounts(); ++i) {
      if (cluster_->is_up(i) && cluster_->mount(i).may_use(name) != lock::Mode::none) return i;
    }
    return std::nullopt;
  }
  // Eight mounts, from that of slot `first` on, make and remove files. Then space becomes scarce,
  // which each of them notices within about 5 s.
  void remove_on_eight_mounts(std::uint32_t first, int count, std::size_t size) {
    for (std::uint32_t slot = first; slot < first + 8; ++slot) {
      const std::size_t mount = mount_in_slot(*cluster_, slot);
      const std::string prefix = absl::StrCat(mount, "/");
      remove(mount, prefix, make(mount, prefix, count, size));
    }
    run_for(1s);
    leave_free(1u << 20);
  }

  // The log of mount 1 has the creation of files that mount 0 removes. Then mount 1 dies.
  std::vector<std::string> creator_dies_after_the_discard() {
    start({.log_size = 8u << 20});
    make(1, "f", 100);
    remove(0, "f", 100);
    run_for(3s);
    EXPECT_LT(inodes_on_disk(), 50u);
    cluster_->crash_mount(1);
    run_for(5s);
    return finish();
  }

  // Crashes the mount, and keeps its log from being replayed until the result is called.
  std::function<void()> crash_with_unreadable_log(std::size_t mount) {
    const std::uint32_t slot = cluster_->mount(mount).status().clerk.join_result.slot;
    const Address headers{Segment{format::log_segment(slot)}, 0};
    cluster_->crash_mount(mount);
    run_for(100ms);
    const Bytes intact = cluster_->disk().peek(headers, 2 * format::block_size);
    cluster_->disk().poke(headers, Bytes(intact.size(), std::byte{1}));
    return [this, headers, intact] { cluster_->disk().poke(headers, intact); };
  }

  // Mount 1 has answered a broadcast that still waits for the dead mount 2. It creates files that
  // mount 0 removes, and its lease ends before it gets the broadcast's lock again.
  std::vector<std::string> creator_dies_between_two_broadcasts() {
    start({.mounts = 3, .log_size = 8u << 20});
    make(0, "old", 60);
    const auto let_holder_be_recovered = crash_with_unreadable_log(2);
    remove(0, "old", 60);
    run_for(1s);
    make(1, "new", 60);
    remove(0, "new", 60);
    run_for(1s);
    const auto let_creator_be_recovered = crash_with_unreadable_log(1);
    run_for(3s);
    let_holder_be_recovered();
    run_for(8s);
    let_creator_be_recovered();
    run_for(12s);
    return finish();
  }

  std::optional<Cluster> cluster_;
};

TEST_F(SpaceBackTest, NoLogBringsBackAnInodeThatWasDiscarded) {
  EXPECT_THAT(creator_dies_after_the_discard(), IsEmpty());
  plant(Fault::discard_before_trim);
  EXPECT_THAT(creator_dies_after_the_discard(), Not(IsEmpty()));
}

TEST_F(SpaceBackTest, NotEvenTheLogOfAMountThatHasJustAnsweredABroadcast) {
  EXPECT_THAT(creator_dies_between_two_broadcasts(), IsEmpty());
  EXPECT_LT(inodes_on_disk(), 50u);
  plant(Fault::broadcast_without_guard);
  EXPECT_THAT(creator_dies_between_two_broadcasts(), Not(IsEmpty()));
}

TEST_F(SpaceBackTest, AnyMountCanUseTheSpaceAtOnceWhoeverRemovedWhatFilledIt) {
  for (const std::size_t size : {1u, 10'000u, 200'000u}) {
    for (const std::size_t remover : {0u, 1u}) {
      for (const std::size_t writer : {0u, 1u}) {
        SCOPED_TRACE(absl::StrCat("size ", size, ", remover ", remover, ", writer ", writer));
        start();
        remove(remover, "f", fill(0, size));
        EXPECT_TRUE(write_large(writer));
        EXPECT_THAT(finish(), IsEmpty());
      }
    }
  }
}

TEST_F(SpaceBackTest, SmallInodesAndDirectoryBlocksComeBackUnasked) {
  start({.geometry = {512}});
  const std::uint64_t before = statfs(1).blocks_free;
  ASSERT_TRUE(cluster_->run(0, kernel(0).mkdir("d", 0755)));
  const std::string prefix = "d/" + std::string(200, 'n');
  remove(0, prefix, make(0, prefix, 1500));
  ASSERT_GT(cluster_->disk().blocks(Segment{format::directory_segment}).size(), 80u);
  ASSERT_TRUE(cluster_->run(0, kernel(0).rmdir("d")));
  run_for(3s);
  EXPECT_GT(statfs(1).blocks_free, before * 9 / 10);
  EXPECT_THAT(finish(), IsEmpty());
}

TEST_F(SpaceBackTest, EightMountsDoNotWaitForEachOtherToGiveInodesBack) {
  start_many(8);
  remove_on_eight_mounts(0, 100, 1);
  run_for(7s);
  EXPECT_LT(inodes_on_disk(), 50u);
  EXPECT_THAT(finish(), IsEmpty());
  EXPECT_LT(inodes_on_disk(), 50u) << "none was only waiting to be written";
}

// A mount that answers a broadcast releases two locks.
TEST_F(SpaceBackTest, FurtherMountsGiveInodesBackOneAfterTheOtherEvenIfOneDies) {
  start_many(16);
  remove_on_eight_mounts(8, 100, 1);
  const std::size_t bystander = mount_in_slot(*cluster_, 0);
  const std::uint64_t before = clerk_of(bystander).revokes;
  const auto is_held = [this] { return holder_of(fs::pacing_lock).has_value(); };
  ASSERT_TRUE(cluster_->simulation().run_until(is_held, 7s));
  run_for(4s);
  EXPECT_THAT(clerk_of(bystander).revokes - before, AllOf(Ge(2u), Lt(4u))) << "one broadcast";
  EXPECT_GT(inodes_on_disk(), 600u);
  ASSERT_TRUE(is_held());
  cluster_->crash_mount(*holder_of(fs::pacing_lock));
  run_for(100s);
  EXPECT_LT(inodes_on_disk(), 50u);
  EXPECT_THAT(finish(), IsEmpty());
}

TEST_F(SpaceBackTest, SmallBlocksAndSearchesDoNotWaitForThePacingLock) {
  start_many(16);
  const std::size_t writer = mount_in_slot(*cluster_, 15);
  ASSERT_TRUE(write_large(writer, "large", 1));
  remove_on_eight_mounts(8, 100, 10'000);
  const Segment small{format::small_segment};
  ASSERT_GT(cluster_->disk().blocks(small).size(), 2000u);
  run_for(7s);
  EXPECT_THAT(cluster_->disk().blocks(small), IsEmpty());
  ASSERT_GT(inodes_on_disk(), 500u);
  leave_free(0);
  run_for(1100ms);  // The writer no longer counts on the space that it saw.
  const Duration before = cluster_->simulation().now();
  EXPECT_TRUE(write_large(writer));
  EXPECT_LT(cluster_->simulation().now() - before, 2s);
}

TEST_F(SpaceBackTest, OfTheMountsInHighSlotsOneSweepsANearlyFullStore) {
  constexpr std::uint32_t mounts = 24;
  start_many(mounts);
  run_for(5s);
  leave_free(0);
  std::vector<std::uint64_t> before;
  for (std::size_t i = 0; i < mounts; ++i) before.push_back(clerk_of(i).requests);
  run_for(120s);
  const std::optional<std::size_t> sweeper = holder_of(fs::sweep_lock);
  ASSERT_TRUE(sweeper);
  std::vector<std::size_t> others;
  for (std::uint32_t slot = 8; slot < mounts; ++slot) {
    const std::size_t mount = mount_in_slot(*cluster_, slot);
    if (mount == *sweeper || holder_of(fs::adoption_lock) == mount) continue;
    // It tries the adoption lock every 5 s, and the sweep lock every minute.
    EXPECT_LE(clerk_of(mount).requests - before[mount], 30u) << "slot " << slot;
    others.push_back(mount);
  }

  // All that have swept end, and so does one that leaves free inodes behind.
  cluster_->disk().set_capacity(1u << 30);
  const std::string prefix = absl::StrCat(others.front(), "/");
  remove(others.front(), prefix, make(others.front(), prefix, 100));
  ASSERT_TRUE(cluster_->stop_mount(others.front()));
  ASSERT_TRUE(cluster_->stop_mount(*sweeper));
  for (std::uint32_t slot = 0; slot < 8; ++slot) {
    ASSERT_TRUE(cluster_->stop_mount(mount_in_slot(*cluster_, slot)));
  }
  ASSERT_GT(inodes_on_disk(), 100u);
  leave_free(0);
  run_for(65s);
  EXPECT_LT(inodes_on_disk(), 50u);
}

TEST_F(SpaceBackTest, WhatADeadMountHasRemovedIsWaitedFor) {
  start();
  const int count = fill(0);
  remove(1, "f", count);
  ASSERT_TRUE(cluster_->run(1, kernel(1).fsync_directory("")));
  cluster_->crash_mount(1);
  EXPECT_TRUE(write_large(0));
  EXPECT_THAT(finish(), IsEmpty());
}

TEST_F(SpaceBackTest, TwoWritersGetWhatAMountHasLeftBehind) {
  for (std::uint64_t seed = 1; seed <= 5; ++seed) {
    start({.seed = seed, .mounts = 3});
    for (const std::size_t mount : {0u, 1u})
      ASSERT_TRUE(write_large(mount, absl::StrCat(mount), 1));
    const int count = fill(2);
    cluster_->disk().set_capacity(1u << 30);  // The remover sees no need to discard.
    remove(2, "f", count);
    ASSERT_TRUE(cluster_->stop_mount(2));
    cluster_->disk().set_capacity(cluster_->disk().used_bytes() + reserve);
    const auto write = [](Kernel* in, std::string name, int* written) -> Task<void> {
      const Status done = co_await write_file(in, name, Bytes(room / 4));
      if (done) ++*written;
    };
    int written = 0;
    for (const std::size_t mount : {0u, 1u}) {
      cluster_->spawn(mount, write(&kernel(mount), absl::StrCat(mount), &written));
    }
    run_for(3s);
    EXPECT_EQ(written, 2) << "seed=" << seed;
  }
}

// A guard lock that stayed with one sender would keep all other mounts from broadcasting.
TEST_F(SpaceBackTest, MountsThatSearchAtTheSameTimeKeepNoGuardLock) {
  const lock::LockName guard{lock::LockClass::space, 1};
  for (std::uint64_t seed = 1; seed <= 5; ++seed) {
    start({.seed = seed, .mounts = 4});
    fill(0);
    const auto write = [](Kernel* in, std::string name) -> Task<void> {
      for (int i = 0; i < 10; ++i) (void)co_await write_file(in, name, Bytes(room / 4));
    };
    for (std::size_t mount = 0; mount < 4; ++mount) {
      cluster_->spawn(mount, write(&kernel(mount), absl::StrCat("f", mount)));
    }
    run_for(30s);
    for (std::size_t mount = 0; mount < 4; ++mount) {
      EXPECT_TRUE(cluster_->mount(mount).may_use(guard) == lock::Mode::none) << "seed=" << seed;
    }
  }
}

TEST_F(SpaceBackTest, AnOpenFileKeepsItsSpaceUntilItIsClosed) {
  start();
  ASSERT_TRUE(write_large(0, "held"));
  const Descriptor file = cluster_->run(1, kernel(1).open("held", {}, 0)).value();
  ASSERT_TRUE(cluster_->run(0, kernel(0).unlink("held")));
  EXPECT_FALSE(write_large(0));
  EXPECT_EQ(cluster_->run(1, kernel(1).pread(file, room / 2, 1)).value(), Bytes(1, std::byte{7}));
  ASSERT_TRUE(cluster_->run(1, kernel(1).close(file)));
  EXPECT_TRUE(write_large(0));
}

TEST_F(SpaceBackTest, AStoreThatIsReallyFullRefusesSoonAndWritesNothing) {
  start();
  fill(0);
  EXPECT_FALSE(write_large(1, "f0"));
  run_for(3s);
  EXPECT_FALSE(write_large(1, "f0"));
  const Duration before = cluster_->simulation().now();
  const std::uint64_t changes = cluster_->disk().changes();
  EXPECT_FALSE(write_large(1, "f0"));
  EXPECT_LT(cluster_->simulation().now() - before, 200ms);
  EXPECT_EQ(cluster_->disk().changes(), changes);
}

// A search has two broadcasts, and a mount that answers one releases two locks.
TEST_F(SpaceBackTest, MountsThatHaveLittleToDiscardAnswerASearchWithoutABroadcast) {
  constexpr std::size_t mounts = 12;
  start_many(mounts);
  for (std::size_t i = 0; i < mounts; ++i) {
    const std::string prefix = absl::StrCat(i, "/");
    make(i, prefix, 3);
    remove(i, prefix, 1);
  }
  run_for(1s);
  const std::uint64_t before = clerk_of(1).revokes;
  leave_free(0);
  run_for(2s);
  EXPECT_FALSE(write_large(0, "0/1"));
  run_for(1s);
  EXPECT_THAT(clerk_of(1).revokes - before, AllOf(Ge(4u), Lt(10u)));
}

TEST_F(SpaceBackTest, FreeInodesThatTheFormerOwnerOfTheirGroupHasNotWrittenAreGivenBack) {
  start({.log_size = 8u << 20});
  cluster_->disk().set_capacity(1u << 30);
  ASSERT_TRUE(cluster_->run(1, kernel(1).mkdir("d", 0755)));
  make(1, "first", 1);
  const InodeNumber first = cluster_->run(0, kernel(0).stat("first0")).value().inode;
  remove(1, "d/", make(1, "d/", 100));
  run_for(1s);
  remove(0, "first", 1);
  run_for(1s);
  const std::uint64_t alloc_group = format::alloc_group_of(format::Unit::inode, raw(first));
  ASSERT_TRUE(holder_of(fs::alloc_group_lock(alloc_group)) == std::size_t{0});
  ASSERT_LT(inodes_on_disk(), 16u);
  leave_free(0);
  run_for(1100ms);
  EXPECT_FALSE(write_large(0));
  EXPECT_THAT(finish(), IsEmpty());
  EXPECT_LT(inodes_on_disk(), 50u);
}

TEST_F(SpaceBackTest, AMountThatCannotEmptyItsLogKeepsItsLease) {
  start({.log_size = 8u << 20});
  cluster_->disk().set_capacity(1u << 30);
  make(0, "f", 100);
  remove(0, "f", 100);
  ASSERT_TRUE(cluster_->stop_mount(0));  // Its free inodes are in place.
  cluster_->start();
  ASSERT_TRUE(write_large(0, "large", 1));
  make(1, "new", 500);
  cluster_->disk().set_capacity(cluster_->disk().used_bytes() + (64u << 10));
  run_for(2s);  // Mount 0 no longer counts on the space that it saw.
  EXPECT_FALSE(write_large(0));
  run_for(100s);
  EXPECT_EQ(cluster_->mount(1).status().rejoins, 0u);
  cluster_->disk().set_capacity(1u << 30);
  run_for(2s);
  EXPECT_THAT(finish(), IsEmpty());
}

TEST_F(SpaceBackTest, ASnapshotKeepsWhatIsDiscarded) {
  start();
  const int count = fill(0, 10'000);
  const auto made = cluster_->run(0, cluster_->mount(0).create_snapshot("s")).value();
  const SnapshotLook before = look_at_snapshot(cluster_->backend(), made.id);
  remove(1, "f", count);
  EXPECT_TRUE(write_large(0));  // The simulated disk does not count the space of snapshots.
  const SnapshotLook after = look_at_snapshot(cluster_->backend(), made.id);
  EXPECT_THAT(after.problems, IsEmpty());
  EXPECT_EQ(after.tree, before.tree);
}

TEST_F(SpaceBackTest, FilesThatAreMadeTogetherHaveUnrelatedGenerations) {
  start({.mounts = 1});
  make(0, "f", 100);
  std::set<std::uint64_t> steps;
  std::uint64_t last = 0;
  for (int i = 0; i < 100; ++i) {
    const fs::Attributes file = cluster_->run(0, kernel(0).stat(absl::StrCat("f", i))).value();
    steps.insert(file.generation - std::exchange(last, file.generation));
  }
  EXPECT_EQ(steps.size(), 100u);
}

TEST_F(SpaceBackTest, ADiscardedInodeGetsANewGeneration) {
  start({.mounts = 1});
  make(0, "f", 100);
  std::set<std::pair<InodeNumber, std::uint64_t>> used;
  const auto note_all = [&] {
    for (int i = 0; i < 100; ++i) {
      const fs::Attributes file = cluster_->run(0, kernel(0).stat(absl::StrCat("f", i))).value();
      EXPECT_TRUE(used.emplace(file.inode, file.generation).second);
    }
  };
  note_all();
  remove(0, "f", 100);
  run_for(3s);
  ASSERT_LT(inodes_on_disk(), 50u);
  make(0, "f", 100);
  note_all();
}

// New files take the inodes while they are being discarded. Mount 1 has them in its log.
TEST_F(SpaceBackTest, TheStoreIsSoundWhereverPowerIsCut) {
  bool was_cut = true;
  for (std::uint64_t changes = 0; was_cut; changes += 3) {
    start({.seed = changes + 1, .discards_eagerly = true});
    make(1, "f", 20);
    remove(0, "f", 20);
    cluster_->disk().cut_power_after(changes);
    for (int i = 0; i < 10; ++i) {
      run_for(100ms);
      cluster_->wait_until_all_up(100s);
      const auto create = [](Kernel* in, std::string name) -> Task<void> {
        (void)co_await write_file(in, name, Bytes(1));
      };
      cluster_->spawn(0, create(&kernel(0), absl::StrCat("new", i)));
    }
    was_cut = cluster_->disk().power_was_cut();
    cluster_->disk().never_cut_power();
    cluster_->wait_until_all_up(100s);
    run_for(5s);
    EXPECT_LT(inodes_on_disk(), 20u) << "changes=" << changes;
    ASSERT_THAT(finish(), IsEmpty()) << "changes=" << changes;
  }
}

TEST_F(SpaceBackTest, OnAPoolAWriteWaitsUntilTheFiguresShowTheSpace) {
  start({.store = StoreKind::pool, .pool = {.quota = reserve + (8u << 20)}});
  int count = 0;
  for (int made = 200; made == 200; run_for(6s)) {  // The mounts' figures are some seconds old.
    made = make(0, absl::StrCat(count++, "-"), 200);
    if (made < 200) remove(1, absl::StrCat(--count, "-"), made);
  }
  ASSERT_FALSE(write_large(0, "0-0", 3u << 20));
  for (int i = 0; i < count; ++i) remove(1, absl::StrCat(i, "-"), 200);
  EXPECT_TRUE(write_large(0, "large", 3u << 20));
  EXPECT_THAT(finish(), IsEmpty());
}

TEST_F(SpaceBackTest, EveryMountCountsTheInodesOfAll) {
  start();
  const auto used = [this](std::size_t mount) {
    const fs::FileSystemStatistics figures = statfs(mount);
    EXPECT_EQ(figures.inodes_free, figures.blocks_free);
    return figures.inodes_total - figures.inodes_free;
  };
  const std::uint64_t before = used(0);
  make(0, "a", 30);
  EXPECT_EQ(used(0), before + 30);
  make(1, "b", 20);
  remove(1, "a", 10);
  run_for(3s);
  EXPECT_EQ(used(0), before + 40);
  EXPECT_EQ(used(1), before + 40);
}

TEST_F(SpaceBackTest, TheSpaceOfALargeFileIsFreeAfterASync) {
  start();
  const std::uint64_t before = statfs(0).blocks_free;
  make(0, "f", 1, room / 2);
  ASSERT_TRUE(cluster_->run(1, kernel(1).stat("f0")));
  remove(0, "f", 1);
  ASSERT_TRUE(cluster_->run(0, kernel(0).sync()));
  EXPECT_GT(statfs(0).blocks_free, before - 10);
}

}  // namespace
}  // namespace plumeria::sim::space_back_test
