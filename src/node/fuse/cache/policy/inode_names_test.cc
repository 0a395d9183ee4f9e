#include "node/fuse/cache/policy/inode_names.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace plumeria::fuse::inode_names_test {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

constexpr fs::InodeNumber root = fs::root_inode, file{5}, other_file{6}, directory{256};

class InodeNamesTest : public testing::Test {
 protected:
  std::vector<std::string> texts_of(fs::InodeNumber inode) const {
    std::vector<std::string> texts;
    for (const Name& name : names.names_of(inode)) texts.push_back(name.text);
    std::ranges::sort(texts);
    return texts;
  }
  TimePoint tick(Duration time = 1ms) { return now += time; }
  void add(fs::InodeNumber inode, bool is_directory, fs::Dentry dentry, bool is_cached = false) {
    names.add(tick(), inode, is_directory, dentry, is_cached);
  }
  bool has_active_name() const { return !names.active_names(file, {root, "new"}).empty(); }

  TimePoint now{};
  InodeNames names;
};

TEST_F(InodeNamesTest, ShortNamesInNeighbouringDirectoriesStayApart) {
  for (std::uint64_t parent = 10; parent < 20; ++parent) {
    for (int name = 0; name < 100; ++name) {
      add(file, false, {fs::InodeNumber{parent}, std::to_string(100 + name)});
    }
  }
  EXPECT_EQ(names.names_of(file).size(), 1000u);
}

TEST_F(InodeNamesTest, AFileHasEachOfItsLinksOnce) {
  add(file, false, {root, "a"});
  add(file, false, {directory, "b"});
  add(file, false, {root, "a"});
  EXPECT_THAT(texts_of(file), ElementsAre("a", "b"));
  EXPECT_EQ(names.inode_at({directory, "b"}), file);
  EXPECT_EQ(names.inode_at({root, "b"}), no_inode);
}

TEST_F(InodeNamesTest, ADirectoryHasOneName) {
  add(directory, true, {root, "old"});
  add(directory, true, {root, "new"});
  EXPECT_THAT(texts_of(directory), ElementsAre("new"));
  EXPECT_EQ(names.inode_at({root, "old"}), no_inode);
}

TEST_F(InodeNamesTest, ForgettingAFileSparesANameThatAnotherHasTaken) {
  add(file, false, {root, "a"});
  add(file, false, {root, "b"});
  add(other_file, false, {root, "a"});
  EXPECT_THAT(texts_of(file), ElementsAre("b"));
  names.forget(file);
  EXPECT_EQ(names.inode_at({root, "a"}), other_file);
  EXPECT_EQ(names.inode_at({root, "b"}), no_inode);
  EXPECT_FALSE(names.last_name(file));
}

TEST_F(InodeNamesTest, TheLastNameOutlivesItsRemoval) {
  add(directory, true, {root, "a"});
  names.remove(tick(), directory, {root, "a"});
  EXPECT_THAT(texts_of(directory), IsEmpty());
  EXPECT_EQ(names.last_name(directory).value().text, "a");
  add(directory, true, {root, "a"});
  EXPECT_THAT(texts_of(directory), ElementsAre("a"));
}

TEST_F(InodeNamesTest, AFileMayHaveAnyNumberOfNames) {
  for (int i = 0; i < 100; ++i) add(file, false, {root, std::to_string(i)});
  EXPECT_EQ(names.active_names(file, {root, "0"}).size(), 99u);
}

TEST_F(InodeNamesTest, NeitherTimeNorALaterLookupEndsAName) {
  add(file, false, {root, "old"});
  tick(1h);
  add(other_file, false, {root, "old"});
  add(file, false, {root, "new"});
  EXPECT_TRUE(has_active_name());
  names.passed_barrier(tick(), root);
  EXPECT_FALSE(has_active_name());
}

TEST_F(InodeNamesTest, ABarrierEndsACachedNameOnlyAfterItsTimeout) {
  add(file, false, {root, "old"}, /*is_cached=*/true);
  names.passed_barrier(tick(), root);
  EXPECT_TRUE(has_active_name());
  names.passed_barrier(tick(3s), root);
  EXPECT_FALSE(has_active_name());
  EXPECT_THAT(texts_of(file), ElementsAre("old"));
}

TEST_F(InodeNamesTest, AnInvalidationSparesANameThatWasGivenSinceItBegan) {
  add(file, false, {root, "old"});
  const TimePoint began = tick();
  add(file, false, {root, "old"});
  names.remove(began, file, {root, "old"});
  names.passed_barrier(began, root);
  EXPECT_TRUE(has_active_name());
}

TEST_F(InodeNamesTest, OnlyARevokeWithActiveNamesAsksForABarrier) {
  add(file, false, {root, "old"});
  EXPECT_FALSE(names.wants_barrier(root));
  names.revoked(root);
  EXPECT_TRUE(names.wants_barrier(root));
  names.passed_barrier(tick(), root);
  names.revoked(root);
  EXPECT_FALSE(names.wants_barrier(root));
}

TEST_F(InodeNamesTest, APathBeginsAtTheNearestInodeWithoutAName) {
  add(file, false, {directory, "b"});
  EXPECT_EQ(names.path_of(file), "inode 256/b");
  add(directory, true, {root, "a"});
  EXPECT_EQ(names.path_of(file), "/a/b");
  EXPECT_EQ(names.path_of(root), "/");
}

TEST_F(InodeNamesTest, APathInAMountedSubdirectoryIsThatInTheStore) {
  names.set_root(directory, "/home/ada");
  add(file, false, {directory, "b"});
  EXPECT_EQ(names.path_of(file), "/home/ada/b");
  EXPECT_EQ(names.path_of(directory), "/home/ada");
}

TEST_F(InodeNamesTest, APathEndsAlthoughNamesFormACycle) {
  constexpr fs::InodeNumber inner{257};
  add(directory, true, {inner, "a"});
  add(inner, true, {directory, "b"});
  EXPECT_THAT(names.path_of(inner), testing::EndsWith("/a/b/a/b"));
}

}  // namespace
}  // namespace plumeria::fuse::inode_names_test
