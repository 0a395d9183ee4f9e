// Files without a name (O_TMPFILE): they go with their last handle, unless they get one.
#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "schema/format/alloc_group.h"
#include "sim/cluster/cluster.h"
#include "sim/scenarios/test_write_file.h"

namespace plumeria::sim::nameless_test {
namespace {

using testing::IsEmpty;

constexpr Duration retries = 12s;  // in which what nobody has open is reclaimed

class NamelessTest : public testing::Test {
 protected:
  NamelessTest() : cluster_({.mounts = 2}) { cluster_.start(); }

  fs::Operations& operations() { return cluster_.mount(0).operations(); }
  void make_file(std::uint32_t flags) {
    auto made = cluster_.run(0, operations().create(fs::root_inode, "", 0640, flags, {}));
    ASSERT_TRUE(made);
    EXPECT_EQ(made->entry.value.links, 0u);
    inode_ = made->entry.value.inode;
    handle_ = made->handle;
    made->entry.pins.clear();  // The reply is sent.
    SharedBytes data(Bytes(100'000, std::byte{7}));
    EXPECT_TRUE(cluster_.run(0, operations().write(inode_, 0, std::move(data), false, nullptr,
                                                   false, fs::Access::normal)));
  }
  Result<fs::Attributes> link(const char* name) {
    auto linked = cluster_.run(0, operations().link(inode_, fs::root_inode, name, fs::Caller()));
    if (!linked) return fail(std::move(linked).error());
    return linked->value;
  }
  void release_and_wait() {
    EXPECT_TRUE(cluster_.run(0, operations().release(handle_)));
    cluster_.simulation().run_for(retries);
  }
  void expect_clean() {
    for (std::size_t mount : {0, 1}) EXPECT_TRUE(cluster_.stop_mount(mount));
    EXPECT_THAT(cluster_.check(), IsEmpty());
  }

  Cluster cluster_;
  fs::InodeNumber inode_{};
  fs::HandleId handle_{};
};

TEST_F(NamelessTest, GoesWithItsHandle) {
  make_file(O_RDWR);
  cluster_.simulation().run_for(retries);
  EXPECT_TRUE(cluster_.run(0, operations().getattr(inode_)));
  release_and_wait();
  EXPECT_EQ(cluster_.run(0, operations().getattr(inode_)).error().code, Errc::stale);
  expect_clean();
}

TEST_F(NamelessTest, StaysWithTheNameThatItGot) {
  make_file(O_RDWR);
  const auto linked = link("named");
  ASSERT_TRUE(linked);
  EXPECT_EQ(linked->links, 1u);
  EXPECT_TRUE(cluster_.run(0, operations().unlink(fs::root_inode, "named", {})));
  EXPECT_EQ(link("again").error().code, Errc::no_entry) << "its last name is gone";
  release_and_wait();
  make_file(O_RDWR);
  EXPECT_TRUE(link("named"));
  release_and_wait();
  const auto found = cluster_.run(1, cluster_.kernel(1).stat("named"));
  ASSERT_TRUE(found);
  EXPECT_EQ(found->size, 100'000u);
  expect_clean();
}

TEST_F(NamelessTest, GetsItsNameUnderANewLease) {
  make_file(O_RDWR);
  ASSERT_TRUE(cluster_.run(0, operations().fsync(inode_, false)));
  cluster_.disk().fail_next(DiskOperation::flush, Errc::io);
  (void)cluster_.run(0, cluster_.kernel(0).mkdir("d", 0755));
  cluster_.simulation().run_for(retries);
  ASSERT_EQ(cluster_.mount(0).status().rejoins, 1u);
  EXPECT_TRUE(link("named"));
  release_and_wait();
  EXPECT_EQ(cluster_.run(1, cluster_.kernel(1).stat("named")).value().size, 100'000u);
  expect_clean();
}

TEST_F(NamelessTest, MadeWithExclGetsNoName) {
  make_file(O_RDWR | O_EXCL);
  EXPECT_EQ(link("named").error().code, Errc::no_entry);
  release_and_wait();
  expect_clean();
}

TEST_F(NamelessTest, GoesWhenItsMountDies) {
  make_file(O_RDWR);
  EXPECT_TRUE(cluster_.run(0, operations().fsync(inode_, false)));
  cluster_.crash_mount(0);
  cluster_.wait_until_all_up(100s);
  cluster_.simulation().run_for(retries);
  EXPECT_EQ(cluster_.run(1, cluster_.mount(1).operations().getattr(inode_)).error().code,
            Errc::stale);
  expect_clean();
}

// Reclaiming a file needs a place in the list for its segment, also after a wait.
TEST_F(NamelessTest, TheyMayFillTheListWhileAFileIsReclaimed) {
  Kernel& kernel = cluster_.kernel(0);
  ASSERT_TRUE(
      cluster_.run(0, write_file(&kernel, "own", Bytes(1))));  // It has an allocation group now.
  ASSERT_TRUE(cluster_.run(1, write_file(&cluster_.kernel(1), "large", Bytes(100'000))));
  const Descriptor large = cluster_.run(0, kernel.open("large", {}, 0)).value();
  ASSERT_TRUE(cluster_.run(0, kernel.unlink("large")));
  cluster_.pause_mount(1);  // with the allocation group of that file
  ASSERT_TRUE(cluster_.run(0, kernel.close(large)));
  cluster_.simulation().run_for(50ms);
  std::vector<fs::HandleId> handles;
  while (handles.size() < format::orphans_per_block - 1) {
    auto made = cluster_.run(0, operations().create(fs::root_inode, "", 0640, O_RDWR, {}));
    handles.push_back(made.value().handle);
  }
  cluster_.resume_mount(1);
  cluster_.simulation().run_for(1s);
  for (const fs::HandleId one : handles) EXPECT_TRUE(cluster_.run(0, operations().release(one)));
  cluster_.simulation().run_for(retries);
  expect_clean();
}

}  // namespace
}  // namespace plumeria::sim::nameless_test
