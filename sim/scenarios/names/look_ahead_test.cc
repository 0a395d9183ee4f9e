// Reading a directory that another mount has filled does not wait for each file.
#include <absl/strings/str_cat.h>
#include <gtest/gtest.h>
#include <sys/stat.h>

#include <algorithm>
#include <random>

#include "sim/cluster/cluster.h"
#include "sim/scenarios/test_write_file.h"

namespace plumeria::sim::look_ahead_test {
namespace {

Task<Status> make_files(Kernel* kernel, std::uint64_t count) {
  CO_TRY_STATUS(co_await kernel->mkdir("d", 0755));
  for (std::uint64_t i = 0; i < count; ++i) {
    CO_TRY_STATUS(co_await write_file(kernel, absl::StrCat("d/", i), Bytes(i)));
  }
  co_return Status();
}

Task<std::uint64_t> add_sizes(Kernel* kernel, std::uint64_t first, std::uint64_t end) {
  std::uint64_t sum = 0;
  for (std::uint64_t i = first; i < end; ++i) {
    const auto found = co_await kernel->stat(absl::StrCat("d/", i));
    if (found) sum += found->size;
  }
  co_return sum;
}

// Mount 0 makes empty files. Returns their paths in random order.
std::vector<std::string> make_shuffled_tree(Cluster& cluster, int directories, int files_each) {
  std::vector<std::string> paths;
  for (int directory = 0; directory < directories; ++directory) {
    EXPECT_TRUE(cluster.run(0, cluster.kernel(0).mkdir(absl::StrCat(directory), 0755)));
    for (int file = 0; file < files_each; ++file) {
      paths.push_back(absl::StrCat(directory, "/file", file));
      EXPECT_TRUE(cluster.run(0, cluster.kernel(0).mknod(paths.back(), S_IFREG | 0644, 0)));
    }
  }
  std::ranges::shuffle(paths, std::mt19937(1));
  return paths;
}

Task<Status> stat_all(Kernel* kernel, std::vector<std::string> paths) {
  for (const std::string& path : paths) CO_TRY_STATUS(co_await kernel->stat(path));
  co_return Status();
}

TEST(LookAheadTest, AWalkThroughADirectoryOfAnotherMountIsNotManyWaits) {
  constexpr std::uint64_t few = 2, files = 600;
  Cluster cluster({.mounts = 2});
  cluster.start();
  const Status made = cluster.run(0, make_files(&cluster.kernel(0), files));
  ASSERT_TRUE(made) << made.error().message();
  const auto now = [&cluster] { return cluster.simulation().now(); };
  const Duration begun = now();
  EXPECT_EQ(cluster.run(1, add_sizes(&cluster.kernel(1), 0, few)), 1u);
  const Duration of_few = now() - begun;
  const Duration then = now();
  EXPECT_EQ(cluster.run(1, add_sizes(&cluster.kernel(1), few, files)), files * (files - 1) / 2 - 1);
  EXPECT_LT(now() - then, of_few * 20);  // 300 times as long if each has to wait
  // What was fetched ahead is no less coherent.
  EXPECT_TRUE(cluster.run(0, cluster.kernel(0).truncate("d/599", 5000)));
  EXPECT_EQ(cluster.run(1, add_sizes(&cluster.kernel(1), 599, files)), 5000u);
}

Task<std::uint64_t> count_absent(Kernel* kernel, std::uint64_t first, std::uint64_t end) {
  std::uint64_t absent = 0;
  for (std::uint64_t i = first; i < end; ++i) {
    const auto found = co_await kernel->stat(absl::StrCat("d/absent", i));
    if (!found && found.error().code == Errc::no_entry) ++absent;
  }
  co_return absent;
}

TEST(LookAheadTest, ADirectoryThatAnotherMountChangedIsReadAgainInAFewSteps) {
  Cluster cluster({.mounts = 2});
  cluster.start();
  const Status made = cluster.run(0, make_files(&cluster.kernel(0), 3000));
  ASSERT_TRUE(made) << made.error().message();
  const auto time_to_look = [&cluster](std::uint64_t first, std::uint64_t end) {
    const Duration begun = cluster.simulation().now();
    EXPECT_EQ(cluster.run(1, count_absent(&cluster.kernel(1), first, end)), end - first);
    return cluster.simulation().now() - begun;
  };
  time_to_look(0, 1);  // the lock
  const Duration reading = time_to_look(1, 300);
  // There are some 50 blocks of names. Read one after the other, they take as long as all else.
  EXPECT_LT(reading, time_to_look(301, 600) * 7 / 4);
}

// Each wait for a lock takes a message of its own.
std::uint64_t messages_to_stat(Cluster& cluster, const std::vector<std::string>& paths) {
  const std::uint64_t before = cluster.mount(1).status().clerk.messages_sent;
  EXPECT_TRUE(cluster.run(1, stat_all(&cluster.kernel(1), paths)));
  return cluster.mount(1).status().clerk.messages_sent - before;
}

TEST(LookAheadTest, FilesInRandomOrderTakeAFewMessagesForEachDirectory) {
  for (const auto& [directories, files_each, most] : {std::tuple(60, 50, 400u), {1, 7000, 100u}}) {
    Cluster cluster({.lease = 20s});
    cluster.start();
    const auto paths = make_shuffled_tree(cluster, directories, files_each);
    cluster.simulation().run_for(3s);  // For a new file a further message asks for its open lock.
    EXPECT_LT(messages_to_stat(cluster, paths), most);
  }
}

TEST(LookAheadTest, FilesWhoseNamesTheKernelStillHasAreFetchedAheadToo) {
  Cluster cluster({.lease = 20s});
  cluster.start();
  const std::vector<std::string> paths = make_shuffled_tree(cluster, 1, 100);
  messages_to_stat(cluster, paths);
  for (const auto& path : paths) ASSERT_TRUE(cluster.run(0, cluster.kernel(0).chmod(path, 0600)));
  EXPECT_LT(messages_to_stat(cluster, paths), 30u);
}

TEST(LookAheadTest, ALookAtTwoFilesLeavesMostLocksWithTheirWriter) {
  Cluster cluster({.lease = 20s});
  cluster.start();
  make_shuffled_tree(cluster, 1, 300);
  messages_to_stat(cluster, {"0/file1", "0/file2", "0/file1"});
  cluster.simulation().run_for(1s);
  EXPECT_LT(cluster.mount(0).status().clerk.downgrades, 30u);
}

// This is a million files in the default cache, to scale.
TEST(LookAheadTest, FilesThatWereSeenOnceAreNotReadAgain) {
  constexpr std::uint64_t scale = 128, files = 1'000'000 / scale;
  Cluster cluster({.lease = 20s, .cache_size = mount::MountOptions{}.cache_size / scale});
  cluster.start();
  const std::vector<std::string> paths = make_shuffled_tree(cluster, 8, files / 8);
  std::vector<std::string> in_order = paths;
  std::ranges::sort(in_order);
  ASSERT_TRUE(cluster.run(1, stat_all(&cluster.kernel(1), in_order)));
  for (const std::size_t mount : {0, 1}) {
    cluster.kernel(mount).drop_caches();
    const std::uint64_t reads = cluster.disk().reads();
    ASSERT_TRUE(cluster.run(mount, stat_all(&cluster.kernel(mount), paths)));
    EXPECT_EQ(cluster.disk().reads(), reads) << "mount " << mount;
  }
}

// What cannot be read ahead is read by whoever asks for it.
TEST(LookAheadTest, ADiskThatFailsMeanwhileLeavesNothingWrong) {
  constexpr std::uint64_t files = 600;
  Cluster cluster({.mounts = 2});
  cluster.start();
  const Status made = cluster.run(0, make_files(&cluster.kernel(0), files));
  ASSERT_TRUE(made) << made.error().message();
  ASSERT_TRUE(cluster.run(0, cluster.kernel(0).sync()));
  cluster.disk().set_error_rates(/*reads=*/300'000, 0, 0);
  const std::uint64_t sum = files * (files - 1) / 2;
  EXPECT_LT(cluster.run(1, add_sizes(&cluster.kernel(1), 0, files)), sum);
  cluster.disk().set_error_rates(0, 0, 0);
  EXPECT_EQ(cluster.run(1, add_sizes(&cluster.kernel(1), 0, files)), sum);
}

TEST(LookAheadTest, AMountThatFallsSilentHasNoLockOfFilesThatAnotherIsUsing) {
  Cluster cluster({.mounts = 2, .lease = 10s});
  cluster.start();
  Kernel& user = cluster.kernel(0);
  ASSERT_TRUE(cluster.run(0, make_files(&user, 12)));
  const Descriptor open = cluster.run(0, user.open("d/9", {.writable = true}, 0)).value();
  cluster.simulation().run_for(10s);
  ASSERT_TRUE(cluster.run(0, write_file(&user, "d/10", Bytes(1))));
  EXPECT_EQ(cluster.run(1, add_sizes(&cluster.kernel(1), 0, 3)), 3u);
  cluster.simulation().run_for(100ms);
  cluster.pause_mount(1);
  const Duration begun = cluster.simulation().now();
  EXPECT_TRUE(cluster.run(0, user.pwrite(open, 0, Bytes(1))));
  EXPECT_TRUE(cluster.run(0, write_file(&user, "d/10", Bytes(1))));
  EXPECT_LT(cluster.simulation().now() - begun, Duration(100ms));
  EXPECT_TRUE(cluster.run(0, write_file(&user, "d/11", Bytes(1))));
  EXPECT_GT(cluster.simulation().now() - begun, Duration(1s)) << "the idle file was prefetched";
}

TEST(LookAheadTest, NoReaderQueuesBehindAPrefetchThatWaitsForASilentMount) {
  Cluster cluster({.mounts = 4, .lease = 10s});
  cluster.start();
  ASSERT_TRUE(cluster.run(0, make_files(&cluster.kernel(0), 12)));
  cluster.run(1, add_sizes(&cluster.kernel(1), 0, 12));
  cluster.simulation().run_for(2s);
  const auto names = cluster.run(1, cluster.kernel(1).list_unsorted("d")).value();
  const std::string last = "d/" + names.back().name;
  ASSERT_TRUE(cluster.run(2, cluster.kernel(2).stat(last)));
  ASSERT_TRUE(cluster.run(3, cluster.kernel(3).stat(last)));
  cluster.pause_mount(2);
  for (int i = 0; i < 4; ++i) {
    ASSERT_TRUE(cluster.run(1, cluster.kernel(1).chmod("d/" + names[i].name, 0600)));
  }
  cluster.simulation().run_for(100ms);
  const Duration begun = cluster.simulation().now();
  const std::uint64_t requests = cluster.mount(3).status().clerk.requests;
  EXPECT_TRUE(cluster.run(3, cluster.kernel(3).stat(last)));
  EXPECT_GT(cluster.mount(3).status().clerk.requests, requests) << "the prefetch took its lock";
  EXPECT_LT(cluster.simulation().now() - begun, Duration(100ms));
}

// The other mount hangs while it releases the locks that are being fetched.
TEST(LookAheadTest, AMountThatEndsDoesNotWaitForWhatItFetches) {
  Cluster cluster({.mounts = 2, .lease = 10s});
  cluster.start();
  const Status made = cluster.run(0, make_files(&cluster.kernel(0), 100));
  ASSERT_TRUE(made) << made.error().message();
  EXPECT_EQ(cluster.run(1, add_sizes(&cluster.kernel(1), 0, 2)), 1u);
  cluster.pause_mount(0);
  const Duration begun = cluster.simulation().now();
  EXPECT_TRUE(cluster.stop_mount(1));
  EXPECT_LT(cluster.simulation().now() - begun, Duration(1s));
}

}  // namespace
}  // namespace plumeria::sim::look_ahead_test
