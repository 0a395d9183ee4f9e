#include <gtest/gtest.h>
#include <sys/stat.h>

#include "fuse/lookups.h"

namespace plumeria::fuse::lookups_test {
namespace {

constexpr fs::InodeNumber inode{5};

fs::Attributes attributes_of(std::uint32_t type, std::uint64_t generation = 1) {
  fs::Attributes attributes;
  attributes.inode = inode;
  attributes.mode = type | 0755;
  attributes.generation = generation;
  attributes.links = 2;
  return attributes;
}

TEST(LookupsTest, AnInodeIsKnownUntilAllItsLookupsAreForgotten) {
  Lookups lookups;
  EXPECT_TRUE(lookups.add(attributes_of(S_IFREG)));
  EXPECT_FALSE(lookups.add(attributes_of(S_IFREG)));
  EXPECT_FALSE(lookups.remove(inode, 1));
  EXPECT_TRUE(lookups.contains(inode));
  EXPECT_TRUE(lookups.remove(inode, 1));
  EXPECT_FALSE(lookups.contains(inode));
  EXPECT_FALSE(lookups.remove(inode, 1));
}

TEST(LookupsTest, ANumberIsReusedUntilTheFileBeforeIsForgotten) {
  Lookups lookups;
  lookups.add(attributes_of(S_IFREG, 1));
  EXPECT_FALSE(lookups.is_reused(attributes_of(S_IFREG, 1)));
  EXPECT_TRUE(lookups.is_reused(attributes_of(S_IFREG, 2)));
  EXPECT_TRUE(lookups.add(attributes_of(S_IFREG, 2)));
  EXPECT_TRUE(lookups.is_reused(attributes_of(S_IFREG, 2)));
  EXPECT_EQ(lookups.generation(inode), 2u);
  EXPECT_TRUE(lookups.remove(inode, 2));
  EXPECT_FALSE(lookups.is_reused(attributes_of(S_IFREG, 2)));
}

TEST(LookupsTest, TheLastNameCountsUntilItIsRemoved) {
  Lookups lookups;
  lookups.add(attributes_of(S_IFREG));
  lookups.named(inode, {fs::root_inode, "b"});
  lookups.unnamed(inode, {fs::root_inode, "c"});
  EXPECT_FALSE(lookups.has_other_name(inode, {fs::root_inode, "b"}));
  EXPECT_TRUE(lookups.has_other_name(inode, {fs::root_inode, "a"}));
  EXPECT_TRUE(lookups.has_other_name(inode, {fs::InodeNumber{9}, "b"}));
  lookups.unnamed(inode, {fs::root_inode, "b"});
  EXPECT_FALSE(lookups.has_other_name(inode, {fs::root_inode, "a"}));
}

TEST(LookupsTest, ARemovedDirectoryIsAsItWasToldLastButWithoutLinks) {
  Lookups lookups;
  lookups.add(attributes_of(S_IFDIR));
  fs::Attributes newer = attributes_of(S_IFDIR);
  newer.size = 77;
  lookups.told(newer);
  const std::optional<fs::Attributes> removed = lookups.removed_directory(inode);
  ASSERT_TRUE(removed);
  EXPECT_EQ(removed->size, 77u);
  EXPECT_EQ(removed->links, 0u);
  lookups.add(attributes_of(S_IFREG, 2));
  EXPECT_FALSE(lookups.removed_directory(inode));
}

}  // namespace
}  // namespace plumeria::fuse::lookups_test
