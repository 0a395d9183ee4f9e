// The greatest size of a file and number of links (docs/reference/format.md, "Limits"), which no
// test with a real disk can reach.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <functional>

#include "runtime/base/number.h"
#include "schema/format/inode.h"
#include "schema/format/layout.h"
#include "sim/cluster/cluster.h"

namespace plumeria::sim::limits_test {
namespace {

class LimitsTest : public testing::Test {
 protected:
  LimitsTest() { cluster_.start(); }

  Kernel& kernel() { return cluster_.kernel(0); }
  template <class T>
  T run(Task<T> task) {
    return cluster_.run(0, std::move(task));
  }
  Descriptor open() {
    OpenFlags flags;
    flags.writable = flags.create = true;
    return run(kernel().open("file", flags, 0644)).value();
  }
  void close_and_stop(Descriptor file) {
    ASSERT_TRUE(run(kernel().close(file)));
    for (std::size_t i = 0; i < cluster_.mounts(); ++i) ASSERT_TRUE(cluster_.stop_mount(i));
    EXPECT_THAT(cluster_.check(), testing::IsEmpty());
  }

  // While nothing runs.
  void edit(fs::InodeNumber inode, const std::function<void(format::InodeEditor)>& change) {
    const format::BlockId id = format::inode_block(raw(inode));
    const disk::Address place{disk::Segment{id.segment}, id.offset()};
    Bytes block = cluster_.disk().peek(place, format::block_size);
    change(format::InodeEditor(block));
    format::seal(block, id);
    cluster_.disk().poke(place, block);
  }

  Cluster cluster_{ClusterOptions{}};
};

TEST_F(LimitsTest, TheLastByteOfTheLongestFileIsKept) {
  constexpr std::uint64_t size = (std::uint64_t{1} << 63) - 1;
  const Bytes last(1, std::byte{7});
  Descriptor file = open();
  ASSERT_TRUE(run(kernel().pwrite(file, size - 1, last)));
  close_and_stop(file);
  cluster_.start();
  file = open();
  EXPECT_EQ(run(kernel().stat("file")).value().size, size);
  EXPECT_EQ(run(kernel().pread(file, size - 1, 1)).value(), last);
  const auto beyond = run(kernel().pwrite(file, size, last));
  ASSERT_FALSE(beyond);
  EXPECT_EQ(beyond.error().code, Errc::file_too_big);
  ASSERT_TRUE(run(kernel().truncate("file", 0)));
  close_and_stop(file);
}

TEST_F(LimitsTest, TheLastLinkIsMadeAndOneMoreRefused) {
  constexpr std::uint32_t links = 65'000;
  const Descriptor file = open();
  const fs::InodeNumber inode = run(kernel().stat("file")).value().inode;
  close_and_stop(file);
  edit(inode, [](format::InodeEditor editor) { editor.links(links - 1); });
  cluster_.start();
  ASSERT_TRUE(run(kernel().link("file", "last")));
  const Status refused = run(kernel().link("file", "more"));
  ASSERT_FALSE(refused);
  EXPECT_EQ(refused.error().code, Errc::too_many_links);
  EXPECT_EQ(cluster_.run(1, cluster_.kernel(1).stat("last")).value().links, links);
}

}  // namespace
}  // namespace plumeria::sim::limits_test
