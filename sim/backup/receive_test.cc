// Streams between stores of both kinds: the copy equals the snapshot, and whatever goes wrong
// leaves the receiver at its last snapshot, or one rollback away from it.
#include <absl/strings/str_cat.h>

#include <tuple>

#include "sim/backup/test_stores.h"

namespace plumeria::sim::backup_test {
namespace {

Task<Status> write_and_sync(Kernel* kernel, std::string path, Bytes content) {
  CO_TRY_STATUS(co_await write_file(kernel, path, std::move(content)));
  co_return co_await kernel->sync();
}

// Changes data, and makes them durable, without making the inode's new times durable.
Task<Status> overwrite_with_fdatasync(EmbeddedMount& one) {
  const OpenFlags flags{.writable = true};
  CO_TRY(const Descriptor file, co_await one.kernel().open("large", flags, 0));
  CO_TRY_STATUS(co_await one.kernel().pwrite(file, 131'072, filled(4096, 77)));
  co_return co_await one.kernel().fsync(file, /*data_only=*/true);
}

Task<Status> write_and_snapshot(EmbeddedMount& one) {
  CO_TRY_STATUS(co_await write_file(&one.kernel(), "of the copy", filled(90'000, 1)));
  CO_TRY_STATUS(co_await one.mount().create_snapshot("wednesday"));
  co_return Status();
}

class SendAndReceive : public testing::TestWithParam<std::tuple<StoreKind, StoreKind>> {};

TEST_P(SendAndReceive, TheCopyEqualsEachSnapshotAndNeedsNoRecovery) {
  const auto [from, to] = GetParam();
  ClusterOptions options{.store = from};
  options.geometry.inode_size = from == to ? 4096 : 512;
  options.pool.reports_holes = from == to;
  options.pool.has_data_pool = from != to;
  Original original(options);
  TestStore copy(to);
  ASSERT_EQ(complaint(copy.receive(original.send("monday"))), "");
  EXPECT_EQ(copy.tree(), original.monday);
  EXPECT_THAT(copy.findings(), IsEmpty());
  ASSERT_EQ(complaint(copy.receive(original.send("tuesday", "monday"))), "");
  EXPECT_EQ(copy.tree(), original.tuesday);
  EXPECT_THAT(copy.findings(), IsEmpty());
  EXPECT_EQ(copy.tree("monday"), original.monday);
  EXPECT_EQ(copy.tree("tuesday"), original.tuesday);
}

TEST_P(SendAndReceive, ACopyThatHasTakenOverSendsItsChangesBack) {
  const auto [from, to] = GetParam();
  Original original(StoreKind::disk);
  TestStore first(from), second(to, 2);
  ASSERT_EQ(complaint(first.receive(original.send("tuesday"))), "");
  ASSERT_EQ(complaint(second.receive(first.send("tuesday"))), "");
  EXPECT_NE(first.superblock().uuid, second.superblock().uuid);
  ASSERT_EQ(complaint(second.use(write_and_snapshot)), "");
  ASSERT_EQ(complaint(first.receive(second.send("wednesday", "tuesday"))), "");
  EXPECT_THAT(first.tree(), HasSubstr("of the copy"));
  EXPECT_EQ(first.tree(), second.tree());
  EXPECT_THAT(first.findings(), IsEmpty());
}

INSTANTIATE_TEST_SUITE_P(Kinds, SendAndReceive,
                         testing::Combine(testing::Values(StoreKind::disk, StoreKind::pool),
                                          testing::Values(StoreKind::disk, StoreKind::pool)),
                         [](const auto& one) {
                           return absl::StrCat(name_of(std::get<0>(one.param)), "To",
                                               name_of(std::get<1>(one.param)));
                         });

// The block is unreadable in the base too, with which the end of the receive compares the copy.
TEST(DamagedCopy, AnUnreadableInodeDoesNotLeaveItHalfRestored) {
  Original original(StoreKind::disk);
  TestStore sound(StoreKind::disk);
  ASSERT_EQ(complaint(sound.receive(original.send("monday"))), "");
  const Bytes stream = original.send("tuesday", "monday");
  int received = 0;
  for (std::uint64_t inode = 1; inode <= 8; ++inode) {
    TestStore copy(sound, inode);
    const format::BlockId id = format::inode_block(inode);
    copy.medium->decay({disk::Segment{id.segment}, sound.superblock().geometry.offset(id)});
    received += copy.receive(stream).has_value();
    EXPECT_EQ(complaint(copy.check_whole()), "") << "inode " << inode;
  }
  EXPECT_GE(received, 7);  // A stream may be refused before it has changed anything.
}

class Send : public testing::TestWithParam<StoreKind> {};

TEST_P(Send, AnIncrementalStreamHasOnlyTheBlocksThatDiffer) {
  Original original(GetParam());
  Cluster& cluster = original.cluster;
  for (int i = 0; i < 100; ++i) {
    const std::string path = absl::StrCat("file", i);
    ASSERT_TRUE(cluster.run(0, write_file(&cluster.kernel(0), path, filled(5000, i))));
  }
  original.snapshot("many");
  // What was only in a log goes in place meanwhile, which is no change of the file system.
  cluster.simulation().run_for(40s);
  ASSERT_TRUE(cluster.run(1, write_file(&cluster.kernel(1), "large", filled(1, 1), 123'456)));
  original.snapshot("later");
  EXPECT_GT(original.send("many").size(), 100 * 5000u);
  // The superblock, the inode and the page; and what the mounts have freed in the background.
  EXPECT_LT(original.send("later", "many").size(), 8 * format::block_size);
}

TEST_P(Send, RefusesAMissingSnapshotAndAWrongOrder) {
  Original original(GetParam());
  EXPECT_THAT(complaint(original.try_send("friday")), HasSubstr("no snapshot friday"));
  EXPECT_THAT(complaint(original.try_send("monday", "friday")), HasSubstr("no snapshot friday"));
  EXPECT_THAT(complaint(original.try_send("monday", "tuesday")), HasSubstr("is not older"));
  EXPECT_THAT(complaint(original.try_send("monday", "monday")), HasSubstr("is not older"));
}

INSTANTIATE_TEST_SUITE_P(Kinds, Send, testing::Values(StoreKind::disk, StoreKind::pool),
                         [](const auto& one) { return name_of(one.param); });

// The receiver is at Monday.
class Receive : public testing::TestWithParam<StoreKind> {
 protected:
  Receive() { EXPECT_EQ(complaint(copy.receive(full)), ""); }

  void expect_refusal(const Bytes& stream, const std::string& why) {
    const std::string tree = copy.tree();
    const std::uint64_t changes = copy.changes();
    EXPECT_THAT(complaint(copy.receive(stream)), HasSubstr(why));
    EXPECT_EQ(copy.changes(), changes);
    EXPECT_EQ(copy.tree(), tree);
  }
  void expect_advances(TestStore& store) {
    ASSERT_EQ(complaint(store.receive(incremental)), "");
    EXPECT_EQ(store.tree(), original.tuesday);
    EXPECT_THAT(store.findings(), IsEmpty());
  }

  Original original{StoreKind::disk};
  const Bytes full = original.send("monday"), incremental = original.send("tuesday", "monday");
  TestStore copy{GetParam()};
};

TEST_P(Receive, AStreamThatDoesNotFitChangesNothing) {
  original.snapshot("wednesday");
  expect_refusal(original.send("wednesday", "tuesday"), "has no snapshot tuesday");
  expect_refusal(original.send("tuesday"), "a full stream only makes a new one");
  expect_refusal(full, "has a snapshot monday already");
  Original stranger(ClusterOptions{.seed = 2});
  expect_refusal(stranger.send("tuesday", "monday"), "is another one of that name");
  expect_advances(copy);
  expect_refusal(original.send("wednesday", "monday"), "its newest snapshot is tuesday");
}

TEST_P(Receive, ASnapshotThatWasMadeAgainUnderItsNameIsNoBase) {
  Cluster& cluster = original.cluster;
  ASSERT_TRUE(cluster.run(0, cluster.mount(0).delete_snapshot("monday")));
  original.snapshot("monday");
  original.snapshot("wednesday");
  expect_refusal(original.send("wednesday", "monday"), "is another one of that name");
}

TEST_P(Receive, AStoreThatWasOnlyReadAdvances) {
  ASSERT_EQ(complaint(copy.read_all(20s)), "");
  expect_advances(copy);
}

TEST_P(Receive, AStoreThatWasWrittenToIsRefusedUntilItIsRolledBack) {
  const std::function<Task<Status>(EmbeddedMount&)> changes[] = {
      [](EmbeddedMount& one) { return write_and_sync(&one.kernel(), "new", filled(1, 1)); },
      [](EmbeddedMount& one) { return one.kernel().chmod("a/inline", 0600); },
      [](EmbeddedMount& one) { return one.kernel().unlink("large"); },
      overwrite_with_fdatasync,
  };
  for (const auto& change : changes) {
    // The first and the last are durable, and stay unrecovered.
    const bool unmounts = &change == &changes[1] || &change == &changes[2];
    ASSERT_EQ(complaint(copy.use(change, unmounts)), "");
    expect_refusal(incremental, "has been written to");
    ASSERT_EQ(complaint(copy.roll_back("monday")), "");
  }
  expect_advances(copy);
}

TEST_P(Receive, ACutOrDamagedStreamIsUndone) {
  const auto half = static_cast<std::ptrdiff_t>(incremental.size() / 2);
  Bytes damaged = incremental;
  damaged[damaged.size() - 100] ^= std::byte{1};
  for (const Bytes& stream : {Bytes(incremental.begin(), incremental.begin() + half),
                              Bytes(incremental.begin(), incremental.end() - 1), damaged}) {
    EXPECT_THAT(complaint(copy.receive(stream)), HasSubstr("send it again"));
    EXPECT_EQ(copy.tree(), original.monday);
    EXPECT_THAT(copy.snapshots(), ElementsAre("monday"));
    EXPECT_THAT(copy.findings(), IsEmpty());
  }
  expect_advances(copy);
}

TEST_P(Receive, AStreamThatWouldFillTheDiskIsRefused) {
  Cluster& cluster = original.cluster;
  ASSERT_TRUE(cluster.run(0, write_file(&cluster.kernel(0), "huge", filled(9u << 20, 1))));
  original.snapshot("huge");
  copy.leave_room(11u << 20);
  expect_refusal(original.send("huge", "monday"), "no space");
  expect_advances(copy);
  TestStore empty(GetParam());
  empty.leave_room(8u << 20);
  EXPECT_THAT(complaint(empty.receive(original.send("huge"))), HasSubstr("nothing was changed"));
}

TEST_P(Receive, ADiskThatOthersFillAtAnyChangeIsLeftAtOneOfTheSnapshots) {
  ASSERT_EQ(complaint(copy.use(TestStore::idle)), "");
  TestStore undisturbed(copy, 1);
  expect_advances(undisturbed);
  std::uint64_t undone = 0;
  for (std::uint64_t changes = 0; changes < undisturbed.changes(); ++changes) {
    TestStore store(copy, changes + 1);
    store.fill_after(changes);
    const Status received = store.receive(incremental);
    undone += !received;
    ASSERT_EQ(store.tree(), received ? original.tuesday : original.monday) << changes;
    ASSERT_THAT(store.findings(), IsEmpty());
  }
  EXPECT_GT(undone, 0u);
}

TEST_P(Receive, ACutAtAnyChangeLeavesASnapshotAtMostOneRollbackAway) {
  ASSERT_EQ(complaint(copy.use(TestStore::idle)), "");  // Now it has a log, too.
  std::uint64_t half_restored = 0;
  for (std::uint64_t changes = 0;; ++changes) {
    SCOPED_TRACE(absl::StrCat("cut after ", changes, " changes"));
    TestStore store(copy, changes + 1);
    store.cut_after(changes);
    const Status received = store.receive(incremental);
    if (received) break;
    ASSERT_EQ(received.error().code, Errc::shut_down);
    const std::string last = store.snapshots().back();
    const std::string advised = advised_snapshot(store.tree());
    half_restored += !advised.empty();
    // Half of the stores that can take the same stream again do that instead.
    if (last == "monday" && changes % 2 == 0) {
      expect_advances(store);
      continue;
    }
    if (!advised.empty()) {
      ASSERT_EQ(complaint(store.repair_without_room(advised)), "");
      ASSERT_EQ(store.snapshots().back(), advised);
    }
    ASSERT_EQ(store.tree(),
              store.snapshots().back() == "monday" ? original.monday : original.tuesday);
    ASSERT_THAT(store.findings(), IsEmpty());
  }
  EXPECT_GT(half_restored, 10u);
}

TEST_P(Receive, ACutAtAnyChangeOfTheFirstOneLeavesNothingToMountAndCanBeRepeated) {
  std::uint64_t changes = 0;
  for (;; ++changes) {
    SCOPED_TRACE(absl::StrCat("cut after ", changes, " changes"));
    TestStore store(GetParam(), changes + 1);
    store.cut_after(changes);
    const Status received = store.receive(full);
    if (received) break;
    ASSERT_EQ(received.error().code, Errc::shut_down);
    const std::string seen = store.tree();
    if (store.snapshots().empty() && advised_snapshot(seen).empty()) {
      ASSERT_THAT(seen, AnyOf(HasSubstr("the full stream again"), HasSubstr("not a Plumeria")));
      ASSERT_EQ(complaint(store.receive(full)), "");
    } else if (seen != original.monday) {
      ASSERT_EQ(complaint(store.roll_back(advised_snapshot(seen))), "");
    }
    ASSERT_EQ(store.tree(), original.monday);
    ASSERT_THAT(store.findings(), IsEmpty());
  }
  EXPECT_GT(changes, 10u);
}

TEST_P(Receive, SmallFilesThatHoldOnlyZerosPassTheCheck) {
  Cluster cluster(ClusterOptions{.mounts = 1});
  cluster.start();
  ASSERT_TRUE(cluster.run(0, write_file(&cluster.kernel(0), "zeros", filled(20'000, 0))));
  ASSERT_TRUE(cluster.run(0, cluster.mount(0).create_snapshot("one")));
  TestStore store(GetParam());
  const Bytes stream = stream_from(cluster.inspector(), cluster.inspection(), "one", "").value();
  ASSERT_EQ(complaint(store.receive(stream)), "");
  EXPECT_THAT(store.findings(), IsEmpty());
  EXPECT_EQ(store.tree(), cluster.run(0, describe_tree(&cluster.kernel(0), "")));
}

INSTANTIATE_TEST_SUITE_P(Kinds, Receive, testing::Values(StoreKind::disk, StoreKind::pool),
                         [](const auto& one) { return name_of(one.param); });

}  // namespace
}  // namespace plumeria::sim::backup_test
