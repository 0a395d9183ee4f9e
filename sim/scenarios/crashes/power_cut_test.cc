// Cuts the power after 0, 1, 2, … changes of the disk during one operation. Each time recovery must
// find the tree from before or from after, and nothing else, and fsck nothing wrong. The same with
// an error of the disk instead of the cut.
#include <absl/strings/str_cat.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <linux/falloc.h>
#include <linux/fs.h>

#include "runtime/base/number.h"
#include "schema/format/alloc_group.h"
#include "schema/format/directory.h"
#include "sim/cluster/cluster.h"
#include "sim/workloads/tree_run.h"
#include "sim/world/by_tier.h"

namespace plumeria::sim::power_cut_test {
namespace {

using testing::AnyOf;
using testing::IsEmpty;

constexpr Duration limit = 100s;
constexpr Duration background = 4s;                             // until all is written back
const std::uint64_t seeds = by_tier({.brief = 1, .usual = 3});  // for each place of the cut

Bytes filled(std::size_t size, int value) { return Bytes(size, static_cast<std::byte>(value)); }

OpenFlags to_write(bool create) {
  OpenFlags flags;
  flags.writable = true;
  flags.create = create;
  return flags;
}

Task<Status> write_new_file(Kernel* kernel, std::string path, Bytes content) {
  CO_TRY(const Descriptor file, co_await kernel->open(path, to_write(true), 0644));
  CO_TRY(const std::uint64_t written, co_await kernel->pwrite(file, 0, std::move(content)));
  CHECK(written > 0);
  CO_TRY_STATUS(co_await kernel->fsync(file));
  co_return co_await kernel->close(file);
}

Task<Status> make_tree(Kernel* kernel) {
  CO_TRY_STATUS(co_await kernel->mkdir("a", 0755));
  CO_TRY_STATUS(co_await kernel->mkdir("b", 0755));
  CO_TRY_STATUS(co_await write_new_file(kernel, "a/small", filled(1000, 1)));
  CO_TRY_STATUS(co_await write_new_file(kernel, "a/middle", filled(30'000, 2)));
  CO_TRY_STATUS(co_await write_new_file(kernel, "b/large", filled(150'000, 3)));
  CO_TRY_STATUS(co_await write_new_file(kernel, "b/described", filled(10, 6)));
  CO_TRY_STATUS(co_await kernel->setxattr("b/described", "user.x", filled(2000, 7), 0));
  co_return co_await kernel->sync();
}

// The operations, each made durable at its end.
Task<Status> create_file(Kernel* kernel) {
  CO_TRY(const Descriptor file, co_await kernel->open("b/new", to_write(true), 0600));
  CO_TRY_STATUS(co_await kernel->close(file));
  co_return co_await kernel->sync();
}
Task<Status> rename_over(Kernel* kernel) {
  CO_TRY_STATUS(co_await kernel->rename("a/small", "b/large", 0));
  co_return co_await kernel->sync();
}
Task<Status> unlink_open_file(Kernel* kernel) {
  CO_TRY(const Descriptor file, co_await kernel->open("a/middle", OpenFlags{}, 0));
  CO_TRY_STATUS(co_await kernel->unlink("a/middle"));
  CO_TRY_STATUS(co_await kernel->sync());
  auto read = co_await kernel->pread(file, 0, 30'000);
  if (!read) co_return fail(read.error());
  CHECK(*read == filled(30'000, 2));
  CO_TRY_STATUS(co_await kernel->close(file));
  co_return co_await kernel->sync();
}
Task<Status> truncate_file(Kernel* kernel) {
  CO_TRY_STATUS(co_await kernel->truncate("b/large", 70'001));
  co_return co_await kernel->sync();
}
// From its inode to small blocks.
Task<Status> outgrow_inode(Kernel* kernel) {
  return write_new_file(kernel, "a/small", filled(10'000, 8));
}
Task<Status> append_to_file(Kernel* kernel) {
  OpenFlags flags = to_write(false);
  flags.append = true;
  CO_TRY(const Descriptor file, co_await kernel->open("a/middle", flags, 0));
  CO_TRY(const std::uint64_t written, co_await kernel->pwrite(file, 0, filled(50'000, 4)));
  CHECK(written == 50'000);
  CO_TRY_STATUS(co_await kernel->fsync(file));
  co_return co_await kernel->close(file);
}

// Of pages with small blocks, and of a data segment.
Task<Status> punch_holes(Kernel* kernel, const char* path, std::uint64_t offset,
                         std::uint64_t length) {
  CO_TRY(const Descriptor file, co_await kernel->open(path, to_write(false), 0));
  CO_TRY_STATUS(
      co_await kernel->fallocate(file, offset, length, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE));
  CO_TRY_STATUS(co_await kernel->fsync(file));
  co_return co_await kernel->close(file);
}
Task<Status> punch_small_file(Kernel* kernel) {
  return punch_holes(kernel, "a/middle", 4096, 8192);
}
Task<Status> punch_large_file(Kernel* kernel) {
  return punch_holes(kernel, "b/large", 81920, 4096);
}
Task<Status> reserve_space(Kernel* kernel) {
  CO_TRY(const Descriptor file, co_await kernel->open("a/small", to_write(false), 0));
  CO_TRY_STATUS(co_await kernel->fallocate(file, 0, 200'000, 0));
  CO_TRY_STATUS(co_await kernel->fsync(file));
  co_return co_await kernel->close(file);
}
Task<Status> exchange(Kernel* kernel) {
  CO_TRY_STATUS(co_await kernel->rename("a/small", "b/large", RENAME_EXCHANGE));
  co_return co_await kernel->sync();
}
Task<Status> set_xattr(Kernel* kernel) {
  CO_TRY_STATUS(co_await kernel->setxattr("a/small", "user.x", filled(3000, 5), 0));
  co_return co_await kernel->sync();
}
Task<Status> set_long_xattr(Kernel* kernel) {
  CO_TRY_STATUS(co_await kernel->setxattr("b/described", "user.a", filled(40'000, 5), 0));
  co_return co_await kernel->sync();
}
Task<Status> make_tree_with_long_xattr(Kernel* kernel) {
  CO_TRY_STATUS(co_await make_tree(kernel));
  co_return co_await set_long_xattr(kernel);
}
Task<Status> remove_long_xattr(Kernel* kernel) {
  CO_TRY_STATUS(co_await kernel->removexattr("b/described", "user.a"));
  co_return co_await kernel->sync();
}
Task<Status> remove_file_with_xattr(Kernel* kernel) {
  CO_TRY_STATUS(co_await kernel->unlink("b/described"));
  co_return co_await kernel->sync();
}

// The end of its target has a block of its own.
Task<Status> make_long_link(Kernel* kernel) {
  CO_TRY_STATUS(co_await kernel->symlink(std::string(4000, 'x'), "b/link"));
  co_return co_await kernel->sync();
}

// A directory with names of the greatest length, and one more of them.
constexpr int names_in_inode = 13, names_in_leaf = 14;
std::string long_name(int number) {
  return absl::StrCat("c/", 100 + number, std::string(252, 'n'));
}
template <int names>
Task<Status> make_full_directory(Kernel* kernel) {
  CO_TRY_STATUS(co_await kernel->mkdir("c", 0755));
  for (int i = 1; i <= names; ++i) {
    const std::string name = long_name(i);
    CO_TRY_STATUS(co_await kernel->symlink("x", name));
  }
  co_return co_await kernel->sync();
}
Task<Status> add_long_name(Kernel* kernel) {
  const std::string name = long_name(0);
  CO_TRY_STATUS(co_await kernel->symlink("x", name));
  co_return co_await kernel->sync();
}

bool was_written(Cluster& cluster, format::BlockId block) {
  return cluster.disk().peek({disk::Segment{block.segment}, block.offset()}, format::block_size) !=
         filled(format::block_size, 0);
}

struct Case {
  const char* name;
  Task<Status> (*operation)(Kernel*);
  Task<Status> (*preparation)(Kernel*) = make_tree;
  // A block that the operation is the first to use: the proof that it does what its name says.
  std::optional<format::BlockId> new_block = std::nullopt;
};

Task<void> note_end(Task<Status> task, std::optional<Status>* result) {
  result->emplace(co_await task);
}

class PowerCutTest : public testing::TestWithParam<Case> {
 protected:
  static ClusterOptions options(bool embedded, std::uint64_t seed) {
    ClusterOptions cluster;
    cluster.seed = seed;
    cluster.embedded = embedded;
    cluster.mounts = embedded ? 1 : 2;
    return cluster;
  }
  static std::string tree(Cluster& cluster, std::size_t mount) {
    return cluster.run(mount, describe_tree(&cluster.kernel(mount), ""));
  }
  static void prepare(Cluster& cluster) {
    cluster.start();
    const Status made = cluster.run(0, GetParam().preparation(&cluster.kernel(0)));
    ASSERT_TRUE(made) << made.error().message();
  }
  static void expect_clean(Cluster& cluster) {
    for (std::size_t i = 0; i < cluster.mounts(); ++i) {
      const Status stopped = cluster.stop_mount(i);
      EXPECT_TRUE(stopped) << stopped.error().message();
    }
    EXPECT_THAT(cluster.check(), IsEmpty());
  }
  void find_before_and_after() {
    Cluster cluster(options(true, 1));
    prepare(cluster);
    before_ = tree(cluster, 0);
    const std::optional<format::BlockId> new_block = GetParam().new_block;
    if (new_block) {
      expect_clean(cluster);
      ASSERT_FALSE(was_written(cluster, *new_block));
      cluster.start();
    }
    const Status done = cluster.run(0, GetParam().operation(&cluster.kernel(0)));
    ASSERT_TRUE(done) << done.error().message();
    after_ = tree(cluster, 0);
    ASSERT_NE(before_, after_);
    expect_clean(cluster);
    ASSERT_TRUE(!new_block || was_written(cluster, *new_block));
  }
  // Runs the operation on mount 0, and what the mount does in the background afterwards, until the
  // power is cut. What the operation had returned by then.
  std::optional<Status> run_into_cut(Cluster& cluster, std::uint64_t changes,
                                     Task<Status> (*operation)(Kernel*) = GetParam().operation) {
    result_.reset();
    const auto is_cut = [&] { return cluster.disk().power_was_cut(); };
    cluster.disk().cut_power_after(changes);
    cluster.spawn(0, note_end(operation(&cluster.kernel(0)), &result_));
    EXPECT_TRUE(cluster.simulation().run_until([&] { return result_ || is_cut(); }, limit));
    cluster.simulation().run_until(is_cut, background);
    return result_;
  }

  std::string before_, after_;
  std::optional<Status> result_;
};

TEST_P(PowerCutTest, LeavesTheTreeFromBeforeOrAfterWhenAllIsLost) {
  find_before_and_after();
  bool cut = true;
  for (std::uint64_t round = 0; cut && round < 1000 * seeds; ++round) {
    const std::uint64_t changes = round / seeds;
    Cluster cluster(options(true, round + 1));
    prepare(cluster);
    const std::optional<Status> result = run_into_cut(cluster, changes);
    // The end of the mount writes everything to its place.
    if (cluster.is_up(0)) (void)cluster.stop_mount(0);
    cut = cluster.disk().power_was_cut();
    cluster.disk().never_cut_power();
    cluster.wait_until_all_up(limit);
    if (result) {
      EXPECT_TRUE(*result);
      EXPECT_EQ(tree(cluster, 0), after_) << "round=" << round << " changes=" << changes;
    } else {
      EXPECT_THAT(tree(cluster, 0), AnyOf(before_, after_))
          << "round=" << round << " changes=" << changes;
    }
    expect_clean(cluster);
  }
  EXPECT_FALSE(cut) << "the operation never ends";
}

TEST_P(PowerCutTest, LosesNothingWhenOnlyTheServerLosesPower) {
  find_before_and_after();
  bool cut = true;
  for (std::uint64_t round = 0; cut && round < 1000 * seeds; ++round) {
    const std::uint64_t changes = round / seeds;
    Cluster cluster(options(false, round + 1));
    prepare(cluster);
    std::optional<Status> result = run_into_cut(cluster, changes);
    cut = cluster.disk().power_was_cut();
    cluster.disk().never_cut_power();
    if (cut) cluster.wait_until_all_up(limit);
    EXPECT_TRUE(cluster.simulation().run_until([&] { return result_.has_value(); }, limit));
    ASSERT_TRUE(result_);
    EXPECT_TRUE(*result_);
    EXPECT_EQ(tree(cluster, 1), after_) << "round=" << round << " changes=" << changes;
    expect_clean(cluster);
  }
  EXPECT_FALSE(cut) << "the operation never ends";
}

TEST_P(PowerCutTest, LeavesOneOfTheTwoTreesWhenServerAndMountDieTogether) {
  find_before_and_after();
  bool cut = true;
  for (std::uint64_t round = 0; cut && round < 1000 * seeds; ++round) {
    const std::uint64_t changes = round / seeds;
    Cluster cluster(options(false, round + 1));
    prepare(cluster);
    const std::optional<Status> result = run_into_cut(cluster, changes);
    cut = cluster.disk().power_was_cut();
    cluster.disk().never_cut_power();
    cluster.crash_mount(0);
    cluster.wait_until_all_up(limit);
    if (result) {
      EXPECT_EQ(tree(cluster, 1), after_) << "round=" << round << " changes=" << changes;
    } else {
      EXPECT_THAT(tree(cluster, 1), AnyOf(before_, after_))
          << "round=" << round << " changes=" << changes;
    }
    expect_clean(cluster);
  }
  EXPECT_FALSE(cut) << "the operation never ends";
}

TEST_P(PowerCutTest, AnErrorOfTheDiskAtAnyPointLeavesOneOfTheTwoTrees) {
  find_before_and_after();
  // A brief run leaves rounds out, but only once the operation has failed often enough.
  constexpr std::uint64_t failures_min = 4;
  const std::uint64_t step = by_tier({.brief = 5, .usual = 1});
  for (const bool embedded : {true, false}) {
    std::uint64_t failures = 0;
    bool struck = true;
    for (std::uint64_t round = 0; struck && !HasFailure();
         round += failures < failures_min ? 1 : step) {
      SCOPED_TRACE(absl::StrCat("embedded=", embedded, " round=", round));
      Cluster cluster(options(embedded, round + 1));
      prepare(cluster);
      ASSERT_TRUE(cluster.stop_mount(0));  // So that the operation has to read, too.
      cluster.start();
      cluster.disk().fail_after(round / 2, round % 2 == 0);
      const Status result = cluster.run(0, GetParam().operation(&cluster.kernel(0)));
      EXPECT_TRUE(result || result.error().code == Errc::io) << result.error().message();
      failures += !result;
      cluster.simulation().run_for(background);
      (void)cluster.stop_mount(0);
      struck = !cluster.disk().call_failure_off();
      cluster.start();
      EXPECT_THAT(tree(cluster, cluster.mounts() - 1), AnyOf(result ? after_ : before_, after_));
      expect_clean(cluster);
    }
    EXPECT_GE(failures, failures_min);
  }
}

// Mount 1 holds the first allocation group, so the first file of mount 0 starts a new one.
class NewAllocGroupTest : public PowerCutTest {
 protected:
  static void prepare_by_the_other(Cluster& cluster) {
    cluster.start();
    ASSERT_TRUE(cluster.run(1, make_tree(&cluster.kernel(1))));
  }
  static std::uint64_t alloc_group_of(Cluster& cluster, const char* path) {
    const auto found = cluster.run(0, cluster.kernel(0).stat(path));
    return format::alloc_group_of(format::Unit::inode, raw(found.value().inode));
  }
};

TEST_F(NewAllocGroupTest, IsInUseOrNotAfterAPowerCutAtAnyChange) {
  {
    Cluster cluster(options(false, 1));
    prepare_by_the_other(cluster);
    before_ = tree(cluster, 1);
    ASSERT_TRUE(cluster.run(0, create_file(&cluster.kernel(0))));
    after_ = tree(cluster, 1);
    ASSERT_GT(alloc_group_of(cluster, "b/new"), alloc_group_of(cluster, "b/described"));
  }
  bool cut = true;
  for (std::uint64_t round = 0; cut && round < 1000 * seeds; ++round) {
    SCOPED_TRACE(absl::StrCat("round=", round));
    Cluster cluster(options(false, round + 1));
    prepare_by_the_other(cluster);
    const std::optional<Status> result = run_into_cut(cluster, round / seeds, create_file);
    cut = cluster.disk().power_was_cut();
    cluster.disk().never_cut_power();
    cluster.crash_mount(0);
    if (round % 2 == 0) cluster.crash_mount(1);
    cluster.wait_until_all_up(limit);
    EXPECT_THAT(tree(cluster, 1), AnyOf(result ? after_ : before_, after_));
    EXPECT_TRUE(cluster.run(0, write_new_file(&cluster.kernel(0), "next", filled(10'000, 9))));
    expect_clean(cluster);
  }
  EXPECT_FALSE(cut) << "the operation never ends";
}

INSTANTIATE_TEST_SUITE_P(
    Operations, PowerCutTest,
    testing::Values(Case{"Create", create_file}, Case{"RenameOver", rename_over},
                    Case{"UnlinkOpen", unlink_open_file}, Case{"Truncate", truncate_file},
                    Case{"Append", append_to_file}, Case{"OutgrowInode", outgrow_inode},
                    Case{"PunchSmall", punch_small_file}, Case{"PunchLarge", punch_large_file},
                    Case{"Reserve", reserve_space}, Case{"Exchange", exchange},
                    Case{"SetXattr", set_xattr}, Case{"RemoveWithXattr", remove_file_with_xattr},
                    Case{"SetLongXattr", set_long_xattr, make_tree, format::directory_block(11)},
                    Case{"RemoveLongXattr", remove_long_xattr, make_tree_with_long_xattr},
                    Case{"RemoveWithLongXattr", remove_file_with_xattr, make_tree_with_long_xattr},
                    Case{"LongLink", make_long_link},
                    Case{"DirectoryOutgrowsInode", add_long_name,
                         make_full_directory<names_in_inode>, format::directory_block(1)},
                    Case{"DirectorySplit", add_long_name, make_full_directory<names_in_leaf>,
                         format::directory_block(2)}),
    [](const auto& param_info) { return std::string(param_info.param.name); });

}  // namespace
}  // namespace plumeria::sim::power_cut_test
