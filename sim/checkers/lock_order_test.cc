#include "sim/checkers/lock_order.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "schema/lock/name.h"
#include "sim/cluster/cluster.h"
#include "sim/scenarios/test_write_file.h"
#include "sim/workloads/posix.h"

namespace plumeria::sim::lock_order_test {
namespace {

using lock::LockClass;
using lock::LockName;
using lock::Mode;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;

constexpr LockName first{LockClass::inode, 1}, second{LockClass::inode, 2},
    third{LockClass::inode, 3};

struct LockOrderTest : testing::Test, clerk::PinOwner {
  void unpin(LockName, Mode) override {}
  bool holds() const override { return true; }

  clerk::Pin take(LockName name, Mode mode = Mode::exclusive) {
    const auto here = std::source_location::current();
    order.asked(name, here);
    return {&order.pinned(*this, name, mode, here), name, mode};
  }

  std::vector<std::string> complaints;
  LockOrder order{[this](const std::string& what) { complaints.push_back(what); }};
};

TEST_F(LockOrderTest, WhoTakesAllInOrderAndThenDropsThemIsRight) {
  clerk::Pin a = take(first), b = take(second), c = take(third, Mode::shared);
  order.changed(first);
  order.changed(second);
  b.drop();
  a.drop();
  c.drop();
  clerk::Pin again = take(first);  // another operation
  EXPECT_THAT(complaints, IsEmpty());
}

TEST_F(LockOrderTest, WhoHasALaterOneMayNotWaitForAnEarlierOne) {
  const clerk::Pin later = take(second);
  const clerk::Pin earlier = take(first);
  EXPECT_THAT(complaints, ElementsAre(HasSubstr("does not order before it")));
}

TEST_F(LockOrderTest, WhoHasDroppedWhatItChangedMayTakeNoMore) {
  clerk::Pin a = take(first), b = take(second);
  order.changed(first);
  a.drop();
  const clerk::Pin c = take(third);
  EXPECT_THAT(complaints, ElementsAre(HasSubstr("has changed something under inode:1")));
}

TEST_F(LockOrderTest, WhoHasOnlyLookedMayGoOn) {
  clerk::Pin a = take(first), b = take(second);
  a.drop();
  const clerk::Pin c = take(third);
  EXPECT_THAT(complaints, IsEmpty());
}

TEST_F(LockOrderTest, ASharedLockAllowsNoChange) {
  const clerk::Pin a = take(first, Mode::shared);
  order.changed(first);
  order.changed(second);
  EXPECT_THAT(complaints, ElementsAre(HasSubstr("inode:1"), HasSubstr("inode:2")));
}

// The rename commits the file, and only then finds that its mount has no lock of a free inode.
TEST(LockOrderOfMounts, ARenameDropsAllPinsBeforeItFetchesAnInodeForItsWhiteout) {
  Cluster cluster({.mounts = 2});
  cluster.start();
  for (const char* path : {"new", "old"}) {
    ASSERT_TRUE(cluster.run(0, write_file(&cluster.kernel(0), path, Bytes(10))));
  }
  ASSERT_TRUE(cluster.run(1, write_file(&cluster.kernel(1), "new", Bytes(20))));
  EXPECT_TRUE(cluster.run(1, cluster.kernel(1).rename("new", "old", rename_whiteout)));
  EXPECT_EQ(cluster.simulation().violation(), "");
}

}  // namespace
}  // namespace plumeria::sim::lock_order_test
