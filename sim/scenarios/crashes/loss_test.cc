// What a mount leaves behind that dies, or whose lease is lost, in the middle of something.
#include <absl/strings/str_cat.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/stat.h>

#include <algorithm>
#include <array>

#include "runtime/base/number.h"
#include "sim/scenarios/crashes/test_losses.h"

namespace plumeria::sim::loss_test {
namespace {

using namespace losing;

Task<void> note_end(Task<Status> task, std::optional<Status>* result) {
  result->emplace(co_await task);
}

// Mount 0 is cut off until others have what it had; then it comes back.
void lose_lease_of_mount_0(Cluster& cluster, Task<Status> meanwhile_on_mount_1) {
  cluster.network().cut_both("mount0", "server");
  const Status done = cluster.run(1, std::move(meanwhile_on_mount_1));
  EXPECT_TRUE(done) << done.error().message();
  cluster.network().heal();
  EXPECT_TRUE(cluster.simulation().run_until([&] { return has_joined_again(cluster, 0); }, limit));
}

TEST(LossTest, TheLogOfAMountThatEndsWithAnErrorIsReplayed) {
  Cluster cluster(two_mounts());
  cluster.start();
  ASSERT_TRUE(cluster.run(0, write_file(&cluster.kernel(0), "file", 0, filled(100, 'a'))));
  cluster.simulation().run_for(100ms);  // The log has nothing more to write.
  // A single error might hit the version table, whose writes may fail.
  cluster.disk().fail_next(DiskOperation::write, Errc::no_space, 4);
  EXPECT_FALSE(cluster.stop_mount(0));
  const auto content = cluster.run(1, read_file(&cluster.kernel(1), "file", 100));
  ASSERT_TRUE(content) << content.error().message();
  EXPECT_EQ(*content, filled(100, 'a'));
  EXPECT_TRUE(cluster.stop_mount(1));
  EXPECT_THAT(cluster.check(), testing::IsEmpty());
}

// Mount 0 writes into "file", and the disk refuses that until it is given up. Returns the
// descriptor that was written to, if it is to stay open.
Descriptor have_data_refused(Cluster& cluster, bool stays_open, Duration wait = 40s) {
  Kernel& kernel = cluster.kernel(0);
  CHECK(cluster.run(0, write_file(&kernel, "file", 0, filled(100'000, 'a'))));
  const Descriptor file = cluster.run(0, kernel.open("file", to_write(), 0)).value();
  CHECK(cluster.run(0, kernel.pwrite(file, 0, filled(100, 'b'))));
  cluster.disk().refuse_file_data(Errc::io);
  if (!stays_open) {
    cluster.simulation().run_for(2s);
    CHECK(!cluster.run(0, kernel.close(file)));
  }
  cluster.simulation().run_for(wait);
  if (cluster.mount(0).status().losses_of_changes > 0) cluster.disk().refuse_file_data({});
  CHECK(cluster.mount(0).status().rejoins == 0);
  return file;
}

Task<Status> sync_file(Kernel* kernel, std::string path, OpenFlags flags = to_write()) {
  CO_TRY(const Descriptor file, co_await kernel->open(path, flags, 0));
  const Status synced = co_await kernel->fsync(file);
  CO_TRY_STATUS(co_await kernel->close(file));
  co_return synced;
}

struct RefusedDataTest : testing::Test {
  RefusedDataTest() { cluster.start(); }
  bool syncs(std::string path = "file", OpenFlags flags = to_write()) {
    return cluster.run(0, sync_file(&cluster.kernel(0), std::move(path), flags)).has_value();
  }
  bool is_mended() {
    return cluster.run(0, write_file(&cluster.kernel(0), "file", 0, filled(100, 'b'))).has_value();
  }
  Cluster cluster{two_mounts()};
};

TEST_F(RefusedDataTest, AFileThatWasClosedTellsAtItsNextFsync) {
  have_data_refused(cluster, false);
  EXPECT_FALSE(syncs());
  EXPECT_TRUE(is_mended());
}

TEST_F(RefusedDataTest, AlsoIfTheCloseOfItsWriterHasFailed) {
  const Descriptor file = have_data_refused(cluster, true);
  ASSERT_TRUE(cluster.run(0, cluster.mount(0).operations().readdir(fs::root_inode, 0, 10, true)));
  ASSERT_FALSE(cluster.run(0, cluster.kernel(0).close(file)));
  EXPECT_FALSE(syncs());
  EXPECT_TRUE(is_mended());
}

TEST_F(RefusedDataTest, AlsoIfAReaderWasTold) {
  Kernel& kernel = cluster.kernel(0);
  ASSERT_TRUE(cluster.run(0, kernel.mknod("file", S_IFREG | 0644, 0)));
  const Descriptor reader = cluster.run(0, kernel.open("file", OpenFlags{}, 0)).value();
  have_data_refused(cluster, false);
  kernel.shrink();
  EXPECT_FALSE(cluster.run(0, kernel.pread(reader, 0, 100'000)));
  ASSERT_TRUE(cluster.run(0, kernel.close(reader)));
  EXPECT_FALSE(syncs());
  EXPECT_TRUE(is_mended());
}

TEST_F(RefusedDataTest, TheyAreNotShownWhereTheyWereWritten) {
  Kernel& kernel = cluster.kernel(0);
  const Descriptor file = have_data_refused(cluster, true, 0s);
  ASSERT_TRUE(cluster.run(0, kernel.pwrite(file, 100'000, filled(1, 'b'))));
  cluster.simulation().run_for(2s);
  ASSERT_FALSE(cluster.run(0, kernel.close(file)));
  ASSERT_EQ(cluster.run(0, kernel.stat("file")).value().size, 100'001u);
  cluster.simulation().run_for(40s);
  EXPECT_EQ(cluster.run(0, kernel.stat("file")).value().size, 100'000u);
}

TEST_F(RefusedDataTest, WhoLinksTheFileIntoPlaceIsTold) {
  have_data_refused(cluster, false);
  EXPECT_FALSE(cluster.run(0, cluster.kernel(0).link("file", "final")));
}

// Makes a call while the last attempt at a write-back is under way. A first run tells when that is.
template <class Call>
bool succeeds_behind_refusal(Call call) {
  const ClusterOptions options{
      .mounts = 1, .lease = 60s, .disk = {.flush_time_min = 900ms, .flush_time_max = 900ms}};
  Duration lost_at{};
  {
    Cluster first(options);
    first.start();
    have_data_refused(first, true, 0s);
    CHECK(first.simulation().run_until([&] { return first.mount(0).status().lost_files > 0; },
                                       limit));
    lost_at = first.simulation().now();
  }
  Cluster cluster(options);
  cluster.start();
  Kernel& kernel = cluster.kernel(0);
  const Descriptor file = have_data_refused(cluster, true, 0s);
  cluster.simulation().run_for(lost_at - 300ms - cluster.simulation().now());
  CHECK(cluster.mount(0).status().lost_files == 0);
  return cluster.run(0, call(cluster.mount(0).operations(), kernel.inode_of(file))).has_value();
}

TEST(LossTest, CallsThatWaitedForARefusedWriteBackAreTold) {
  EXPECT_FALSE(succeeds_behind_refusal([](fs::Operations& files, InodeNumber inode) {
    return files.read(inode, 0, 100, fs::Access::normal);
  }));
  EXPECT_FALSE(succeeds_behind_refusal([](fs::Operations& files, InodeNumber inode) {
    return files.getattr_unless_revoked(inode, lock::Mode::shared);
  }));
  EXPECT_FALSE(succeeds_behind_refusal([](fs::Operations& files, InodeNumber inode) {
    return files.write(inode, 0, SharedBytes(filled(1, 'c')), true, nullptr, false,
                       fs::Access::normal);
  }));
  EXPECT_FALSE(succeeds_behind_refusal([](fs::Operations& files, InodeNumber inode) {
    return files.setattr(inode, {.mtime = WallTime{1}}, {}, fs::Access::normal);
  }));
  EXPECT_FALSE(succeeds_behind_refusal([](fs::Operations& files, InodeNumber inode) {
    return files.setxattr(inode, "user.whole", {}, 0, false, {});
  }));
  EXPECT_FALSE(succeeds_behind_refusal(
      [](fs::Operations& files, InodeNumber) { return files.sync_everything(); }));
}

TEST_F(RefusedDataTest, TheFileCanStillBeUnlocked) {
  Kernel &kernel = cluster.kernel(0), &other = cluster.kernel(1);
  const Descriptor locked = cluster.run(0, kernel.open("file", to_write(true), 0644)).value();
  ASSERT_TRUE(cluster.run(0, kernel.flock(locked, lock::Mode::exclusive, false)));
  have_data_refused(cluster, false);
  EXPECT_EQ(cluster.run(0, kernel.flock(locked, lock::Mode::none, false)).error().code, Errc::io);
  const Descriptor theirs = cluster.run(1, other.open("file", to_write(), 0)).value();
  EXPECT_TRUE(cluster.run(1, other.flock(theirs, lock::Mode::exclusive, false)));
}

TEST_F(RefusedDataTest, AWriterWhoseFsyncHasFailedIsNotToldAgain) {
  const Descriptor file = have_data_refused(cluster, true);
  EXPECT_FALSE(cluster.run(0, cluster.kernel(0).fsync(file)));
  EXPECT_FALSE(cluster.run(0, cluster.kernel(0).close(file)));
  EXPECT_TRUE(cluster.run(0, cluster.kernel(0).link("file", "final")));
}

TEST_F(RefusedDataTest, ASyncIsToldUnderTheNextLeaseToo) {
  have_data_refused(cluster, false);
  EXPECT_FALSE(syncs());
  lose_lease_of_mount_0(cluster, cluster.kernel(1).chmod("file", 0600));
  EXPECT_FALSE(cluster.run(0, cluster.kernel(0).sync()));
  EXPECT_TRUE(cluster.run(0, cluster.kernel(0).sync()));
}

TEST_F(RefusedDataTest, AFileThatIsWrittenAnewLacksNothing) {
  have_data_refused(cluster, false);
  OpenFlags anew = to_write();
  anew.truncate = true;
  EXPECT_TRUE(syncs("file", anew));
}

TEST_F(RefusedDataTest, AnotherFileWithTheSameNumberLacksNothing) {
  have_data_refused(cluster, false);
  Kernel& other = cluster.kernel(1);
  const InodeNumber number = cluster.run(1, other.stat("file")).value().inode;
  ASSERT_TRUE(cluster.run(1, other.unlink("file")));
  cluster.simulation().run_for(3s);
  std::string path;
  for (int i = 0; i < 1000; ++i) {
    path = absl::StrCat("new", i);
    ASSERT_TRUE(cluster.run(1, other.mknod(path, S_IFREG | 0644, 0)));
    if (cluster.run(1, other.stat(path)).value().inode == number) break;
  }
  ASSERT_EQ(cluster.run(0, cluster.kernel(0).stat(path)).value().inode, number);
  const Descriptor clean = cluster.run(0, cluster.kernel(0).open(path, OpenFlags{}, 0)).value();
  lose_lease_of_mount_0(cluster, write_file(&other, path, 0, filled(1, 'a')));
  EXPECT_TRUE(cluster.run(0, cluster.kernel(0).pread(clean, 0, 1)));
  EXPECT_TRUE(syncs(path));
}

TEST(LossTest, PagesStoredIntoUnderALostLeaseAreNotWrittenUnderTheNext) {
  Cluster cluster(two_mounts());
  cluster.start();
  ASSERT_TRUE(cluster.run(0, write_file(&cluster.kernel(0), "file", 0, filled(9000, 'a'))));
  Kernel& kernel = cluster.kernel(0);
  const auto file = cluster.run(0, kernel.open("file", to_write(), 0));
  ASSERT_TRUE(file);
  ASSERT_TRUE(cluster.run(0, kernel.store(*file, 100, filled(10, 'x'))));
  lose_lease_of_mount_0(cluster, write_file(&cluster.kernel(1), "file", 0, filled(9000, 'b')));
  cluster.simulation().run_for(5s);

  EXPECT_EQ(cluster.run(1, read_file(&cluster.kernel(1), "file", 9000)), filled(9000, 'b'));
  // The writer gets the error until it closes the file.
  EXPECT_EQ(cluster.run(0, kernel.fsync(*file)).error().code, Errc::io);
  EXPECT_EQ(cluster.run(0, kernel.pread(*file, 0, 10)).error().code, Errc::io);
  EXPECT_EQ(cluster.run(0, kernel.fstat(*file)).error().code, Errc::io);
  EXPECT_EQ(cluster.run(0, kernel.close(*file)).error().code, Errc::io);
  EXPECT_EQ(cluster.run(0, read_file(&kernel, "file", 9000)), filled(9000, 'b'));
}

Task<Status> store_and_msync(Kernel* kernel, Descriptor file) {
  CO_TRY(const Bytes before, co_await kernel->load(file, 199'990, 10));
  CO_TRY_STATUS(co_await kernel->store(file, 199'990, filled(10, 'x')));
  co_return co_await kernel->msync(file);
}

// The page faults wait for the next lease, and keep each invalidation from ending before it.
TEST(LossTest, PagesReadUnderTheNextLeaseAreWrittenBeforeTheInvalidationHasEnded) {
  Cluster cluster(two_mounts());
  cluster.start();
  Kernel& kernel = cluster.kernel(0);
  std::array<Descriptor, 8> files;
  std::array<std::optional<Status>, files.size()> stored;
  for (std::size_t i = 0; i < files.size(); ++i) {
    const std::string name = absl::StrCat(i);
    ASSERT_TRUE(cluster.run(1, write_file(&cluster.kernel(1), name, 0, filled(200'000, 'a'))));
    files[i] = cluster.run(0, kernel.open(name, to_write(), 0)).value();
  }
  cluster.network().cut_both("mount0", "server");
  want_root(cluster, 1);
  cluster.spawn(0, note_end(store_and_msync(&kernel, files[0]), &stored[0]));
  cluster.simulation().run_for(1ms);
  cluster.network().heal();
  const auto is_lost = [&] { return cluster.mount(0).status().rejoining; };
  ASSERT_TRUE(cluster.simulation().run_until(is_lost, limit));
  for (std::size_t i = 1; i < files.size(); ++i) {
    cluster.simulation().run_for(500ms);
    cluster.spawn(0, note_end(store_and_msync(&kernel, files[i]), &stored[i]));
  }
  ASSERT_EQ(cluster.mount(0).status().rejoins, 0u);
  cluster.simulation().run_for(10s);

  for (std::size_t i = 0; i < files.size(); ++i) {
    EXPECT_TRUE(stored[i].value()) << i;
    const auto content = cluster.run(1, read_file(&cluster.kernel(1), absl::StrCat(i), 200'000));
    EXPECT_EQ(content.value().back(), std::byte{'x'}) << i;
  }
}

// Mount 0 has "new" open with a write that only it has, and "clean" without one.
struct LostWriteTest : testing::Test {
  LostWriteTest() {
    cluster.start();
    for (const char* name : {"new", "clean", "config"}) {
      CHECK(cluster.run(0, write_file(&kernel(), name, 0, filled(100, 'a'))));
    }
    clean = cluster.run(0, kernel().open("clean", to_write(), 0)).value();
    reader = cluster.run(0, kernel().open("new", OpenFlags{}, 0)).value();
    writer = cluster.run(0, kernel().open("new", to_write(), 0)).value();
    CHECK(cluster.run(0, kernel().pwrite(writer, 100, filled(100, 'b'))));
  }
  Kernel& kernel() { return cluster.kernel(0); }
  void expect_only_the_writers_close_to_fail() {
    EXPECT_TRUE(cluster.run(0, kernel().close(clean)));
    EXPECT_TRUE(cluster.run(0, kernel().close(reader)));
    EXPECT_FALSE(cluster.run(0, kernel().close(writer)));
  }

  Cluster cluster{two_mounts()};
  Descriptor clean{}, reader{}, writer{};
};

TEST_F(LostWriteTest, NeitherALookNorACloseUsesUpTheReportForARename) {
  lose_lease_of_mount_0(cluster, cluster.kernel(1).chmod("new", 0600));
  EXPECT_FALSE(cluster.run(0, kernel().fstat(reader)));
  expect_only_the_writers_close_to_fail();
  EXPECT_FALSE(cluster.run(0, kernel().rename("new", "config", 0)));
  EXPECT_TRUE(cluster.run(0, kernel().rename("new", "config", 0)));
}

TEST_F(LostWriteTest, TheCloseFailsAlsoBeforeTheMountHasJoinedAgain) {
  cluster.network().cut_both("mount0", "server");
  ASSERT_TRUE(cluster.run(1, cluster.kernel(1).chmod("new", 0600)));
  cluster.network().heal();
  ASSERT_TRUE(
      cluster.simulation().run_until([&] { return cluster.mount(0).status().rejoining; }, limit));
  cluster.network().cut_both("mount0", "server");
  expect_only_the_writers_close_to_fail();
  EXPECT_EQ(cluster.mount(0).status().rejoins, 0u);
}

Task<Status> read_to_wait(mount::Mount* mount, InodeNumber inode) {
  CO_TRY(const Bytes bytes,
         co_await mount->operations().read(inode, 100'000, 10, fs::Access::normal));
  co_return Status();
}

// Mount 0 has stored into a page, and is cut off while a read of the same file waits for the disk.
Descriptor store_and_wait_for_the_disk(Cluster& cluster, std::optional<Status>* read) {
  Kernel& kernel = cluster.kernel(0);
  CHECK(cluster.run(1, write_file(&cluster.kernel(1), "file", 0, filled(200'000, 'a'))));
  const Descriptor file = cluster.run(0, kernel.open("file", to_write(), 0)).value();
  CHECK(cluster.run(0, kernel.store(file, 100, filled(10, 'x'))));
  cluster.network().cut_both("mount0", "server");
  cluster.spawn(0, note_end(read_to_wait(&cluster.mount(0), kernel.inode_of(file)), read));
  return file;
}

TEST(LossTest, AMappedPageGoesBeforeTheLeaseAlsoWhileItsFileWaitsForTheDisk) {
  Cluster cluster(two_mounts());
  cluster.start();
  std::optional<Status> read;
  const Descriptor file = store_and_wait_for_the_disk(cluster, &read);
  Kernel& kernel = cluster.kernel(0);
  ASSERT_TRUE(cluster.run(1, write_file(&cluster.kernel(1), "file", 0, filled(9000, 'b'))));
  ASSERT_FALSE(read);
  EXPECT_EQ(kernel.what_is_cached(kernel.inode_of(file)), "");

  cluster.network().heal();
  ASSERT_TRUE(cluster.simulation().run_until([&] { return has_joined_again(cluster, 0); }, limit));
  EXPECT_EQ(cluster.run(0, kernel.fsync(file)).error().code, Errc::io);
  EXPECT_EQ(cluster.run(1, read_file(&cluster.kernel(1), "file", 9000)), filled(9000, 'b'));
}

TEST(LossTest, AMappedPageThatWentEarlyIsWrittenIfTheLeaseGoesOn) {
  Cluster cluster(two_mounts());
  cluster.start();
  std::optional<Status> read;
  const Descriptor file = store_and_wait_for_the_disk(cluster, &read);
  Kernel& kernel = cluster.kernel(0);
  const auto has_forgotten = [&] { return kernel.what_is_cached(kernel.inode_of(file)).empty(); };
  ASSERT_TRUE(cluster.simulation().run_until(has_forgotten, limit));
  ASSERT_FALSE(read);

  cluster.network().heal();
  EXPECT_EQ(cluster.run(0, kernel.load(file, 100, 10)), filled(10, 'x'));
  EXPECT_TRUE(cluster.run(0, kernel.fsync(file)));
  EXPECT_EQ(cluster.mount(0).status().rejoins, 0u);
  cluster.crash_mount(0);
  const Bytes content = cluster.run(1, read_file(&cluster.kernel(1), "file", 110)).value();
  EXPECT_EQ(Bytes(content.begin() + 100, content.end()), filled(10, 'x'));
}

// The kernel sends no dirty page while a truncation waits, here for a read that waits for the disk.
struct TruncationTest : testing::Test {
  static constexpr std::uint32_t new_size = 100'000;

  TruncationTest() {
    cluster.start();
    CHECK(cluster.run(1, write_file(&cluster.kernel(1), "file", 0, filled(200'000, 'a'))));
    file = cluster.run(0, kernel().open("file", to_write(), 0)).value();
    CHECK(cluster.run(0, kernel().pwrite(file, 0, filled(1, 'a'))));  // takes the lock
    CHECK(cluster.run(0, kernel().fsync(file)));
  }
  Kernel& kernel() { return cluster.kernel(0); }
  void cut_off_and_truncate() {
    cluster.network().cut_both("mount0", "server");
    cluster.spawn(0, note_end(read_to_wait(&cluster.mount(0), kernel().inode_of(file)), &read));
    cluster.simulation().run_for(1ms);
    cluster.spawn(0, note_end(kernel().ftruncate(file, new_size), &truncated));
  }
  void truncate_late() {
    CHECK(cluster.run(0, kernel().store(file, 100, filled(10, 'x'))));
    cut_off_and_truncate();
    const auto is_over = [&] { return truncated && cached().empty(); };
    EXPECT_TRUE(cluster.simulation().run_until(is_over, limit));
  }
  std::string cached() { return kernel().what_is_cached(kernel().inode_of(file)); }
  Bytes content_for_mount_1() {
    return cluster.run(1, read_file(&cluster.kernel(1), "file", 300'000)).value();
  }

  Cluster cluster{two_mounts()};
  Descriptor file{};
  std::optional<Status> read, truncated;
};

TEST_F(TruncationTest, ItKeepsNoMappedPageBeyondTheLease) {
  ASSERT_TRUE(cluster.run(0, kernel().store(file, 100, filled(10, 'x'))));
  cut_off_and_truncate();
  ASSERT_TRUE(cluster.run(1, write_file(&cluster.kernel(1), "file", 0, filled(200'000, 'b'))));
  EXPECT_EQ(cached(), "");

  cluster.network().heal();
  ASSERT_TRUE(cluster.simulation().run_until([&] { return has_joined_again(cluster, 0); }, limit));
  EXPECT_EQ(cluster.run(0, kernel().fsync(file)).error().code, Errc::io);
  EXPECT_EQ(content_for_mount_1(), filled(200'000, 'b'));
}

TEST_F(TruncationTest, ALateOneIsSeenAtOnceAndDoneIfTheLeaseGoesOn) {
  truncate_late();
  ASSERT_TRUE(truncated && *truncated);
  fs::Operations& operations = cluster.mount(0).operations();
  EXPECT_EQ(cluster.run(0, operations.getattr_under_revoke(kernel().inode_of(file)))->value.size,
            new_size);

  cluster.network().heal();
  Bytes expected = filled(new_size, 'a');
  std::fill_n(expected.begin() + 100, 10, std::byte{'x'});
  EXPECT_EQ(content_for_mount_1(), expected);
  EXPECT_EQ(cluster.mount(0).status().rejoins, 0u);
  ASSERT_TRUE(cluster.run(0, kernel().pwrite(file, new_size, filled(1, 'y'))));
  EXPECT_EQ(cluster.run(0, kernel().fstat(file))->size, new_size + 1);
}

TEST_F(TruncationTest, TheLockDoesNotGoBeforeALateOneIsDone) {
  truncate_late();
  std::optional<Status> written;
  cluster.spawn(
      1, note_end(write_file(&cluster.kernel(1), "file", 150'000, filled(1, 'b')), &written));
  cluster.simulation().run_for(10ms);
  cluster.network().heal();
  ASSERT_TRUE(cluster.simulation().run_until([&] { return written.has_value(); }, limit));
  EXPECT_EQ(cluster.mount(0).status().rejoins, 0u);
  const Bytes content = content_for_mount_1();
  ASSERT_EQ(content.size(), 150'001u);
  EXPECT_EQ(content[100], std::byte{'x'});
  EXPECT_EQ(content[new_size], std::byte{0});
}

TEST_F(TruncationTest, WithoutDirtyPagesItWaits) {
  cut_off_and_truncate();
  ASSERT_TRUE(cluster.run(1, write_file(&cluster.kernel(1), "file", 0, filled(200'000, 'b'))));
  EXPECT_FALSE(truncated);
}

TEST(LossTest, CleanFilesGoOnAfterALostLease) {
  Cluster cluster(two_mounts());
  cluster.start();
  ASSERT_TRUE(cluster.run(0, write_file(&cluster.kernel(0), "file", 0, filled(9000, 'a'))));
  Kernel& kernel = cluster.kernel(0);
  const auto file = cluster.run(0, kernel.open("file", to_write(), 0));
  ASSERT_TRUE(file);
  ASSERT_TRUE(cluster.run(0, kernel.pread(*file, 0, 9000)));
  lose_lease_of_mount_0(cluster, write_file(&cluster.kernel(1), "file", 0, filled(9000, 'b')));

  EXPECT_EQ(cluster.run(0, kernel.pread(*file, 0, 9000)), filled(9000, 'b'));
  EXPECT_TRUE(cluster.run(0, kernel.store(*file, 8000, filled(10, 'c'))));
  EXPECT_TRUE(cluster.run(0, kernel.fsync(*file)));
  EXPECT_TRUE(cluster.run(0, kernel.close(*file)));
}

TEST(LossTest, AFileThatHasLostNothingGoesOnWithItsLock) {
  Cluster cluster(two_mounts());
  cluster.start();
  Kernel &kernel = cluster.kernel(0), &other = cluster.kernel(1);
  ASSERT_TRUE(cluster.run(0, write_file(&kernel, "locked", 0, filled(9000, 'a'))));
  const Descriptor locked = cluster.run(0, kernel.open("locked", to_write(), 0)).value();
  ASSERT_TRUE(cluster.run(0, kernel.flock(locked, lock::Mode::exclusive, false)));
  lose_lease_of_mount_0(cluster, write_file(&other, "locked", 0, filled(9000, 'b')));

  EXPECT_EQ(cluster.run(0, kernel.pread(locked, 0, 10)), filled(10, 'b'));
  const Descriptor rival = cluster.run(1, other.open("locked", to_write(), 0)).value();
  EXPECT_EQ(cluster.run(1, other.flock(rival, lock::Mode::shared, false)).error().code,
            Errc::again);
}

// The kernel tells of a signal once. Unheard, its process could not be killed.
TEST(LossTest, AWaitForAFileLockIsInterruptedWhileTheMountJoinsAgain) {
  constexpr std::uint64_t request = 4711;
  Cluster cluster(two_mounts());
  cluster.start();
  Kernel& holder = cluster.kernel(1);
  const Descriptor file = cluster.run(1, holder.open("file", to_write(true), 0644)).value();
  ASSERT_TRUE(cluster.run(1, holder.flock(file, lock::Mode::exclusive, false)));
  clerk::FileLock wanted;
  wanted.inode = raw(holder.inode_of(file));
  wanted.is_flock = true;
  wanted.mode = lock::Mode::exclusive;
  fs::Operations& operations = cluster.mount(0).operations();
  std::optional<Status> ended;
  ASSERT_TRUE(cluster.run(0, cluster.kernel(0).stat("file")));
  cluster.spawn(0, note_end(operations.set_file_lock(wanted, true, request), &ended));
  cluster.network().cut_both("mount0", "server");
  want_root(cluster, 1);
  cluster.network().heal();
  ASSERT_TRUE(
      cluster.simulation().run_until([&] { return cluster.mount(0).status().rejoining; }, limit));
  const auto interrupt = [](fs::Operations* of) -> Task<void> {
    co_return of->cancel_file_lock(request);
  };
  cluster.run(0, interrupt(&operations));
  cluster.simulation().run_for(10s);
  ASSERT_TRUE(has_joined_again(cluster, 0) && ended);
  EXPECT_EQ(ended->error().code, Errc::interrupted);
}

TEST(LossTest, FsyncOfADirectoryTellsOnceThatACreationWasLost) {
  Cluster cluster(two_mounts());
  cluster.start();
  Kernel& kernel = cluster.kernel(0);
  ASSERT_TRUE(cluster.run(0, kernel.mkdir("directory", 0755)));
  ASSERT_TRUE(cluster.run(0, kernel.sync()));
  const auto file = cluster.run(0, kernel.open("directory/file", to_write(true), 0644));
  ASSERT_TRUE(file);
  ASSERT_TRUE(cluster.run(0, kernel.close(*file)));
  lose_lease_of_mount_0(cluster, cluster.kernel(1).mkdir("directory/other", 0755));

  EXPECT_EQ(cluster.run(0, kernel.stat("directory/file")).error().code, Errc::no_entry);
  EXPECT_EQ(cluster.run(0, kernel.fsync_directory("directory")).error().code, Errc::io);
  EXPECT_TRUE(cluster.run(0, kernel.fsync_directory("directory")));
}

TEST(LossTest, ADirectoryWhoseCreationWasLostIsNotTakenForTheNextOfItsNumber) {
  Cluster cluster(two_mounts());
  cluster.start();
  Kernel& kernel = cluster.kernel(0);
  ASSERT_TRUE(cluster.run(0, kernel.mkdir("lost", 0755)));
  const Attributes lost = cluster.run(0, kernel.stat("lost")).value();
  cluster.network().cut_both("mount0", "server");
  want_root(cluster, 1);
  cluster.simulation().run_for(61min);  // Until then its allocation group is kept for a redo.
  lose_lease_of_mount_0(cluster, cluster.kernel(1).mkdir("next", 0755));

  const Attributes next = cluster.run(0, kernel.stat("next")).value();
  ASSERT_EQ(next.inode, lost.inode);
  EXPECT_NE(next.generation, lost.generation);
}

void outlive_the_number(bool is_creation_lost) {
  Cluster cluster(two_mounts());
  cluster.start();
  Kernel &kernel = cluster.kernel(0), &other = cluster.kernel(1);
  const Descriptor old = cluster.run(0, kernel.open("old", to_write(true), 0644)).value();
  const InodeNumber inode = kernel.inode_of(old);
  if (!is_creation_lost) {
    ASSERT_TRUE(cluster.run(0, kernel.unlink("old")));
    ASSERT_TRUE(cluster.run(0, kernel.sync()));
  }
  cluster.network().cut_both("mount0", "server");
  want_root(cluster, 1);
  cluster.simulation().run_for(61min);  // Until then its allocation group is kept for a redo.
  lose_lease_of_mount_0(cluster, write_file(&other, "new", 0, filled(100, 'b')));
  ASSERT_EQ(cluster.run(1, other.stat("new")).value().inode, inode);

  fs::Operations& operations = cluster.mount(0).operations();
  EXPECT_FALSE(cluster.run(0, kernel.fstat(old)));
  EXPECT_TRUE(cluster.run(0, kernel.stat("new")));
  EXPECT_TRUE(cluster.run(0, kernel.chmod("new", 0600)));
  ASSERT_TRUE(cluster.run(0, kernel.rename("new", "moved", 0)));
  EXPECT_FALSE(cluster.run(0, kernel.open("moved", {}, 0)));
  const SharedBytes page(filled(100, 'a'));
  EXPECT_FALSE(cluster.run(0, operations.write_mapped(inode, 0, page, fs::Access::normal)));
  EXPECT_FALSE(cluster.run(0, kernel.pread(old, 0, 100)));
  EXPECT_FALSE(cluster.run(0, kernel.ftruncate(old, 0)));
  ASSERT_TRUE(cluster.run(0, kernel.link("moved", "linked")));
  EXPECT_TRUE(cluster.run(0, kernel.unlink("moved")));
  (void)cluster.run(0, kernel.close(old));
  EXPECT_EQ(cluster.run(0, read_file(&kernel, "linked", 200)), filled(100, 'b'));
}

TEST(LossTest, AnOpenFileThatWasReclaimedDoesNotHideTheNextOfItsNumber) {
  outlive_the_number(/*is_creation_lost=*/false);
}
TEST(LossTest, AnOpenFileWhoseCreationWasLostDoesNotHideTheNextOfItsNumber) {
  outlive_the_number(/*is_creation_lost=*/true);
}

// An editor that does not sync: its new file lost what it wrote, and must not replace the old one
// unnoticed.
TEST(LossTest, AFileThatLostItsContentIsNotPutInPlaceOfAnother) {
  Cluster cluster(two_mounts());
  cluster.start();
  Kernel& kernel = cluster.kernel(0);
  ASSERT_TRUE(cluster.run(0, write_file(&kernel, "file", 0, filled(100, 'a'))));
  const auto file = cluster.run(0, kernel.open("new", to_write(true), 0644));
  ASSERT_TRUE(file);
  ASSERT_TRUE(cluster.run(0, kernel.sync()));
  ASSERT_TRUE(cluster.run(0, kernel.pwrite(*file, 0, filled(100, 'b'))));
  ASSERT_TRUE(cluster.run(0, kernel.close(*file)));
  lose_lease_of_mount_0(cluster, cluster.kernel(1).mkdir("other", 0755));

  EXPECT_EQ(cluster.run(0, kernel.rename("new", "file", 0)).error().code, Errc::io);
  EXPECT_EQ(cluster.run(0, read_file(&kernel, "file", 200)), filled(100, 'a'));
  EXPECT_TRUE(cluster.run(0, kernel.rename("new", "file", 0)));  // The loss was reported.
  EXPECT_EQ(cluster.run(0, read_file(&kernel, "file", 200)), Bytes());
}

TEST(LossTest, AFileThatLostItsContentIsNotExchangedForAnother) {
  Cluster cluster(two_mounts());
  cluster.start();
  Kernel& kernel = cluster.kernel(0);
  for (const char* name : {"file", "new"}) {
    ASSERT_TRUE(cluster.run(0, write_file(&kernel, name, 0, filled(100, 'a'))));
  }
  const Descriptor file = cluster.run(0, kernel.open("new", to_write(true), 0644)).value();
  ASSERT_TRUE(cluster.run(0, kernel.pwrite(file, 0, filled(100, 'b'))));
  ASSERT_TRUE(cluster.run(0, kernel.close(file)));
  lose_lease_of_mount_0(cluster, cluster.kernel(1).mkdir("other", 0755));
  EXPECT_FALSE(cluster.run(0, kernel.rename("file", "new", RENAME_EXCHANGE)));
  EXPECT_TRUE(cluster.run(0, kernel.rename("file", "new", RENAME_EXCHANGE)));
}

// On a local disk it does not matter which process syncs what another one has changed.
TEST(LossTest, FsyncCoversWhatAnotherMountHasChanged) {
  Cluster cluster(two_mounts());
  cluster.start();
  Kernel &writer = cluster.kernel(0), &other = cluster.kernel(1);
  ASSERT_TRUE(cluster.run(0, writer.mkdir("directory", 0755)));
  ASSERT_TRUE(cluster.run(0, write_file(&writer, "file", 0, filled(9000, 'a'))));
  const auto file = cluster.run(0, writer.open("file", to_write(), 0));
  const auto same = cluster.run(1, other.open("file", to_write(), 0));
  const auto directory = cluster.run(1, other.stat("directory"));
  ASSERT_TRUE(file && same && directory);
  ASSERT_TRUE(cluster.run(0, writer.pwrite(*file, 0, filled(9000, 'b'))));
  EXPECT_TRUE(cluster.run(1, other.fsync(*same)));
  ASSERT_TRUE(cluster.run(0, writer.mkdir("directory/new", 0755)));
  EXPECT_TRUE(cluster.run(1, cluster.mount(1).operations().fsync(directory->inode, false)));
  cluster.crash_mount(0);

  EXPECT_EQ(cluster.run(1, read_file(&other, "file", 9000)), filled(9000, 'b'));
  EXPECT_TRUE(cluster.run(1, other.stat("directory/new")));
}

TEST(LossTest, ADurableWriteNeedsNoFsync) {
  Cluster cluster(two_mounts());
  cluster.start();
  ASSERT_TRUE(cluster.run(0, write_file(&cluster.kernel(0), "file", 0, filled(10, 'a'))));
  const auto file = cluster.run(0, cluster.kernel(0).stat("file"));
  ASSERT_TRUE(file);
  const SharedBytes data(filled(9000, 'b'));
  ASSERT_TRUE(cluster.run(
      0, cluster.mount(0).operations().write(file->inode, 0, data, /*append=*/true, /*by=*/nullptr,
                                             /*durable=*/true, fs::Access::normal)));
  cluster.crash_mount(0);
  const auto content = cluster.run(1, read_file(&cluster.kernel(1), "file", 10'000));
  ASSERT_TRUE(content);
  EXPECT_EQ(content->size(), 9010u);
}

TEST(LossTest, ADurableWriteThatCannotBeMadeDurableFails) {
  Cluster cluster(two_mounts());
  cluster.start();
  ASSERT_TRUE(cluster.run(0, write_file(&cluster.kernel(0), "file", 0, filled(10, 'a'))));
  const auto file = cluster.run(0, cluster.kernel(0).stat("file"));
  ASSERT_TRUE(file);
  const SharedBytes data(filled(9000, 'b'));
  cluster.disk().fail_next(DiskOperation::write, Errc::io, 2);
  const auto written = cluster.run(
      0, cluster.mount(0).operations().write(file->inode, 0, data, /*append=*/true,
                                             /*by=*/nullptr, /*durable=*/true, fs::Access::normal));
  EXPECT_EQ(written.error().code, Errc::io);
  const auto content = cluster.run(1, read_file(&cluster.kernel(1), "file", 10'000));
  ASSERT_TRUE(content);
  // As after an fsync that failed: it may be there, but not in part.
  EXPECT_THAT(content->size(), testing::AnyOf(10u, 9010u));
}

// Data of a larger size are on the disk before the record of that size. If the writer dies between
// the two, they must not show when somebody else makes the file larger.
class LostExtensionTest : public testing::TestWithParam<std::uint64_t> {};

TEST_P(LostExtensionTest, DoesNotShowWhenTheFileGrowsAgain) {
  const std::uint64_t old_size = GetParam(), lost_size = old_size + 20'000;
  const auto grown = static_cast<std::uint32_t>(lost_size + 10'000);
  bool crashed = true;
  for (std::uint64_t changes = 1; crashed && changes < 1000; ++changes) {
    ClusterOptions options = two_mounts();
    options.seed = changes;
    Cluster cluster(options);
    cluster.start();
    ASSERT_TRUE(cluster.run(0, write_file(&cluster.kernel(0), "file", 0, filled(old_size, 'a'))));
    std::optional<Status> result;
    const std::uint64_t crash_at = cluster.disk().changes() + changes;
    Bytes more = filled(lost_size - old_size, 'b');
    cluster.spawn(
        0, note_end(write_file(&cluster.kernel(0), "file", old_size, std::move(more)), &result));
    cluster.simulation().run_until(
        [&] { return result.has_value() || cluster.disk().changes() >= crash_at; }, limit);
    crashed = !result.has_value();
    cluster.crash_mount(0);
    cluster.crash_server();  // It would complete an ordered batch after its sender has died.
    cluster.start();

    Kernel& kernel = cluster.kernel(1);
    const auto seen = cluster.run(1, kernel.stat("file"));
    ASSERT_TRUE(seen);
    EXPECT_THAT(seen->size, testing::AnyOf(old_size, lost_size));
    ASSERT_TRUE(cluster.run(1, kernel.truncate("file", grown)));
    const auto content = cluster.run(1, read_file(&kernel, "file", grown));
    ASSERT_TRUE(content);
    const auto first = content->begin() + static_cast<std::ptrdiff_t>(seen->size);
    EXPECT_TRUE(std::all_of(first, content->end(), [](std::byte b) { return b == std::byte{0}; }))
        << "after " << changes << " changes";
  }
  EXPECT_FALSE(crashed);
}

INSTANTIATE_TEST_SUITE_P(Sizes, LostExtensionTest,
                         testing::Values(1000,       // in the inode
                                         30'000,     // in small blocks, the last one in part
                                         100'000));  // in a segment

}  // namespace
}  // namespace plumeria::sim::loss_test
