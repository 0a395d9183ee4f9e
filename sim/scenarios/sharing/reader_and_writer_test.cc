// One mount reads a file while another keeps rewriting it (Frangipani, figure 8).
#include <gtest/gtest.h>

#include "sim/cluster/cluster.h"
#include "sim/scenarios/test_write_file.h"

namespace plumeria::sim::reader_and_writer_test {
namespace {

constexpr std::uint32_t file_size = 128u << 10;

struct Rounds {
  std::uint64_t reads = 0, writes = 0;
};

Task<void> keep_writing(World world, Kernel* kernel, Descriptor file, Rounds* rounds) {
  for (;; ++rounds->writes) {
    Bytes data(file_size);
    const Result<std::uint64_t> written = co_await kernel->pwrite(file, 0, std::move(data));
    if (!written) co_return;
    co_await sleep_for(world, 200us);
  }
}

Task<void> keep_reading(World world, Kernel* kernel, Descriptor file, Rounds* rounds) {
  for (;; ++rounds->reads) {
    const Result<Bytes> bytes = co_await kernel->pread(file, 0, file_size);
    if (!bytes) co_return;
    co_await sleep_for(world, 100us);
  }
}

class ReaderAndWriterTest : public testing::Test {
 protected:
  ReaderAndWriterTest() { cluster_.start(); }

  void rewrite(std::uint32_t size) {
    ASSERT_TRUE(cluster_.run(0, write_file(&cluster_.kernel(0), "file", Bytes(size))));
  }
  Descriptor open_file(std::size_t on, OpenFlags flags = OpenFlags()) {
    return cluster_.run(on, cluster_.kernel(on).open("file", flags, 0)).value();
  }
  // Reads the file through a new handle of mount 1, and returns whether that was direct.
  bool reads_directly() {
    Kernel& kernel = cluster_.kernel(1);
    const std::uint64_t before = kernel.count().direct_reads;
    const Descriptor file = open_file(1);
    EXPECT_EQ(cluster_.run(1, kernel.pread(file, 0, file_size)).value().size(), file_size);
    EXPECT_TRUE(cluster_.run(1, kernel.close(file)));
    return kernel.count().direct_reads > before;
  }

  Rounds rounds_;
  Cluster cluster_{{.lease = 100s,
                    .simulation = {.wall_offset_max = 100ms},
                    .kernel = {.read_ahead_pages = 256, .reads_changing_directly = true}}};
};

// The clerk sees none of the reads from the page cache. If it took the lock for idle, the reader
// would get through the file about three times for each turn of the writer.
TEST_F(ReaderAndWriterTest, TheReaderKeepsItsPagesForATurn) {
  rewrite(file_size);
  cluster_.simulation().run_for(fuse::old_file_age + 2s);
  const Descriptor written = open_file(0, {.writable = true}), read_only = open_file(1);
  cluster_.spawn(0, keep_writing(cluster_.node(0).world(), &cluster_.kernel(0), written, &rounds_));
  cluster_.spawn(1,
                 keep_reading(cluster_.node(1).world(), &cluster_.kernel(1), read_only, &rounds_));
  cluster_.simulation().run_for(300ms);
  // The writer tries byte ranges for a few short turns, and finds that they do not help.
  const std::uint64_t tries = cluster_.mount(0).status().clerk.range_grants;
  EXPECT_LT(tries, 30u);
  const std::uint64_t turns = cluster_.mount(1).status().clerk.revokes - tries;
  EXPECT_GT(turns, 3u);
  EXPECT_GT(rounds_.reads, 6 * turns);
  EXPECT_GT(rounds_.writes, 6 * turns);
}

TEST_F(ReaderAndWriterTest, NewHandlesAreDirectWhileTheFileIsChanging) {
  rewrite(file_size);
  EXPECT_FALSE(reads_directly());  // It was written in one go.
  cluster_.simulation().run_for(fuse::old_file_age + 2s);
  rewrite(file_size);
  EXPECT_TRUE(reads_directly());
  cluster_.simulation().run_for(fuse::old_file_age + 2s);  // The clocks differ.
  EXPECT_FALSE(reads_directly());
}

}  // namespace
}  // namespace plumeria::sim::reader_and_writer_test
