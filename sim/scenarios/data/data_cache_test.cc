// The mount's cache of clean file data: what it spares the disk, and that it is never out of date.
// The tests call fs::Operations themselves, so that no page cache hides a read.
#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <gtest/gtest.h>
#include <linux/falloc.h>

#include <algorithm>
#include <random>

#include "sim/cluster/backends/pool_backend.h"
#include "sim/cluster/cluster.h"
#include "sim/scenarios/crashes/test_losses.h"

namespace plumeria::sim::data_cache_test {
namespace {

using losing::filled;

constexpr std::uint32_t page = 4096, step = 128u << 10, mebibyte = 1u << 20;
constexpr fs::Access normal = fs::Access::normal;

// A handle of one mount. Each call runs the simulation until it returns.
class File {
 public:
  File(Cluster& cluster, std::size_t mount, std::uint32_t flags, std::string name = "file")
      : cluster_(cluster),
        mount_(mount),
        operations_(cluster.mount(mount).operations()),
        opened_(run(open(&operations_, std::move(name), flags)).value()) {}

  fs::InodeNumber inode() const { return opened_.inode; }
  Result<Bytes> read_direct(std::uint64_t offset, std::uint32_t size) {
    return run(operations_.read_direct(inode(), offset, size));
  }
  Result<Bytes> read_pages(std::uint64_t offset, std::uint32_t size) {
    for (;; cluster_.simulation().run_for(1ms)) {
      Result<Bytes> bytes = run(operations_.read(inode(), offset, size, normal));
      if (bytes || bytes.error().code != Errc::again) return bytes;
    }
  }
  void write(std::uint64_t offset, Bytes bytes) {
    const SharedBytes data(std::move(bytes));
    repeat([&] { return operations_.write(inode(), offset, data, false, nullptr, false, normal); });
  }
  void fill(std::uint64_t size, char value) {
    for (std::uint64_t at = 0; at < size; at += step) {
      write(at, filled(std::min<std::uint64_t>(step, size - at), value));
    }
    ASSERT_TRUE(sync());
  }
  void truncate(std::uint64_t size) {
    repeat([&] { return set_size(&operations_, inode(), size); });
  }
  Task<Status> punching(std::uint64_t offset, std::uint64_t length) {
    const std::uint32_t mode = FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE;
    return operations_.fallocate(inode(), offset, length, mode, nullptr, normal);
  }
  void punch(std::uint64_t offset, std::uint64_t length) {
    repeat([&] { return punching(offset, length); });
  }
  Status sync(bool data_only = false) { return run(operations_.fsync(inode(), data_only)); }
  void close() { ASSERT_TRUE(run(operations_.release(opened_.handle))); }

 private:
  template <class T>
  T run(Task<T> task) {
    return cluster_.run(mount_, std::move(task));
  }
  // A call fails with Errc::again while the mount upgrades its lock.
  void repeat(const auto& call) {
    for (;; cluster_.simulation().run_for(1ms)) {
      const auto result = run(call());
      if (result) return;
      ASSERT_EQ(result.error().code, Errc::again) << result.error().message();
    }
  }
  static Task<Result<fs::Opened>> open(fs::Operations* operations, std::string name,
                                       std::uint32_t flags) {
    CO_TRY(auto found, co_await operations->lookup(fs::root_inode, name));
    found.pins.clear();
    if (found.attributes) {
      CO_TRY(const fs::HandleId handle, co_await operations->open(found.attributes->inode, flags));
      const fs::Opened existing{handle, found.attributes->inode};
      co_return existing;
    }
    const fs::Caller root;
    CO_TRY(const auto made, co_await operations->create(fs::root_inode, name, 0644, flags, root));
    const fs::Opened opened{made.handle, made.entry.value.inode};
    co_return opened;
  }
  static Task<Status> set_size(fs::Operations* operations, fs::InodeNumber inode,
                               std::uint64_t size) {
    const fs::Caller root;
    fs::Changes changes;
    changes.size = size;
    CO_TRY_STATUS(co_await operations->setattr(inode, changes, root, normal));
    co_return Status();
  }

  Cluster& cluster_;
  const std::size_t mount_;
  fs::Operations& operations_;
  const fs::Opened opened_;
};

class DataCacheTest : public testing::Test {
 protected:
  explicit DataCacheTest(ClusterOptions options = {.cache_size = 32 * mebibyte})
      : cluster_(options) {
    cluster_.start();
  }

  // Makes a file of which mount 0 has no data cached.
  File cold_file(std::uint64_t size, std::uint32_t flags = O_RDWR) {
    File writer(cluster_, 0, O_WRONLY);
    writer.fill(size, 'a');
    writer.close();
    return File(cluster_, 0, flags);
  }
  std::uint64_t reads() { return cluster_.disk().reads(); }
  std::uint64_t cached(std::size_t mount = 0) { return cluster_.mount(mount).status().clean_data; }
  Duration now() { return cluster_.simulation().now(); }
  void wait(Duration time) { cluster_.simulation().run_for(time); }

  Cluster cluster_;
};

TEST_F(DataCacheTest, APageThatWasReadDirectlyIsNotReadFromTheDiskAgain) {
  File file = cold_file(mebibyte);
  const std::uint64_t before = reads();
  EXPECT_EQ(file.read_direct(20 * page + 10, 100), filled(100, 'a'));
  EXPECT_EQ(file.read_direct(20 * page, page), filled(page, 'a'));
  EXPECT_EQ(reads(), before + 1);
}

TEST_F(DataCacheTest, WhatIsWrittenThroughAHandleThatCanReadStaysCached) {
  for (const std::uint32_t size : {5 * page + 1, 3 * mebibyte}) {
    File file(cluster_, 0, O_RDWR, absl::StrCat(size));
    file.fill(size, 'a');
    file.write(page + 1, filled(10, 'b'));
    ASSERT_TRUE(file.sync(/*data_only=*/true));
    ASSERT_EQ(cluster_.mount(0).status().dirty_data, 0u);
    const std::uint64_t before = reads();
    EXPECT_EQ(file.read_direct(page + 1, 10), filled(10, 'b'));
    EXPECT_EQ(file.read_direct(size - page, mebibyte), filled(page, 'a'));
    EXPECT_EQ(reads(), before);
  }
}

TEST_F(DataCacheTest, WhatNoHandleCanReadIsNotKeptAndReplacesWhatWas) {
  File reader = cold_file(mebibyte, O_RDONLY);
  EXPECT_EQ(cached(), 0u);
  ASSERT_TRUE(reader.read_direct(0, page));
  File(cluster_, 0, O_WRONLY).fill(page, 'b');
  EXPECT_EQ(cached(), 0u);
  EXPECT_EQ(reader.read_direct(0, page), filled(page, 'b'));
}

TEST_F(DataCacheTest, DataStayWhenAnotherMountReadsAndGoWhenItWrites) {
  File file(cluster_, 0, O_RDWR);
  file.fill(step, 'a');
  EXPECT_EQ(File(cluster_, 1, O_RDONLY).read_direct(0, step), filled(step, 'a'));
  const std::uint64_t before = reads();
  EXPECT_EQ(file.read_direct(0, step), filled(step, 'a'));
  EXPECT_EQ(reads(), before);
  File(cluster_, 1, O_WRONLY).write(0, filled(step, 'b'));
  File(cluster_, 0, O_RDONLY).close();  // The grant tells of the change.
  EXPECT_EQ(cached(), 0u);
  EXPECT_EQ(file.read_direct(0, step), filled(step, 'b'));
}

TEST_F(DataCacheTest, WhatWasCutOffOrPunchedReadsAsZeros) {
  File file(cluster_, 0, O_RDWR);
  file.fill(step, 'a');
  file.truncate(20 * page);
  file.truncate(step);
  file.punch(page, page);
  EXPECT_EQ(file.read_direct(20 * page, page), Bytes(page));
  EXPECT_EQ(file.read_direct(page, page), Bytes(page));
}

TEST_F(DataCacheTest, AHoleThatFailedHalfWayReadsAsOnTheOtherMount) {
  File file(cluster_, 0, O_RDWR);
  file.fill(2 * page, 'a');  // These stay in small blocks, which are freed first.
  file.fill(step, 'a');
  cluster_.disk().fail_next(DiskOperation::discard, Errc::io);
  ASSERT_FALSE(cluster_.run(0, file.punching(0, step)));
  const Bytes here = file.read_direct(0, step).value();
  EXPECT_NE(here, filled(step, 'a'));
  EXPECT_EQ(File(cluster_, 1, O_RDONLY).read_direct(0, step), here);
}

TEST_F(DataCacheTest, TheDataOfAFreedFileAreDropped) {
  File file(cluster_, 0, O_RDWR);
  file.fill(step, 'a');
  file.close();
  ASSERT_GT(cached(), 0u);
  ASSERT_TRUE(cluster_.run(0, cluster_.kernel(0).unlink("file")));
  wait(1s);
  EXPECT_EQ(cached(), 0u);
}

// The first mebibyte reaches the disk ahead of its record, in a segment that the file never gets.
TEST_F(DataCacheTest, DataThatWereLostAreNotReadFromTheCache) {
  File file(cluster_, 0, O_RDWR);
  file.truncate(2 * mebibyte);
  ASSERT_TRUE(file.sync());
  file.write(0, filled(mebibyte + page, 'a'));
  wait(100ms);
  ASSERT_GE(cached(), mebibyte);
  file.write(mebibyte + page, filled(page, 'a'));
  ASSERT_TRUE(cluster_.run(0, cluster_.kernel(0).fsync_directory("")));  // The log is not to fail.
  wait(100ms);
  cluster_.disk().refuse_file_data(Errc::io);
  wait(40s);
  ASSERT_EQ(cluster_.mount(0).status().losses_of_changes, 1u);
  ASSERT_EQ(cluster_.mount(0).status().rejoins, 0u);
  file.close();
  EXPECT_EQ(File(cluster_, 0, O_RDWR).read_direct(0, page), Bytes(page));
}

TEST_F(DataCacheTest, NothingThatWasCachedOutlivesTheLease) {
  File file(cluster_, 0, O_RDWR);
  file.fill(step, 'a');
  cluster_.pause_mount(0);
  File(cluster_, 1, O_WRONLY).fill(step, 'b');
  cluster_.resume_mount(0);
  EXPECT_EQ(file.read_direct(0, step), filled(step, 'b'));
}

TEST_F(DataCacheTest, ASequentialReadOfPagesReadsEachByteOnceInLargeRequestsAndKeepsNone) {
  constexpr std::uint64_t size = 16 * mebibyte;
  File file = cold_file(size, O_RDONLY);
  const std::uint64_t reads_before = reads(), bytes_before = cluster_.disk().bytes_read();
  for (std::uint64_t at = 0; at < size; at += step) {
    ASSERT_EQ(file.read_pages(at, step), filled(step, 'a'));
    if (at == size / 2) {
      EXPECT_GE(cached(), 3 * mebibyte);
    }
  }
  EXPECT_EQ(cluster_.disk().bytes_read() - bytes_before, size);
  EXPECT_LE(reads() - reads_before, size / mebibyte + 5);
  EXPECT_EQ(cached(), 0u);
}

// So asks a kernel whose own read-ahead has been enlarged.
TEST_F(DataCacheTest, PageReadsThatGrowLargeTakeWhatWasReadAheadAndThenNeedNoMore) {
  File file = cold_file(16 * mebibyte, O_RDONLY);
  const std::uint64_t before = cluster_.disk().bytes_read();
  std::uint32_t at = 0;
  for (; at < 4 * mebibyte; at += std::clamp(at, step, mebibyte)) {
    const std::uint32_t size = std::clamp(at, step, mebibyte);
    ASSERT_EQ(file.read_pages(at, size), filled(size, 'a'));
    if (at >= mebibyte) {
      EXPECT_EQ(cached(), 0u);
    }
  }
  EXPECT_EQ(cluster_.disk().bytes_read() - before, at);
}

TEST_F(DataCacheTest, ARangeThatIsCachedInPartCostsOnlyTheRest) {
  File file = cold_file(mebibyte);
  ASSERT_TRUE(file.read_direct(0, 100 * page));
  const std::uint64_t before = cluster_.disk().bytes_read();
  EXPECT_EQ(file.read_direct(0, mebibyte), filled(mebibyte, 'a'));
  EXPECT_EQ(cluster_.disk().bytes_read() - before, mebibyte - 100 * page);
}

TEST_F(DataCacheTest, ASequentialDirectReaderOfSmallBlocksMakesFewRequests) {
  constexpr std::uint64_t size = 2 * mebibyte;
  File file = cold_file(size);
  const std::uint64_t before = reads();
  for (std::uint64_t at = 0; at < size; at += 2 * page) ASSERT_TRUE(file.read_direct(at, 2 * page));
  EXPECT_LE(reads() - before, 20u);
}

TEST_F(DataCacheTest, ReadAheadRevokesNobodyAndBacksOffUntilTheSharingHasEnded) {
  File writer = cold_file(16 * mebibyte, O_WRONLY);
  File reader(cluster_, 1, O_RDONLY);
  std::uint64_t at = 0;
  // Returns the bytes that the disk has read for four steps.
  const auto read_on = [&] {
    const std::uint64_t before = cluster_.disk().bytes_read();
    for (int i = 0; i < 4; ++i, at += step) EXPECT_TRUE(reader.read_direct(at, step));
    wait(100ms);
    return cluster_.disk().bytes_read() - before;
  };
  EXPECT_GT(read_on(), 8 * step);

  writer.write(at, filled(step, 'b'));
  const std::uint64_t requests = cluster_.mount(1).status().clerk.requests;
  wait(100ms);
  EXPECT_EQ(cluster_.mount(1).status().clerk.requests, requests);
  EXPECT_LT(read_on(), 5 * step);

  wait(1s);
  EXPECT_GT(read_on(), 8 * step);
}

TEST_F(DataCacheTest, AReadAheadThatFailsIsNoErrorOfAnyRead) {
  File file = cold_file(4 * mebibyte);
  ASSERT_TRUE(file.read_direct(0, step));
  ASSERT_TRUE(file.read_direct(step, step));
  wait(100ms);
  cluster_.disk().fail_next(DiskOperation::read, Errc::io);
  for (std::uint64_t at = 2 * step; at < 4 * mebibyte; at += step) {
    ASSERT_EQ(file.read_direct(at, step), filled(step, 'a'));
  }
}

class SmallDataCacheTest : public DataCacheTest {
 protected:
  static constexpr std::uint64_t cache_size = 8 * mebibyte;
  SmallDataCacheTest() : DataCacheTest({.log_size = 16 * mebibyte, .cache_size = cache_size}) {}
  std::uint64_t used() { return cluster_.mount(0).status().cache_used; }
};

TEST_F(SmallDataCacheTest, DataStayWithinTheCacheSizeAndGiveWayToMetadata) {
  File file(cluster_, 0, O_RDWR);
  for (std::uint64_t at = 0; at < 2 * cache_size; at += step / 2) {
    file.write(at, filled(step / 2, 'a'));
    ASSERT_LE(used(), cache_size);
  }
  for (std::uint64_t at = 2 * cache_size; at > 0; at -= step / 2) {
    ASSERT_EQ(file.read_direct(at - step / 2, step / 2), filled(step / 2, 'a'));
    ASSERT_LE(used(), cache_size);
  }
  EXPECT_GT(cached(), cache_size * 3 / 4);
  for (int i = 0; i < 1000; ++i) {
    File(cluster_, 0, O_WRONLY, absl::StrCat(i)).close();
    ASSERT_LE(used(), cache_size);
  }
}

TEST_F(SmallDataCacheTest, StreamsThroughALargerFileLeaveAHotFileCached) {
  File hot(cluster_, 0, O_RDWR, "hot"), large(cluster_, 0, O_RDWR);
  const auto is_hot_cached = [&] {
    const std::uint64_t before = reads();
    return hot.read_direct(0, mebibyte) == filled(mebibyte, 'h') && reads() == before;
  };
  hot.fill(mebibyte, 'h');
  large.fill(3 * cache_size, 'a');
  EXPECT_TRUE(is_hot_cached());
  for (const std::uint32_t length : {4 * page, step, mebibyte}) {
    for (std::uint64_t at = 0; at < 3 * cache_size; at += length) {
      ASSERT_EQ(large.read_direct(at, length), filled(length, 'a'));
    }
    EXPECT_TRUE(is_hot_cached()) << length;
  }
}

class PoolDataCacheTest : public DataCacheTest {
 protected:
  PoolDataCacheTest()
      : DataCacheTest({.store = StoreKind::pool, .lease = 100s, .cache_size = 128 * mebibyte}) {}
};

TEST_F(PoolDataCacheTest, ManyRequestsAreInFlightAndNoWriterWaitsForThem) {
  File file = cold_file(24 * mebibyte);
  for (std::uint64_t at = 0; at < 2 * mebibyte; at += step) ASSERT_TRUE(file.read_direct(at, step));
  wait(100ms);
  SimPool& pool = cluster_.pool_backend().pool();
  pool.set_cut_off(cluster_.node(0), true);
  const std::uint64_t before = pool.counts().reads;
  for (std::uint64_t at = 2 * mebibyte; at < 8 * mebibyte; at += step) {
    ASSERT_TRUE(file.read_direct(at, step));
  }
  EXPECT_GE(pool.counts().reads - before, 12u);
  const Duration begun = now();
  file.truncate(24 * mebibyte);
  EXPECT_LT(now() - begun, Duration(1ms));
}

TEST_F(PoolDataCacheTest, AReadOfCachedDataDoesNotWaitForTheFilesWriteBack) {
  File file(cluster_, 0, O_RDWR);
  file.fill(step, 'a');
  cluster_.pool_backend().pool().set_cut_off(cluster_.node(0), true);
  file.write(step, filled(page, 'b'));
  wait(3s);
  const Duration begun = now();
  EXPECT_EQ(file.read_direct(0, page), filled(page, 'a'));
  EXPECT_EQ(file.read_direct(step, step), filled(page, 'b'));
  EXPECT_LT(now() - begun, Duration(1ms));
}

// The other mount has its lock, and has written, while the reads are still held back.
TEST_F(PoolDataCacheTest, ReadAheadHoldsUpNoRevokeAndIsDiscardedAfterIt) {
  File file = cold_file(4 * mebibyte);
  ASSERT_TRUE(File(cluster_, 1, O_RDONLY).read_direct(0, page));  // Mount 0 writes its inode back.
  for (std::uint64_t at = 0; at < 2 * step; at += step) ASSERT_TRUE(file.read_direct(at, step));
  wait(100ms);
  SimPool& pool = cluster_.pool_backend().pool();
  pool.set_cut_off(cluster_.node(0), true);
  ASSERT_TRUE(file.read_direct(2 * step, step));
  const Duration begun = now();
  File(cluster_, 1, O_WRONLY).fill(step, 'b');
  EXPECT_LT(now() - begun, Duration(1s));
  EXPECT_GT(cached(), 0u);
  pool.heal();
  File(cluster_, 0, O_RDONLY).close();  // The grant tells of the change.
  wait(1s);
  EXPECT_EQ(cached(), 0u);
}

// Reads are slow here, so read-ahead is still in flight when the next change comes.
void compare_with_a_model(std::uint64_t seed) {
  const std::uint64_t size_max = seed % 2 == 0 ? 100'000 : 1'500'000;
  Cluster cluster({.seed = seed, .cache_size = 2 * mebibyte, .disk = {.read_time_max = 5ms}});
  cluster.start();
  File files[] = {File(cluster, 0, O_RDWR), File(cluster, 1, seed % 4 < 2 ? O_RDWR : O_WRONLY)};
  std::mt19937_64 random(seed);
  Bytes model;
  std::size_t mount = 0;
  std::uint64_t position = 0;
  for (int call = 0; call < 300; ++call) {
    if (random() % 16 == 0) mount = 1 - mount;
    File& file = files[mount];
    const std::uint64_t offset = (position + random() % (size_max / 4)) % size_max;
    const auto length = static_cast<std::uint32_t>(1 + random() % (size_max / 16));
    const std::uint64_t kind = random() % 16;
    if (kind < 4) {
      const Bytes data = filled(length, static_cast<char>(1 + call % 100));
      model.resize(std::max(model.size(), offset + length));
      std::ranges::copy(data, model.begin() + offset);
      file.write(offset, data);
    } else if (kind == 4) {
      model.resize(random() % 4 == 0 ? offset : size_max);
      file.truncate(model.size());
    } else if (kind == 5) {
      std::fill(model.begin() + std::min(offset, model.size()),
                model.begin() + std::min(offset + length, model.size()), std::byte{0});
      file.punch(offset, length);
    } else if (kind < 8) {
      ASSERT_TRUE(file.sync(/*data_only=*/kind == 7));
    } else {
      if (position >= model.size()) position = 0;
      const std::uint64_t end = std::min(position + length, model.size());
      const auto bytes =
          kind < 14 ? file.read_direct(position, length) : file.read_pages(position, length);
      ASSERT_TRUE(bytes == Bytes(model.begin() + position, model.begin() + end)) << "call " << call;
      position = end;
    }
  }
}

TEST(DataCacheModelTest, SequentialReadsSeeEveryChangeOfEitherMount) {
  for (std::uint64_t seed = 1; seed <= 12; ++seed) {
    SCOPED_TRACE(seed);
    compare_with_a_model(seed);
  }
}

}  // namespace
}  // namespace plumeria::sim::data_cache_test
