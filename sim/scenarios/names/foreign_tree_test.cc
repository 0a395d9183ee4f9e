// Work on a tree that another mount has made or read goes in batches (docs/design/namespace.md,
// "Prefetching for tree walks"). Mount 0 makes the tree, and mount 1 works on it.
//
// Only the network takes time here, so the time of a walk counts the round trips that it has waited
// for. One hand-over takes four or five of them.
#include <absl/strings/str_cat.h>
#include <gtest/gtest.h>
#include <sys/stat.h>

#include <tuple>

#include "sim/cluster/cluster.h"
#include "sim/scenarios/test_write_file.h"

namespace plumeria::sim::foreign_tree_test {
namespace {

constexpr Duration one_way = 2ms;
constexpr std::uint64_t branches = 6, leaves = 5, files_in_leaf = 50;
constexpr std::uint64_t all_files = branches * leaves * files_in_leaf;
// The new owner of each directory is announced to the other mount, which then fetches its lock.
constexpr std::uint64_t announcement_trips = 14 * (1 + branches + branches * leaves);
constexpr std::uint32_t small_size = 6000;  // too large for an inode
constexpr std::uint32_t changed_mode = 0700, changed_group = 77;

// The programs are rm -rf, chown -R, chmod -R, the reading half of cp -a, and ls -lR.
enum class Program { removing, owning, permitting, copying, listing };
// What the other mount has done with the tree last.
enum class Holder { maker, reader };

Bytes content_of(const std::string& path, std::uint32_t size) {
  return Bytes(size, static_cast<std::byte>(path.back()));
}

Task<Status> make_leaf(Kernel* kernel, std::string path, std::uint64_t count, std::uint32_t size) {
  CO_TRY_STATUS(co_await kernel->mkdir(path, 0755));
  for (std::uint64_t i = 0; i < count; ++i) {
    const std::string file = absl::StrCat(path, "/", i);
    CO_TRY_STATUS(co_await write_file(kernel, file, content_of(file, size)));
  }
  co_return Status();
}

Task<Status> make_tree(Kernel* kernel, std::uint32_t size) {
  CO_TRY_STATUS(co_await kernel->mkdir("t", 0755));
  for (std::uint64_t branch = 0; branch < branches; ++branch) {
    const std::string path = absl::StrCat("t/", branch);
    CO_TRY_STATUS(co_await kernel->mkdir(path, 0755));
    for (std::uint64_t leaf = 0; leaf < leaves; ++leaf) {
      const std::string below = absl::StrCat(path, "/", leaf);
      CO_TRY_STATUS(co_await make_leaf(kernel, below, files_in_leaf, size));
    }
  }
  co_return Status();
}

Task<Result<Bytes>> read_whole(Kernel* kernel, std::string path) {
  const OpenFlags flags;
  CO_TRY(const Descriptor file, co_await kernel->open(path, flags, 0));
  Result<Bytes> bytes = co_await kernel->pread(file, 0, 2 * small_size);
  CO_TRY_STATUS(co_await kernel->close(file));
  co_return bytes;
}

Task<Status> act_on(Kernel* kernel, Program program, std::string path, bool is_directory) {
  if (program == Program::removing && is_directory) co_return co_await kernel->rmdir(path);
  if (program == Program::removing) co_return co_await kernel->unlink(path);
  CO_TRY(const Attributes found, co_await kernel->stat(path));
  if (program == Program::owning) co_return co_await kernel->chown(path, found.uid, changed_group);
  if (program == Program::permitting) co_return co_await kernel->chmod(path, changed_mode);
  if (program == Program::copying && !is_directory) {
    CO_TRY(const Bytes bytes, co_await read_whole(kernel, path));
    if (bytes != content_of(path, small_size)) co_return fail(Errc::corrupt, path);
  }
  co_return Status();
}

// Returns the number of files. cp and ls sort what they list, and the others do not.
Task<Result<std::uint64_t>> walk_tree(Kernel* kernel, Program program, std::string path) {
  const bool sorts = program == Program::copying || program == Program::listing;
  Task<Result<std::vector<ListedName>>> reading =
      sorts ? kernel->list(path) : kernel->list_unsorted(path);
  CO_TRY(const std::vector<ListedName> names, co_await reading);
  std::uint64_t files = 0;
  for (const ListedName& name : names) {
    const std::string below = absl::StrCat(path, "/", name.name);
    if (name.type == S_IFDIR) {
      CO_TRY(const std::uint64_t more, co_await walk_tree(kernel, program, below));
      files += more;
    } else {
      CO_TRY_STATUS(co_await act_on(kernel, program, below, /*is_directory=*/false));
      ++files;
    }
  }
  CO_TRY_STATUS(co_await act_on(kernel, program, path, /*is_directory=*/true));
  co_return files;
}

Task<Status> remove_as_made(Kernel* kernel, std::string path, std::uint64_t count) {
  for (std::uint64_t i = 0; i < count; ++i) {
    const std::string file = absl::StrCat(path, "/", i);
    CO_TRY_STATUS(co_await kernel->unlink(file));
  }
  co_return Status();
}

ClusterOptions options_for(StoreKind store) {
  ClusterOptions options;
  options.store = store;
  options.lease = 100s;
  options.log_size = wal::log_size_default;
  options.cache_size = mount::MountOptions{}.cache_size;
  options.network.delay_min = options.network.delay_max = one_way;
  options.disk.read_time_max = options.disk.write_time_max = Duration::zero();
  options.disk.flush_time_min = options.disk.flush_time_max = Duration::zero();
  options.pool.trip_time_max = one_way;
  options.pool.stragglers = 0;
  options.kernel.request_time_max = Duration::zero();
  return options;
}

class ForeignTreeTest : public testing::Test {
 protected:
  explicit ForeignTreeTest(StoreKind store = StoreKind::disk) : cluster_(options_for(store)) {
    cluster_.start();
  }

  template <class T>
  T run(std::size_t on, Task<Result<T>> task) {
    return cluster_.run(on, std::move(task)).value();
  }
  void run(std::size_t on, Task<Status> task) {
    const Status done = cluster_.run(on, std::move(task));
    ASSERT_TRUE(done) << done.error().message();
  }
  Kernel* maker() { return &cluster_.kernel(0); }
  Kernel* worker() { return &cluster_.kernel(1); }
  clerk::ClerkStatus clerk_of(std::size_t on) { return cluster_.mount(on).status().clerk; }
  std::uint64_t messages() { return clerk_of(0).messages_sent + clerk_of(1).messages_sent; }
  void wait(Duration duration) { cluster_.simulation().run_for(duration); }

  void begin_counting() {
    begun_ = cluster_.simulation().now();
    messages_before_ = messages();
  }
  std::uint64_t round_trips() { return (cluster_.simulation().now() - begun_) / (2 * one_way); }
  // Includes those that free removed files.
  std::uint64_t lock_messages() {
    wait(1s);
    return messages() - messages_before_;
  }

  Cluster cluster_;
  Duration begun_{};
  std::uint64_t messages_before_ = 0;
};

class ForeignTreeProgramTest : public ForeignTreeTest,
                               public testing::WithParamInterface<std::tuple<Program, Holder>> {};

TEST_P(ForeignTreeProgramTest, ItTakesFewRoundTripsMessagesAndReads) {
  const auto [program, holder] = GetParam();
  run(0, make_tree(maker(), program == Program::copying ? small_size : 100));
  if (holder == Holder::reader) {
    ASSERT_TRUE(cluster_.stop_mount(0));
    cluster_.start();
    ASSERT_EQ(run(0, walk_tree(maker(), Program::listing, "t")), all_files);
  } else {
    run(0, maker()->sync());
  }
  const std::uint64_t reads_before = cluster_.disk().reads();
  begin_counting();
  ASSERT_EQ(run(1, walk_tree(worker(), program, "t")), all_files);
  const std::uint64_t trips = round_trips(), sent = lock_messages();
  const std::uint64_t reads = cluster_.disk().reads() - reads_before;
  RecordProperty("counts", absl::StrCat(trips, " trips, ", sent, " messages, ", reads, " reads"));
  const std::uint64_t announcing = program == Program::owning ? announcement_trips : 0;
  EXPECT_LT(trips, all_files / 10 + announcing);
  EXPECT_LT(sent, all_files / 6 + announcing);
  EXPECT_LT(reads, all_files / 4);

  const Result<Attributes> seen = cluster_.run(0, maker()->stat("t/3/3/33"));
  ASSERT_EQ(seen.has_value(), program != Program::removing);
  if (!seen) return;
  EXPECT_EQ(seen->gid == changed_group, program == Program::owning);
  EXPECT_EQ((seen->mode & 0777) == changed_mode, program == Program::permitting);
}

INSTANTIATE_TEST_SUITE_P(ByProgramAndHolder, ForeignTreeProgramTest,
                         testing::Combine(testing::Values(Program::removing, Program::owning,
                                                          Program::permitting, Program::copying,
                                                          Program::listing),
                                          testing::Values(Holder::maker, Holder::reader)));

TEST_F(ForeignTreeTest, FilesThatAnotherMountHasListedAreRemovedInBatchesInTheOrderOfCreation) {
  run(0, make_leaf(maker(), "d", all_files, 100));
  ASSERT_EQ(run(1, walk_tree(worker(), Program::listing, "d")), all_files);
  begin_counting();
  run(0, remove_as_made(maker(), "d", all_files));
  EXPECT_LT(round_trips(), all_files / 10);
  EXPECT_LT(lock_messages(), all_files / 4);
}

TEST_F(ForeignTreeTest, ARemovalLeavesTheNeighboursOfItsTreeToTheOtherMount) {
  run(0, make_leaf(maker(), "removed", 300, 100));
  run(0, make_leaf(maker(), "kept", 100, 100));
  run(1, worker()->list(""));
  ASSERT_EQ(run(1, walk_tree(worker(), Program::removing, "removed")), 300u);
  wait(1s);
  const std::uint64_t requests = clerk_of(0).requests;
  ASSERT_EQ(run(0, walk_tree(maker(), Program::listing, "kept")), 100u);
  EXPECT_LE(clerk_of(0).requests - requests, 2u);  // for the root
}

TEST_F(ForeignTreeTest, PrefetchedDataAreDroppedWhenTheOtherMountWrites) {
  run(0, make_leaf(maker(), "d", 10, small_size));
  run(0, maker()->sync());
  run(1, worker()->list("d"));
  run(1, read_whole(worker(), "d/0"));
  run(1, read_whole(worker(), "d/1"));
  wait(200ms);
  ASSERT_GE(cluster_.mount(1).status().clean_data, 8 * small_size);
  const Bytes other(small_size, std::byte{1});
  run(0, write_file(maker(), "d/5", other));
  EXPECT_EQ(run(1, read_whole(worker(), "d/5")), other);
  EXPECT_EQ(run(1, read_whole(worker(), "d/6")), content_of("d/6", small_size));
}

class ForeignTreeOnAPoolTest : public ForeignTreeTest {
 protected:
  ForeignTreeOnAPoolTest() : ForeignTreeTest(StoreKind::pool) {}
};

// The maker has not synced, so the last files are still dirty.
TEST_F(ForeignTreeOnAPoolTest, ANewTreeIsChangedInBatches) {
  run(0, make_tree(maker(), 100));
  begin_counting();
  ASSERT_EQ(run(1, walk_tree(worker(), Program::permitting, "t")), all_files);
  EXPECT_LT(round_trips(), all_files / 6);
}

}  // namespace
}  // namespace plumeria::sim::foreign_tree_test
