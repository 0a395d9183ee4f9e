// A quota is set on, or removed from, a tree that is in use (docs/design/quotas.md, "The walk").
#include "runtime/base/testing/fault.h"
#include "sim/scenarios/quotas/test_quotas.h"
#include "sim/scenarios/test_count_success.h"

namespace plumeria::sim::quotas_test {
namespace {

// Mount 1 renames at random while mount 0 walks, is killed, and walks again. The model knows where
// each inode is, and so whether it has to count.
class WalkModel {
 public:
  WalkModel(StoreKind store, std::uint64_t seed)
      : cluster_({.seed = seed, .store = store, .silence_limit = {}}) {
    cluster_.mkdir("outside");
    for (std::size_t i = entries_.size(); i < directories + files; ++i) {
      entries_.push_back({random_.between(top, std::min(i, directories) - 1), new_name()});
      Kernel& kernel = cluster_.kernel(1);
      cluster_.must(1, i < directories ? kernel.mkdir(path_of(i), 0755)
                                       : write_at(kernel, path_of(i), i * 300, 1));
    }
    cluster_.must(0, cluster_.kernel(0).sync());
  }

  // Sets the quota and removes it again, and checks the ids after each. Returns what is wrong, or
  // an empty string.
  std::string run() {
    walk(/*sets=*/true);
    for (std::size_t i = 0; i < entries_.size(); ++i) {
      const std::string path = path_of(i);
      const bool counts = cluster_.run(1, find_quota(cluster_, 1, path)).has_value();
      if (counts != path.starts_with("tree")) return path + " has the wrong id";
    }
    if (std::string wrong = check_usage(cluster_, 1, "tree"); !wrong.empty()) return wrong;
    const format::QuotaId id = cluster_.must(1, find_quota(cluster_, 1, "tree")).id;
    walk(/*sets=*/false);
    cluster_.simulation().run_for(10s);
    cluster_.set({}, "outside");
    const bool is_reused = cluster_.must(0, find_quota(cluster_, 0, "outside")).id == id;
    return is_reused ? "" : "something still counts for the quota that was removed";
  }

 private:
  struct Entry {
    std::size_t parent = 0;
    std::string name;
  };
  static constexpr std::size_t top = 1, directories = 7, files = 30;

  std::string new_name() { return absl::StrCat(++names_); }
  std::string path_of(std::size_t index) const {
    const Entry& entry = entries_[index];
    return index <= top ? entry.name : path_of(entry.parent) + "/" + entry.name;
  }

  void rename_some(std::uint64_t count) {
    for (; count > 0; --count) {
      const bool is_file = random_.with_probability(1, 2);
      const std::size_t index =
          is_file ? directories + random_.below(files) : random_.between(top + 1, directories - 1);
      const bool leaves = random_.with_probability(1, is_file ? 2 : 20);
      const Entry to{leaves ? 0 : random_.between(top, directories - 1), new_name()};
      const auto error = cluster_.rename(1, path_of(index), path_of(to.parent) + "/" + to.name);
      if (!error) entries_[index] = to;
      EXPECT_TRUE(!error || (!is_file && (error == Errc::cross_device || error == Errc::invalid)));
    }
  }

  Task<Status> command(bool sets) {
    if (sets) co_return co_await set_quota(cluster_, 0, "tree", fs::QuotaLimits());
    const Status removed = co_await remove_quota(cluster_, 0, "tree");
    // Errc::no_data means that the command which was killed had finished the removal already.
    co_return error_of(removed) == Errc::no_data ? Status() : removed;
  }

  void walk(bool sets) {
    cluster_.spawn(0, count_success(command(sets), &walks_));
    rename_some(random_.below(30));
    cluster_.crash_mount(0);
    rename_some(10);
    cluster_.start();
    walks_ = 0;
    cluster_.spawn(0, count_success(command(sets), &walks_));
    for (int i = 0; i < 40 && walks_ == 0; ++i) rename_some(1);
    EXPECT_TRUE(cluster_.simulation().run_until([this] { return walks_ > 0; }, 60s));
  }

  QuotaCluster cluster_;
  RandomStream random_ = cluster_.simulation().stream("renames");
  std::vector<Entry> entries_{{0, "outside"}, {0, "tree"}};  // the directories come first
  int names_ = 0, walks_ = 0;
};

std::string first_wrong_walk(StoreKind store, Fault fault) {
  std::string wrong;
  plant(fault);
  const std::uint64_t seeds = fault == Fault::none ? 30 : 1000;
  for (std::uint64_t seed = 1; seed <= seeds && wrong.empty(); ++seed) {
    wrong = WalkModel(store, seed).run();
    if (!wrong.empty()) absl::StrAppend(&wrong, ", with seed ", seed);
  }
  plant(Fault::none);
  return wrong;
}

TEST_P(QuotaTest, AllIdsEndUpRightAmongRenamesAndKills) {
  EXPECT_EQ(first_wrong_walk(GetParam(), Fault::none), "");
}

TEST_P(QuotaTest, TheModelCatchesThePlantedFaultsOfTheWalk) {
  EXPECT_NE(first_wrong_walk(GetParam(), Fault::quota_walk_by_inode), "");
  EXPECT_NE(first_wrong_walk(GetParam(), Fault::quota_unfinished_renamed), "");
}

TEST_P(QuotaTest, AnOpenFileCountsUntilItsCloseUnlessItWasRemovedBeforeTheWalk) {
  QuotaCluster cluster({.store = GetParam()});
  Kernel& kernel = cluster.kernel(1);
  for (const char* path : {"tree/a", "tree/b"}) ASSERT_EQ(cluster.grow(1, path, 30), success);
  const Descriptor before = cluster.open(1, "tree/a"), after = cluster.open(1, "tree/b");
  cluster.must(1, kernel.unlink("tree/a"));
  cluster.set({.bytes = 100 * page});
  cluster.must(1, kernel.unlink("tree/b"));
  EXPECT_EQ(cluster.used(1), (Amount{31 * page, 2}));
  cluster.must(1, kernel.close(before));
  EXPECT_EQ(cluster.used(1), (Amount{31 * page, 2}));
  cluster.must(1, kernel.close(after));
  cluster.expect_room(1, 99);
}

TEST_P(QuotaTest, AnInnerQuotaLiftsAnOuterLimitOnlyOnRequest) {
  QuotaCluster cluster({.store = GetParam()});
  for (const char* path : {"tree/a", "tree/b"}) cluster.mkdir(path);
  cluster.set({});
  cluster.set({}, "tree/a");  // There is no limit to lift.
  cluster.set({.inodes = 100});
  EXPECT_EQ(error_of(cluster.run(1, set_quota(cluster, 1, "tree/b", {}))), Errc::not_permitted);
  EXPECT_EQ(cluster.used(0).inodes, 2u);
  cluster.set({.detaches = true}, "tree/b");
  EXPECT_EQ(cluster.used(0).inodes, 1u);
}

TEST_P(QuotaTest, NoSumOfSparseFilesOverflows) {
  constexpr std::uint64_t largest = (1ull << 63) - page;
  QuotaCluster cluster({.store = GetParam()});
  const auto add_file = [&](int number) {
    const Descriptor file = cluster.open(1, absl::StrCat("tree/", number));
    const auto error = error_of(cluster.run(1, cluster.kernel(1).ftruncate(file, largest)));
    cluster.must(1, cluster.kernel(1).close(file));
    return error;
  };
  for (int i = 0; i < 5; ++i) ASSERT_EQ(add_file(i), success);
  cluster.set({});
  for (int i = 5; i < 10; ++i) EXPECT_EQ(add_file(i), success);
  EXPECT_EQ(cluster.used(0), (Amount{format::WideBytes{10} * largest + page, 11}));
  cluster.set({.bytes = 100 * page});
  EXPECT_EQ(cluster.grow(0, "tree/rest", 1), Errc::quota);
  for (int i = 0; i < 10; ++i) cluster.must(1, cluster.kernel(1).unlink(absl::StrCat("tree/", i)));
  cluster.expect_room(0, 99);
}

void fill_with_directories(QuotaCluster& cluster) {
  for (int i = 0; i < 20; ++i) {
    cluster.mkdir(absl::StrCat("tree/", i));
    ASSERT_EQ(cluster.grow(1, absl::StrCat("tree/", i, "/f"), 1), success);
  }
}

TEST_P(QuotaTest, ASetAndARemoveThatOverlapBothSucceed) {
  for (Duration delay = 0ms; delay < 400ms; delay = 2 * delay + 1ms) {
    QuotaCluster cluster({.store = GetParam()});
    fill_with_directories(cluster);
    cluster.set({});
    int successes = 0;
    cluster.spawn(1, count_success(remove_quota(cluster, 1, "tree"), &successes));
    cluster.simulation().run_for(delay);
    cluster.spawn(0, count_success(set_quota(cluster, 0, "tree", {.inodes = 99}), &successes));
    ASSERT_TRUE(cluster.simulation().run_until([&] { return successes == 2; }, 30s));
    if (!cluster.run(0, find_quota(cluster, 0, "tree"))) cluster.set({});
    EXPECT_EQ(check_usage(cluster, 0, "tree"), "");

    cluster.must(0, remove_quota(cluster, 0, "tree"));
    cluster.spawn(0, count_success(set_quota(cluster, 0, "tree", {}), &successes));
    while (!cluster.run(1, remove_quota(cluster, 1, "tree"))) cluster.simulation().run_for(delay);
    ASSERT_TRUE(cluster.simulation().run_until([&] { return successes == 3; }, 30s));
    EXPECT_THAT(cluster.must(0, cluster.mount(0).list_quotas()), IsEmpty());
  }
}

// Mount 0 dies while it walks the tree, as soon as mount 1 lists the walk.
fs::Quota interrupt(QuotaCluster& cluster, Task<Status> command) {
  int successes = 0;
  const Descriptor file = cluster.open(1, "tree/7/f");
  const fs::InodeNumber inode = cluster.kernel(1).inode_of(file);
  std::optional pinned = cluster.must(1, cluster.mount(1).operations().getattr(inode));
  cluster.spawn(0, count_success(std::move(command), &successes));
  cluster.simulation().run_for(3s);
  cluster.crash_mount(0);
  pinned.reset();
  cluster.start();
  EXPECT_EQ(successes, 0);
  return cluster.must(1, cluster.mount(1).list_quotas()).at(0);
}

TEST_P(QuotaTest, AnInterruptedWalkIsShownAndItsRemovalLeavesNoBorder) {
  QuotaCluster cluster({.store = GetParam()});
  fill_with_directories(cluster);
  const fs::Quota begun = interrupt(cluster, set_quota(cluster, 0, "tree", {.inodes = 99}));
  EXPECT_TRUE(begun.is_unfinished && !begun.is_removed);
  EXPECT_EQ(begun.limit.inodes, 99u);
  for (int i = 0; i < 20; ++i) {  // The walk has not reached all of them.
    const auto inner = cluster.run(1, set_quota(cluster, 1, absl::StrCat("tree/", i), {}));
    EXPECT_EQ(error_of(inner), Errc::not_permitted);
  }
  cluster.set({});
  const fs::Quota ended = interrupt(cluster, remove_quota(cluster, 0, "tree"));
  EXPECT_TRUE(ended.is_unfinished && ended.is_removed);
  EXPECT_EQ(ended.path, "/tree");
  EXPECT_TRUE(cluster.run(1, cluster.kernel(1).link("tree/7/f", "link")));
  for (int i = 0; i < 20; ++i) {
    EXPECT_EQ(cluster.rename(1, absl::StrCat("tree/", i), absl::StrCat(i)), success);
  }
  cluster.must(1, remove_quota(cluster, 1, "tree"));
  EXPECT_THAT(cluster.must(0, cluster.mount(0).list_quotas()), IsEmpty());
}

TEST_P(QuotaTest, AnInnerTreeCountsForItselfUntilItsQuotaIsRemoved) {
  QuotaCluster cluster({.store = GetParam()});
  cluster.mkdir("tree/inner");
  ASSERT_EQ(cluster.grow(1, "tree/inner/f", 30), success);
  int walks = 0;
  cluster.spawn(1, count_success(set_quota(cluster, 1, "tree/inner", {.detaches = true}), &walks));
  cluster.set({.bytes = 20 * page});
  ASSERT_TRUE(cluster.simulation().run_until([&] { return walks > 0; }, 10s));
  EXPECT_EQ(cluster.used(0), (Amount{page, 1}));
  EXPECT_EQ(cluster.used(0, "tree/inner"), (Amount{31 * page, 2}));
  cluster.must(1, remove_quota(cluster, 1, "tree/inner"));
  EXPECT_EQ(cluster.used(0), (Amount{32 * page, 3}));
  EXPECT_EQ(cluster.grow(1, "tree/inner/f", 31), Errc::quota);
}

}  // namespace
}  // namespace plumeria::sim::quotas_test
