#include "node/snapdir/snapshot_names.h"

#include <gtest/gtest.h>

#include "node/snapdir/snapshot_tree.h"
#include "node/snapdir/test_snapshot_store.h"

namespace plumeria::snapdir {
namespace {

class SnapshotNamesTest : public testing::Test {
 protected:
  std::optional<disk::SnapshotId> find(std::string name) {
    return store_.finish(names_.find(std::move(name))).value();
  }
  bool has_directory() { return store_.finish(names_.has_directory()).value(); }

  FakeSnapshotStore store_;
  SnapshotNames names_{store_};
};

TEST_F(SnapshotNamesTest, TheDirectoryAppearsWithTheFirstSnapshotAndStays) {
  EXPECT_FALSE(has_directory());
  const disk::SnapshotId monday = store_.create("monday");
  EXPECT_TRUE(has_directory());
  store_.remove(monday);
  EXPECT_EQ(find("monday"), std::nullopt);
  EXPECT_TRUE(has_directory());
}

TEST_F(SnapshotNamesTest, ANameThatIsUsedAgainLeadsToTheNewSnapshot) {
  const disk::SnapshotId first = store_.create("monday");
  EXPECT_EQ(find("monday"), first);
  store_.remove(first);
  const disk::SnapshotId second = store_.create("monday");
  EXPECT_EQ(find("monday"), second);
}

TEST_F(SnapshotNamesTest, APathThroughAKnownSnapshotNeedsNoList) {
  const disk::SnapshotId monday = store_.create("monday");
  for (int i = 0; i < 3; ++i) {
    EXPECT_TRUE(has_directory());
    EXPECT_EQ(find("monday"), monday);
  }
  EXPECT_EQ(store_.lists, 1);
}

TEST_F(SnapshotNamesTest, AnIdThatFitsIntoNoInodeNumberIsNotShown) {
  store_.last_id = raw(snapshot_id_max) - 1;
  store_.create("last");
  store_.create("beyond");
  EXPECT_EQ(find("last"), snapshot_id_max);
  EXPECT_EQ(find("beyond"), std::nullopt);
}

}  // namespace
}  // namespace plumeria::snapdir
