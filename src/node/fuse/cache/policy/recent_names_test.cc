#include "node/fuse/cache/policy/recent_names.h"

#include <gtest/gtest.h>

namespace plumeria::fuse::recent_names_test {
namespace {

constexpr fs::InodeNumber directory{5}, file{7}, of_same_slot{7 + RecentNames::slots};

TEST(RecentNamesTest, TheyCompleteAPath) {
  InodeNames names;
  RecentNames recent;
  names.add({}, directory, true, {fs::root_inode, "dir"}, false);
  EXPECT_EQ(names.path_of(file, &recent), "inode 7");
  recent.add(file, {directory, "file"}, OpenHandles(OpenHandles::Options()));
  EXPECT_EQ(names.path_of(file, &recent), "/dir/file");
}

TEST(RecentNamesTest, OnlyAClosedFileLosesItsName) {
  OpenHandles handles{OpenHandles::Options()};
  RecentNames recent;
  recent.add(file, {directory, "file"}, handles);
  handles.opening(file);
  recent.add(of_same_slot, {directory, "other"}, handles);
  EXPECT_NE(recent.find(file), nullptr);
  EXPECT_EQ(recent.find(of_same_slot), nullptr);
  handles.open_failed(file);
  recent.add(of_same_slot, {directory, "other"}, handles);
  EXPECT_EQ(recent.find(file), nullptr);
}

}  // namespace
}  // namespace plumeria::fuse::recent_names_test
