// Rollbacks of stores of both kinds: exact, repeatable after a cut at any change, and safe from the
// mounts of the earlier state.
#include <absl/strings/str_cat.h>

#include "sim/backup/test_stores.h"
#include "sim/cluster/backends/pool_backend.h"

namespace plumeria::sim::backup_test {
namespace {

// Leaves records in the log, in the snapshot and after it.
Task<Status> work_around_a_snapshot(EmbeddedMount& one) {
  Kernel* const kernel = &one.kernel();
  CO_TRY_STATUS(co_await write_file(kernel, "a/logged", filled(9000, 1)));
  CO_TRY_STATUS(co_await one.mount().create_snapshot("busy"));
  CO_TRY_STATUS(co_await kernel->unlink("a/logged"));
  CO_TRY_STATUS(co_await kernel->unlink("doomed"));
  CO_TRY_STATUS(co_await write_file(kernel, "large", filled(20'000, 2), 90'000));
  CO_TRY_STATUS(co_await write_file(kernel, "later", filled(90'000, 3)));
  co_return co_await kernel->sync();
}

class Rollback : public testing::TestWithParam<StoreKind> {
 protected:
  Result<std::uint64_t> roll_back(const std::string& name) {
    const backup::RestoreOptions options{.is_shared = GetParam() == StoreKind::pool};
    Node& node = cluster.inspector();
    return cluster.simulation().run(
        node, backup::roll_back(node.world(), cluster.inspection(), name, options));
  }
  void kill_coordinators() {
    if (GetParam() == StoreKind::disk) return cluster.crash_server();
    for (Node* node : cluster.pool_backend().candidate_nodes()) {
      if (node->alive()) node->crash();
    }
  }
  void kill_all() {
    for (std::size_t i = 0; i < cluster.mounts(); ++i) cluster.crash_mount(i);
    kill_coordinators();
  }
  std::string tree() { return cluster.run(0, describe_tree(&cluster.kernel(0), "")); }

  Original original{GetParam()};
  Cluster& cluster = original.cluster;
};

TEST_P(Rollback, GoesBackAndForthAndTheStoreWorksOn) {
  for (const bool is_monday : {true, false, true}) {
    ASSERT_TRUE(cluster.run(1, write_file(&cluster.kernel(1), "lost", filled(90'000, 1))));
    ASSERT_TRUE(cluster.run(1, cluster.kernel(1).sync()));
    const LeaseNumber before = cluster.lease_of(1);
    kill_all();
    ASSERT_EQ(complaint(roll_back(is_monday ? "monday" : "tuesday")), "");
    EXPECT_THAT(cluster.check(), IsEmpty());
    cluster.start();
    EXPECT_GT(cluster.lease_of(0), before);
    EXPECT_EQ(tree(), is_monday ? original.monday : original.tuesday);
  }
}

TEST_P(Rollback, AStreamAcrossARollbackOfTheSenderIsRight) {
  TestStore copy(StoreKind::disk);
  ASSERT_EQ(complaint(copy.receive(original.send("tuesday"))), "");
  kill_all();
  ASSERT_EQ(complaint(roll_back("monday")), "");
  cluster.start();
  ASSERT_TRUE(cluster.run(1, write_file(&cluster.kernel(1), "other", filled(90'000, 1))));
  const std::string wednesday = original.snapshot("wednesday");
  ASSERT_EQ(complaint(copy.receive(original.send("wednesday", "tuesday"))), "");
  EXPECT_EQ(copy.tree(), wednesday);
  EXPECT_THAT(copy.findings(), IsEmpty());
}

// The newer snapshot has lost the file's segment, and only its log says so. Its inode in place is
// still that of the older snapshot.
TEST_P(Rollback, BringsBackAFileOfZerosThatWasEmptiedJustBeforeANewerSnapshot) {
  ASSERT_TRUE(cluster.run(1, write_file(&cluster.kernel(1), "zeros", filled(200'000, 0))));
  ASSERT_TRUE(cluster.run(1, cluster.kernel(1).sync()));
  ASSERT_TRUE(cluster.stop_mount(1));
  cluster.wait_until_all_up(60s);
  const std::string wednesday = original.snapshot("wednesday");
  ASSERT_TRUE(cluster.run(1, cluster.kernel(1).truncate("zeros", 0)));
  ASSERT_TRUE(cluster.run(1, cluster.kernel(1).sync()));
  cluster.simulation().run_for(200ms);
  ASSERT_TRUE(cluster.run(1, cluster.mount(1).create_snapshot("thursday")));
  kill_all();
  ASSERT_EQ(complaint(roll_back("wednesday")), "");
  cluster.start();
  EXPECT_EQ(tree(), wednesday);
}

TEST_P(Rollback, AMountThatSleepsThroughItWritesNothingAndFailsItsCalls) {
  ASSERT_TRUE(cluster.run(1, write_file(&cluster.kernel(1), "large", filled(200'000, 66))));
  cluster.pause_mount(1);
  cluster.crash_mount(0);
  kill_coordinators();
  ASSERT_EQ(complaint(roll_back("monday")), "");
  cluster.restart_what_is_down();
  cluster.resume_mount(1);
  const auto has_noticed = [this] {
    return cluster.is_up(0) && cluster.mount(1).status().rolled_back;
  };
  ASSERT_TRUE(cluster.simulation().run_until(has_noticed, 100s));
  const Status written = cluster.run(1, write_file(&cluster.kernel(1), "late", filled(1, 1)));
  ASSERT_FALSE(written);
  EXPECT_EQ(written.error().code, Errc::io);
  cluster.simulation().run_for(10s);
  EXPECT_EQ(tree(), original.monday);
  ASSERT_TRUE(cluster.stop_mount(0));
  EXPECT_THAT(cluster.check(), IsEmpty());
}

TEST_P(Rollback, NoMountStartsOnAHalfRestoredStore) {
  kill_all();
  Node& node = cluster.inspector();
  const backup::RestoreOptions options{.is_shared = GetParam() == StoreKind::pool};
  backup::Restore restore(node.world(), cluster.inspection(), options);
  ASSERT_TRUE(cluster.simulation().run(node, restore.check_unused()));
  ASSERT_TRUE(cluster.simulation().run(node, restore.begin({"monday", "monday"})));
  ASSERT_TRUE(cluster.simulation().run(node, restore.release(Status())));
  cluster.restart_what_is_down();
  cluster.simulation().run_for(10s);
  EXPECT_FALSE(cluster.is_up(0));
  if (GetParam() == StoreKind::disk) {
    EXPECT_FALSE(cluster.server_is_up());
  } else {
    EXPECT_EQ(advised_snapshot(cluster.start_error(0).value().message()), "monday");
  }
  EXPECT_THAT(cluster.check(), ElementsAre(HasSubstr("half restored")));
}

TEST_P(Rollback, ACutAtAnyChangeLeavesThePresentOrNeedsOneMoreRollback) {
  TestStore crashed(GetParam());
  ASSERT_EQ(complaint(crashed.receive(original.send("monday"))), "");
  ASSERT_EQ(complaint(crashed.use(work_around_a_snapshot, /*unmounts=*/false)), "");
  const std::string present = crashed.tree(), past = crashed.tree("busy");
  ASSERT_THAT(past, HasSubstr("a/logged"));
  std::uint64_t half_restored = 0;
  for (std::uint64_t changes = 0;; ++changes) {
    SCOPED_TRACE(absl::StrCat("cut after ", changes, " changes"));
    TestStore store(crashed, changes + 1);
    store.cut_after(changes);
    const Status done = store.roll_back("busy");
    if (done) {
      EXPECT_EQ(store.tree(), past);
      break;
    }
    ASSERT_EQ(done.error().code, Errc::shut_down);
    const std::string seen = store.tree();
    if (seen != present && seen != past) {
      ++half_restored;
      ASSERT_EQ(advised_snapshot(seen), "busy") << seen;
      ASSERT_EQ(complaint(store.repair_without_room("busy")), "");
      ASSERT_EQ(store.tree(), past);
    } else {
      ASSERT_EQ(complaint(store.use(TestStore::idle)), "");
    }
    if (store.medium) {
      ASSERT_LT(store.medium->used_bytes(), 3u << 20) << "the reserve is left";
    }
    ASSERT_THAT(store.findings(), IsEmpty());
  }
  EXPECT_GT(half_restored, 5u);
}

TEST_P(Rollback, WithoutRoomChangesNothingButCountsWhatItFrees) {
  TestStore store(GetParam());
  ASSERT_EQ(complaint(store.receive(original.send("monday"))), "");
  ASSERT_EQ(complaint(store.receive(original.send("tuesday", "monday"))), "");
  store.leave_room(100'000);
  const std::uint64_t changes = store.changes();
  EXPECT_THAT(complaint(store.roll_back("monday")), HasSubstr("nothing was changed"));
  EXPECT_EQ(store.changes(), changes);

  store.leave_room(1u << 30);
  for (const char* path : {"one", "two", "three", "four"}) {
    const auto fill = [path](EmbeddedMount& one) {
      return write_file(&one.kernel(), path, filled(3u << 20, 1));
    };
    ASSERT_EQ(complaint(store.use(fill)), "");
  }
  store.leave_room(0);
  ASSERT_EQ(complaint(store.roll_back("monday")), "");
  EXPECT_EQ(complaint(store.use(TestStore::idle)), "");
  EXPECT_EQ(store.tree(), original.monday);
}

INSTANTIATE_TEST_SUITE_P(Kinds, Rollback, testing::Values(StoreKind::disk, StoreKind::pool),
                         [](const auto& one) { return name_of(one.param); });

TEST(RollbackOnAPool, IsRefusedWhileAMountRuns) {
  Original original(StoreKind::pool);
  Cluster& cluster = original.cluster;
  Node& node = cluster.inspector();
  const Result<std::uint64_t> done = cluster.simulation().run(
      node, backup::roll_back(node.world(), cluster.inspection(), "monday", {.is_shared = true}));
  EXPECT_THAT(complaint(done), HasSubstr("used by mount"));
  EXPECT_EQ(cluster.run(0, describe_tree(&cluster.kernel(0), "")), original.tuesday);
}

}  // namespace
}  // namespace plumeria::sim::backup_test
