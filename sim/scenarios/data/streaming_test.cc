// How much of a large file moves in each round trip, and what that costs others on a slow link.
#include <fcntl.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstring>
#include <random>

#include "sim/cluster/backends/pool_backend.h"
#include "sim/cluster/cluster.h"
#include "sim/scenarios/test_write_file.h"

namespace plumeria::sim::streaming_test {
namespace {

constexpr std::uint32_t mebibyte = 1u << 20;
constexpr Duration round_trip = 20ms, slow_byte_time = 100ns;
constexpr fs::Access normal = fs::Access::normal;

ClusterOptions long_link() {
  return {.mounts = 2,
          .lease = 30s,
          .cache_size = mount::MountOptions{}.cache_size,
          .network = {.delay_min = round_trip / 2, .delay_max = round_trip / 2}};
}

ClusterOptions slow_link() {
  ClusterOptions options = long_link();
  options.network.byte_time = slow_byte_time;
  return options;
}

// A file that mount 0 writes and mount 1 reads.
class Stream {
 public:
  explicit Stream(ClusterOptions options) : cluster(options) {
    cluster.start();
    CHECK(cluster.run(0, write_file(&cluster.kernel(0), "file", expected_)));
    inode = cluster.run(0, cluster.kernel(0).stat("file")).value().inode;
    for (const std::size_t mount : {1, 0})
      CHECK(cluster.run(mount, at(mount).open(inode, O_WRONLY)));
    CHECK(sync());
  }

  fs::Operations& at(std::size_t mount) { return cluster.mount(mount).operations(); }
  Duration now() { return cluster.simulation().now(); }
  Status sync() { return cluster.run(0, at(0).fsync(inode, false)); }

  void write(std::uint64_t offset, std::size_t length, std::size_t mount = 0) {
    expected_.resize(std::max(expected_.size(), offset + length));
    std::memset(&expected_[offset], ++writes_, length);
    const auto data = SharedBytes::copy_of(ByteView(expected_).subspan(offset, length));
    for (;; cluster.simulation().run_for(1ms)) {
      const auto done =
          cluster.run(mount, at(mount).write(inode, offset, data, false, nullptr, false, normal));
      if (done) break;
      CHECK(done.error().code == Errc::again);
    }
    most_dirty = std::max(most_dirty, cluster.mount(0).status().dirty_data);
  }
  // These return the MiB that have moved in each round trip.
  double append(std::uint64_t mebibytes, std::size_t length) {
    const Duration began = now();
    for (std::uint64_t done = 0; done < mebibytes * mebibyte; done += length) {
      write(expected_.size(), length);
    }
    cluster.simulation().run_until([&] { return cluster.mount(0).status().dirty_data < mebibyte; },
                                   9s);
    return 1.0 * mebibytes * round_trip / (now() - began);
  }
  double read_all(std::uint32_t length, std::size_t reads_at_once = 1) {
    CHECK(cluster.run(1, cluster.kernel(1).stat("file")));
    const Duration began = now();
    requested_ = checked_ = 0;
    for (std::size_t i = 0; i < reads_at_once; ++i) cluster.spawn(1, read_on(length));
    CHECK(cluster.simulation().run_until([&] { return checked_ == expected_.size(); }, 100s));
    return 1.0 * checked_ / mebibyte * round_trip / (now() - began);
  }

  Cluster cluster;
  fs::InodeNumber inode{};
  std::uint64_t most_dirty = 0, most_ahead = 0;

 private:
  Task<void> read_on(std::uint32_t length) {
    const std::uint64_t read_before = cluster.disk().bytes_read();
    while (requested_ < expected_.size()) {
      const std::uint64_t offset = std::exchange(requested_, requested_ + length);
      const Result<Bytes> bytes = co_await at(1).read(inode, offset, length, normal);
      EXPECT_TRUE(as_text(bytes.value()) == as_text(expected_).substr(offset, length)) << offset;
      checked_ += bytes->size();
      const std::uint64_t fetched = cluster.disk().bytes_read() - read_before;
      most_ahead = std::max(most_ahead, fetched - std::min(fetched, requested_));
    }
  }

  Bytes expected_ = Bytes(mebibyte);
  int writes_ = 0;
  std::uint64_t requested_ = 0, checked_ = 0;
};

// The figures include the round trips in which the window opens.
TEST(Streaming, ALongLinkCarriesManyMebibytesInEachRoundTrip) {
  for (const std::uint32_t length : {mebibyte, 100'000u}) {
    Stream stream(long_link());
    EXPECT_GE(stream.append(96, length), 8) << length;
    EXPECT_LE(stream.most_dirty, 32 * mebibyte);
    // A kernel that reads so much at once has two reads in flight.
    EXPECT_GE(stream.read_all(length, length == mebibyte ? 2 : 1), 7) << length;
    EXPECT_LE(stream.most_ahead, 18 * mebibyte);
  }
}

TEST(Streaming, SoItDoesForAFileWithExtendedAttributes) {
  Stream stream(long_link());
  ASSERT_TRUE(stream.cluster.run(
      0, stream.at(0).setxattr(stream.inode, "user.a", Bytes(3000), 0, false, {})));
  EXPECT_GE(stream.append(40, mebibyte), 5);
}

TEST(Streaming, SoItDoesUnderAByteRange) {
  Stream stream(long_link());
  for (int i = 0; i < 8; ++i) stream.write(i % 2 * mebibyte, 128u << 10, 1 - i % 2);
  ASSERT_GT(stream.cluster.mount(0).status().clerk.range_grants, 0u);
  EXPECT_GE(stream.append(40, mebibyte), 5);
  stream.read_all(mebibyte);
}

TEST(Streaming, BytesLeaveWithoutWaitingForTheAnswerToEarlierOnes) {
  Stream stream(long_link());
  stream.append(1, mebibyte);
  const std::uint64_t before = stream.cluster.network().count().bytes;
  for (const std::uint32_t offset : {0u, mebibyte}) {
    stream.write(offset, mebibyte);
    stream.cluster.simulation().run_for(round_trip / 4);
  }
  EXPECT_GE(stream.cluster.network().count().bytes - before, 2 * mebibyte);
}

TEST(Streaming, OnASlowLinkTheWindowsStayNarrow) {
  Stream stream(slow_link());
  stream.append(24, mebibyte);
  EXPECT_LE(stream.most_dirty, 2 * mebibyte);
  stream.read_all(128u << 10);
  EXPECT_LE(stream.most_ahead, 6 * mebibyte);
}

Task<void> append_until_revoked(Stream* stream) {
  const SharedBytes data{Bytes(mebibyte)};
  for (int i = 0; i < 100; ++i) {
    const auto done =
        co_await stream->at(0).write(stream->inode, 0, data, true, nullptr, false, normal);
    if (!done) break;
  }
}

TEST(Streaming, OnASlowLinkASmallRequestAndARevokeWaitForTwoBatches) {
  Stream stream(slow_link());
  ASSERT_TRUE(stream.cluster.run(1, stream.cluster.kernel(1).stat("file")));  // for the directory
  stream.append(1, mebibyte);
  stream.cluster.spawn(0, append_until_revoked(&stream));
  stream.cluster.simulation().run_for(500ms);
  const Duration limit = 2 * mebibyte * slow_byte_time + 16 * round_trip;
  Duration began = stream.now();
  ASSERT_TRUE(stream.cluster.run(0, stream.at(0).statfs()));
  EXPECT_LT(stream.now() - began, limit);
  began = stream.now();
  ASSERT_TRUE(stream.cluster.run(1, stream.cluster.kernel(1).stat("file")));
  EXPECT_LT(stream.now() - began, limit);
}

TEST(Streaming, ASmallCacheBoundsTheWindows) {
  ClusterOptions options = long_link();
  options.cache_size = 8 * mebibyte;
  Stream stream(options);
  stream.append(16, mebibyte);
  stream.read_all(128u << 10);
  EXPECT_LE(stream.most_dirty, 2 * mebibyte);
  EXPECT_LE(stream.most_ahead, 3 * mebibyte);
}

TEST(Streaming, TheLastWriteOfAByteWinsWhenMessagesOvertakeEachOther) {
  ClusterOptions options = long_link();
  options.network.reordered = 300'000;
  Stream stream(options);
  std::mt19937 random(1);
  for (std::uint64_t base = 0; base < 24 * mebibyte; base += mebibyte / 4) {
    const std::uint64_t offset = base + random() % (2 * mebibyte);
    stream.write(offset, 1 + random() % mebibyte);
  }
  stream.read_all(mebibyte);
}

TEST(Streaming, ABatchThatFailsAmongOthersIsWrittenLater) {
  Stream stream(long_link());
  stream.append(8, mebibyte);
  ASSERT_TRUE(stream.sync());
  stream.cluster.disk().fail_next(DiskOperation::write, Errc::io);
  stream.append(8, mebibyte);
  ASSERT_TRUE(stream.sync());
  stream.read_all(mebibyte);
}

TEST(Streaming, APoolGetsEachObjectInOneRequestAndItsKeyInAnother) {
  constexpr std::uint64_t objects = 16, first_and_last = 6;
  Stream stream({.store = StoreKind::pool,
                 .lease = 100s,
                 .cache_size = long_link().cache_size,
                 .pool = {.trip_time_max = round_trip, .stragglers = 0}});
  stream.append(7, mebibyte);  // makes the index
  const SimPool& pool = stream.cluster.pool_backend().pool();
  const std::uint64_t before = pool.counts().changes;
  EXPECT_GE(stream.append(4 * objects, mebibyte), 6);
  EXPECT_LE(pool.counts().changes - before, 2 * objects + first_and_last);
}

}  // namespace
}  // namespace plumeria::sim::streaming_test
