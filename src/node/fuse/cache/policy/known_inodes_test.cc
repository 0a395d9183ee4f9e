#include "node/fuse/cache/policy/known_inodes.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/stat.h>

#include <memory>

namespace plumeria::fuse::known_inodes_test {
namespace {

constexpr fs::InodeNumber inode{5};

fs::Attributes attributes_of(std::uint32_t mode, std::uint64_t generation = 1) {
  fs::Attributes attributes;
  attributes.inode = inode;
  attributes.mode = mode;
  attributes.generation = generation;
  return attributes;
}

TEST(KnownInodesTest, AnInodeIsKnownUntilAllItsLookupsAreForgotten) {
  KnownInodes known;
  EXPECT_TRUE(known.add(attributes_of(S_IFREG)));
  EXPECT_FALSE(known.add(attributes_of(S_IFREG)));
  EXPECT_FALSE(known.remove(inode, 1));
  EXPECT_TRUE(known.contains(inode));
  EXPECT_TRUE(known.remove(inode, 1));
  EXPECT_FALSE(known.contains(inode));
  EXPECT_EQ(known.generation(inode), 0u);
  EXPECT_FALSE(known.remove(inode, 1));
}

std::unique_ptr<KnownInodes> after_take_over(const KnownInodes& known) {
  std::vector<SavedInode> inodes;
  std::vector<SavedPermissions> permissions;
  known.save(inodes, permissions);
  auto successor = std::make_unique<KnownInodes>();
  for (const SavedInode& saved : inodes) successor->restore(saved);
  for (const SavedPermissions& saved : permissions) successor->restore(saved);
  return successor;
}

TEST(KnownInodesTest, ATakeOverKeepsWhatIsInDoubt) {
  KnownInodes reused;
  reused.add(attributes_of(S_IFREG, 1));
  reused.add(attributes_of(S_IFREG, 2));
  EXPECT_TRUE(after_take_over(reused)->is_reused(inode));

  KnownInodes known;
  fs::Attributes file = attributes_of(S_IFREG);
  known.add(file);
  EXPECT_FALSE(after_take_over(known)->is_reused(inode));
  EXPECT_TRUE(after_take_over(known)->checked_owner(inode).has_value());
  file.uid = 7;
  known.replied(file);
  EXPECT_EQ(after_take_over(known)->checked_owner(inode), std::nullopt);
}

// FORGET names no generation, so the lookups of both files are counted together.
TEST(KnownInodesTest, ANumberIsReusedUntilBothFilesAreForgotten) {
  KnownInodes known;
  known.add(attributes_of(S_IFREG, 1));
  EXPECT_FALSE(known.is_reused(inode));
  EXPECT_TRUE(known.add(attributes_of(S_IFDIR, 2)));
  EXPECT_EQ(known.generation(inode), 2u);
  EXPECT_TRUE(known.is_directory(inode));
  EXPECT_FALSE(known.remove(inode, 1));
  EXPECT_TRUE(known.is_reused(inode));
  EXPECT_TRUE(known.remove(inode, 1));
  known.add(attributes_of(S_IFDIR, 2));
  EXPECT_FALSE(known.is_reused(inode));
}

TEST(KnownInodesTest, TheRootIsADirectoryWithoutAnyLookup) {
  EXPECT_TRUE(KnownInodes().is_directory(fs::root_inode));
  EXPECT_FALSE(KnownInodes().is_directory(inode));
}

// The kernel may ignore the attributes of any LOOKUP but the first.
TEST(KnownInodesTest, ALaterLookupDoesNotSettleThePermissions) {
  KnownInodes known;
  known.add(attributes_of(S_IFREG | 0644));
  EXPECT_FALSE(known.may_have_other_permissions(attributes_of(S_IFREG | 0644)));
  known.add(attributes_of(S_IFREG | 0600));
  EXPECT_TRUE(known.may_have_other_permissions(attributes_of(S_IFREG | 0600)));
  known.confirm(attributes_of(S_IFREG | 0600));
  EXPECT_FALSE(known.may_have_other_permissions(attributes_of(S_IFREG | 0600)));
}

TEST(KnownInodesTest, AChangeBackIsAChange) {
  for (const fs::InodeNumber which : {inode, fs::root_inode}) {
    const fs::Attributes closed{.inode = which, .mode = S_IFDIR | 0700};
    const fs::Attributes open{.inode = which, .mode = S_IFDIR | 0755};
    KnownInodes known;
    known.add(closed);
    known.replied(open);
    EXPECT_TRUE(known.may_have_other_permissions(closed));
    known.confirm(closed);  // It was seen before the last reply was taken.
    EXPECT_TRUE(known.may_have_other_permissions(closed));
  }
}

TEST(KnownInodesTest, ANewOwnerCountsForChecksOnlyAfterABarrier) {
  KnownInodes known;
  fs::Attributes file = attributes_of(S_IFREG);
  known.add(file);
  file.uid = 7;
  known.replied(file);
  known.passed_barrier(inode);
  known.confirm(file);
  EXPECT_FALSE(known.checked_against(inode));
  known.passed_barrier(inode);
  EXPECT_EQ(known.checked_against(inode), file.permissions());
}

TEST(KnownInodesTest, AReplyThatMayBeIgnoredAddsNoLink) {
  KnownInodes known;
  fs::Attributes file = attributes_of(S_IFREG);
  file.links = 1;
  known.add(file);
  file.links = 2;
  known.replied(file);
  EXPECT_TRUE(known.may_have_fewer_links(file));
  known.will_take(file);
  EXPECT_FALSE(known.may_have_fewer_links(file));
  known.will_drop_link(inode);
  EXPECT_TRUE(known.may_have_fewer_links(file));
}

TEST(KnownInodesTest, PackingLosesNothing) {
  for (const std::uint64_t generation : {3ull, 1ull << 40}) {
    KnownInodes known;
    known.add(attributes_of(S_IFDIR, generation));
    known.add(attributes_of(S_IFDIR, generation));
    for (std::uint64_t other = 100; other < 5100; ++other) {
      known.add({.inode = fs::InodeNumber{other}});
      known.pack();
    }
    EXPECT_THAT(known.all(), testing::AllOf(testing::SizeIs(5001), testing::Contains(inode)));
    EXPECT_EQ(known.generation(inode), generation);
    EXPECT_TRUE(known.is_directory(inode));
    EXPECT_FALSE(known.remove(inode, 1));
    EXPECT_TRUE(known.remove(inode, 1));
  }
}

}  // namespace
}  // namespace plumeria::fuse::known_inodes_test
