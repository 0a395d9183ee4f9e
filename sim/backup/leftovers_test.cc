// What a snapshot has besides the contents of files: segments without data, and work that its
// mounts have yet to do. Neither may leave space behind in a copy, or make it refuse a stream.
#include <absl/strings/str_cat.h>

#include <tuple>

#include "runtime/base/testing/test_marks.h"
#include "schema/format/alloc_group.h"
#include "sim/backup/test_stores.h"
#include "sim/checkers/quota_usage.h"

namespace plumeria::sim::backup_test {
namespace {

class Leftovers : public testing::TestWithParam<std::tuple<StoreKind, StoreKind>> {
 protected:
  Leftovers() { cluster.start(); }

  void must(Task<Status> work, std::size_t mount = 0) {
    ASSERT_EQ(complaint(cluster.run(mount, std::move(work))), "");
  }
  // The file expects the first bytes of its segment to be stored, and they are a hole.
  void make_hollow_file(const std::string& path) {
    must(write_file(&kernel(), path, filled(40'960, 1), 122'880));
    settle();
    must(kernel().truncate(path, 12'657));
    settle();
  }
  void settle() {
    must(kernel().sync());
    cluster.simulation().run_for(3s);
  }
  // Makes a snapshot, and brings the copy to it.
  void back_up() {
    const std::string since = std::exchange(last_, last_ + "x");
    ASSERT_EQ(complaint(cluster.run(0, cluster.mount(0).create_snapshot(last_))), "");
    const Result<Bytes> stream =
        stream_from(cluster.inspector(), cluster.inspection(), last_, since);
    ASSERT_EQ(complaint(copy.receive(stream.value())), "");
    EXPECT_EQ(copy.tree(), cluster.run(0, describe_tree(&kernel(), "")));
    EXPECT_THAT(copy.findings(), IsEmpty());
  }
  // The entries of that kind in the orphan list of the mount's slot, as the last snapshot has it.
  std::size_t listed(format::OrphanKind kind, std::uint32_t slot) {
    Node& node = cluster.inspector();
    const auto snapshot =
        cluster.simulation().run(node, backup::snapshot_named(cluster.inspection(), last_));
    backup::Image image(cluster.inspection(), snapshot.value().id);
    CHECK(cluster.simulation().run(node, image.recover(node.world())));
    const disk::SegmentRange first{disk::Segment{format::orphan_segment(slot)}, 0,
                                   format::block_size};
    const Bytes block = cluster.simulation().run(node, image.read(first)).value();
    std::size_t count = 0;
    for (std::size_t i = 0; i < format::orphans_per_block; ++i) {
      count += format::orphan_at(block, i).kind == kind;
    }
    return count;
  }
  std::uint32_t slot_of(std::size_t mount) {
    return cluster.mount(mount).status().clerk.join_result.slot;
  }
  Kernel& kernel(std::size_t mount = 0) { return cluster.kernel(mount); }

  Cluster cluster{{.store = std::get<0>(GetParam())}};
  TestStore copy{std::get<1>(GetParam())};

 private:
  std::string last_;  // the newest snapshot
};

TEST_P(Leftovers, TheCopyLosesASegmentThatHadOnlyAHoleWithItsFile) {
  for (const char* path : {"removed", "emptied", "open"}) make_hollow_file(path);
  back_up();
  const Descriptor open = cluster.run(0, kernel().open("open", {}, 0)).value();
  must(kernel().unlink("open"));
  must(kernel().unlink("removed"));
  must(kernel().truncate("emptied", 0));
  settle();
  back_up();
  must(kernel().close(open));
  settle();
  back_up();
}

TEST_P(Leftovers, TheCopyKeepsASegmentThatHasOnlyAHoleLeft) {
  must(write_file(&kernel(), "file", filled(40'960, 1), 122'880));
  settle();
  back_up();
  for (const std::uint64_t size : {100'000, 12'657, 200'000}) {
    must(kernel().truncate("file", size));
    settle();
    back_up();
  }
}

TEST_P(Leftovers, AFirstReceiveThatHasArrivedWritesTheEndsOfFilesOnAFullDisk) {
  make_hollow_file("file");
  ASSERT_TRUE(cluster.run(0, cluster.mount(0).create_snapshot("first")));
  const Bytes stream = stream_from(cluster.inspector(), cluster.inspection(), "first", "").value();
  const std::string tree = cluster.run(0, describe_tree(&kernel(), ""));
  std::uint64_t repairs = 0;
  for (std::uint64_t changes = 0;; ++changes) {
    TestStore store(copy, changes + 1);
    store.cut_after(changes);
    if (store.receive(stream)) break;
    const std::string advised = advised_snapshot(complaint(store.check_whole()));
    if (advised.empty()) continue;
    ++repairs;
    store.leave_room(0);
    ASSERT_EQ(complaint(store.roll_back(advised)), "") << changes;
    store.leave_room(1u << 30);
    ASSERT_EQ(store.tree(), tree);
  }
  EXPECT_GT(repairs, 0u);
}

TEST_P(Leftovers, ATailLeavesTheOrphanListWithItsSegment) {
  for (const char* path : {"emptied", "removed"}) {
    must(write_file(&kernel(), path, filled(300'000, 1)));
  }
  settle();
  for (const char* path : {"emptied", "removed"}) must(kernel().truncate(path, 250'000));
  must(kernel().truncate("emptied", 0));
  must(kernel().unlink("removed"));
  back_up();
  EXPECT_EQ(listed(format::OrphanKind::tail, slot_of(0)), 0u);
}

TEST_P(Leftovers, ACopyWhoseMountHasDiscardedATailTakesTheNextStream) {
  must(write_file(&kernel(1), "file", filled(300'000, 1)), 1);
  must(kernel(1).sync(), 1);
  const Descriptor file = cluster.run(1, kernel(1).open("file", {.writable = true}, 0)).value();
  must(kernel(1).ftruncate(file, 250'000), 1);
  must(kernel(1).mkdir("directory", 0755), 1);
  must(kernel(1).fsync_directory(""), 1);
  const std::uint32_t slot = slot_of(1);
  cluster.crash_mount(1);
  back_up();
  ASSERT_EQ(listed(format::OrphanKind::tail, slot), 1u);
  const std::string discard = "fs: a tail that no commit has freed is discarded";
  const std::uint64_t before = times_reached(discard);
  ASSERT_EQ(complaint(copy.read_all(20s)), "");
  EXPECT_GT(times_reached(discard), before);
  back_up();
}

TEST_P(Leftovers, ACopyWhoseMountHasFreedTheRootOfAQuotaTakesTheNextStream) {
  must(kernel().mkdir("tree", 0755));
  must(set_quota(cluster, 0, "tree", {.bytes = 1u << 20}));
  const Kernel::Used held = cluster.run(0, kernel().open_path("tree")).value();
  must(kernel().rmdir("tree"));
  back_up();
  ASSERT_EQ(listed(format::OrphanKind::inode, slot_of(0)), 1u);
  ASSERT_EQ(complaint(copy.read_all(20s)), "");
  back_up();
}

TEST_P(Leftovers, ARepairedCopyTakesTheNextStream) {
  make_hollow_file("file");
  back_up();
  ASSERT_EQ(complaint(copy.repair()), "");
  back_up();
}

INSTANTIATE_TEST_SUITE_P(Kinds, Leftovers,
                         testing::Combine(testing::Values(StoreKind::disk, StoreKind::pool),
                                          testing::Values(StoreKind::disk, StoreKind::pool)),
                         [](const auto& one) {
                           return absl::StrCat(name_of(std::get<0>(one.param)), "To",
                                               name_of(std::get<1>(one.param)));
                         });

}  // namespace
}  // namespace plumeria::sim::backup_test
