#include "node/snapdir/snapshot_tree.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <set>

namespace plumeria::snapdir {
namespace {

constexpr fs::InodeNumber last_inode{(1ull << inode_number_bits) - 1};
constexpr disk::SnapshotId seventh{7};

TEST(SnapshotTree, NumbersDifferFromAllOthersAndLeadBack) {
  std::set<fs::InodeNumber> seen{fs::root_inode, last_inode, fs::InodeNumber{1ull << 63}};
  for (const fs::InodeNumber other : seen) EXPECT_FALSE(is_in_snapshots(other));
  EXPECT_TRUE(seen.insert(snapshot_directory).second);
  EXPECT_TRUE(is_in_snapshots(snapshot_directory));
  for (const disk::SnapshotId id : {disk::SnapshotId{1}, disk::SnapshotId{2}, snapshot_id_max}) {
    for (const fs::InodeNumber inode : {fs::root_inode, last_inode}) {
      const fs::InodeNumber number = SnapshotInode{id, inode}.number();
      EXPECT_TRUE(seen.insert(number).second);
      EXPECT_TRUE(is_in_snapshots(number));
      EXPECT_EQ(SnapshotInode::of(number).snapshot, id);
      EXPECT_EQ(SnapshotInode::of(number).inode, inode);
    }
  }
}

TEST(SnapshotTree, OnlyTheParentOfItsRootLiesOutsideASnapshot) {
  const SnapshotInode root{seventh, fs::root_inode}, below{seventh, fs::InodeNumber{5}};
  const fs::DirectoryEntry dot_dot{.name = "..", .inode = fs::root_inode};
  EXPECT_EQ(renumbered(root, dot_dot).inode, snapshot_directory);
  EXPECT_EQ(renumbered(below, dot_dot).inode, root.number());
  fs::DirectoryEntry child{.name = "d", .inode = below.inode};
  child.attributes = fs::Attributes{.inode = below.inode, .parent = root.inode};
  child = renumbered(root, child);
  EXPECT_EQ(child.inode, below.number());
  EXPECT_EQ(child.attributes->inode, below.number());
  EXPECT_EQ(child.attributes->parent, root.number());
}

TEST(SnapshotTree, AListingGoesOnWhereItWasWhenSnapshotsAreDeleted) {
  std::vector<disk::Snapshot> all{
      {disk::SnapshotId{1}, "a"}, {disk::SnapshotId{2}, "b"}, {seventh, "c"}};
  const auto named = [](const char* name) {
    return testing::Field(&fs::DirectoryEntry::name, name);
  };
  const std::vector<fs::DirectoryEntry> whole = list_snapshot_directory(all, 0);
  ASSERT_THAT(whole,
              testing::ElementsAre(named("."), named(".."), named("a"), named("b"), named("c")));
  all.erase(all.begin(), all.begin() + 2);
  EXPECT_THAT(list_snapshot_directory(all, whole[3].cookie), testing::ElementsAre(named("c")));
  EXPECT_THAT(list_snapshot_directory(all, whole[4].cookie), testing::IsEmpty());
}

TEST(SnapshotTree, SetGroupIdCountsOnlyIfTheGroupMayExecute) {
  EXPECT_TRUE(is_set_id_program(04701));
  EXPECT_TRUE(is_set_id_program(02711));
  EXPECT_FALSE(is_set_id_program(02745));
  EXPECT_FALSE(is_set_id_program(01755));
}

}  // namespace
}  // namespace plumeria::snapdir
