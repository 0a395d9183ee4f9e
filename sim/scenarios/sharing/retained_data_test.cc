// Cached file data outlast a revoke if, and only if, nobody has changed them.
#include <gtest/gtest.h>
#include <linux/falloc.h>

#include "sim/cluster/cluster.h"
#include "sim/scenarios/test_write_file.h"

namespace plumeria::sim::retained_data_test {
namespace {

constexpr std::uint32_t size = 256u << 10;

// The last has a file too large for the mount's own cache, so only the kernel can keep it.
enum class Reader { open_for_pages, open_directly, closed, closed_and_large };

// Mount 0 has read the start of a file, to which mount 1 then does something.
class RetainedDataTest : public testing::TestWithParam<Reader> {
 protected:
  RetainedDataTest() {
    cluster_.start();
    run(write_file(&other(), "f", content_));
    if (GetParam() == Reader::closed_and_large) run(other().truncate("f", 1u << 30));
    if (GetParam() < Reader::closed) held_ = open("f");
    EXPECT_TRUE(read() == content_);
    cluster_.simulation().run_for(100ms);
  }

  Kernel& other() { return cluster_.kernel(1); }
  template <class T>
  void run(Task<T> call) {
    EXPECT_TRUE(cluster_.run(1, std::move(call)));
  }
  Descriptor open_for_writing() {
    return cluster_.run(1, other().open("f", {.writable = true}, 0)).value();
  }
  Descriptor open(const std::string& path) {
    const OpenFlags flags{.writable = GetParam() == Reader::open_directly};
    return cluster_.run(0, cluster_.kernel(0).open(path, flags, 0)).value();
  }
  Bytes read(const std::string& path = "f") {
    const Descriptor file = held_ ? *held_ : open(path);
    Bytes bytes = cluster_.run(0, cluster_.kernel(0).pread(file, 0, size)).value();
    if (!held_) CHECK(cluster_.run(0, cluster_.kernel(0).close(file)).has_value());
    return bytes;
  }
  bool is_cached_after(Task<Status> call, const std::string& path = "f") {
    run(std::move(call));
    const std::uint64_t before = cluster_.disk().bytes_read();
    return read(path) == content_ && cluster_.disk().bytes_read() - before < size / 4;
  }

  Cluster cluster_{{.mounts = 2}};
  const Bytes content_ = Bytes(size, std::byte{1});
  std::optional<Descriptor> held_;
};

TEST_P(RetainedDataTest, ChangesOfNamesAndAttributesCostNoReadOfData) {
  EXPECT_TRUE(is_cached_after(other().link("f", "g")));
  EXPECT_TRUE(is_cached_after(other().unlink("g")));
  EXPECT_TRUE(is_cached_after(other().chmod("f", 0600)));
  EXPECT_TRUE(is_cached_after(other().chown("f", 5, 5)));
  EXPECT_TRUE(is_cached_after(other().utimens("f", WallTime{1}, WallTime{1})));
  EXPECT_TRUE(is_cached_after(other().setxattr("f", "user.a", Bytes(1), 0)));
  if (GetParam() == Reader::closed_and_large) return;  // The kernel forgets it with its name.
  EXPECT_TRUE(is_cached_after(other().rename("f", "h", 0), "h"));
}

TEST_P(RetainedDataTest, AnOverwriteIsSeenThoughTheTimeIsSetBackAndHarmlessRevokesFollow) {
  const WallTime mtime = cluster_.run(1, other().stat("f")).value().mtime;
  run(other().pwrite(open_for_writing(), 0, Bytes(size)));
  run(other().utimens("f", {}, mtime));
  ASSERT_TRUE(cluster_.run(0, cluster_.kernel(0).stat("f")));
  run(other().chmod("f", 0600));
  EXPECT_TRUE(read() == Bytes(size));
}

TEST_P(RetainedDataTest, AnOverwriteIsSeenWhoseWriterHasDiedWithoutARecord) {
  const Descriptor file = open_for_writing();
  run(other().pwrite(file, 0, Bytes(size)));
  run(other().fsync(file, /*data_only=*/true));
  cluster_.pause_mount(1);
  EXPECT_TRUE(read() == Bytes(size));
}

TEST_P(RetainedDataTest, AStoreIntoAMappingIsSeen) {
  run(other().store(open_for_writing(), 0, Bytes(1)));
  EXPECT_EQ(read().front(), std::byte{0});
}

TEST_P(RetainedDataTest, AHoleIsSeen) {
  run(other().fallocate(open_for_writing(), 0, size, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE));
  EXPECT_TRUE(read() == Bytes(size));
}

TEST_P(RetainedDataTest, ATruncationIsSeenThoughTheSizeIsSetBack) {
  run(other().truncate("f", 0));
  run(other().truncate("f", size));
  EXPECT_TRUE(read() == Bytes(size));
}

INSTANTIATE_TEST_SUITE_P(Readers, RetainedDataTest,
                         testing::Values(Reader::open_for_pages, Reader::open_directly,
                                         Reader::closed, Reader::closed_and_large));

}  // namespace
}  // namespace plumeria::sim::retained_data_test
