#include "file_system/fs/directory/walk.h"

#include <gtest/gtest.h>
#include <sys/stat.h>

#include <map>
#include <utility>

#include "runtime/base/number.h"

namespace plumeria::fs::walk_test {
namespace {

using lock::Mode;
using Intent = Walk::Intent;

constexpr std::uint64_t top = 2, files_each = 200;
constexpr std::uint64_t first = 1000, second = 2000, third = 3000;

// `top` has three subdirectories. The files of each have the numbers that follow its own. The
// methods act as a program does, and prefetch at once what the walk then asks for.
class WalkTest : public testing::Test {
 protected:
  WalkTest() {
    for (const std::uint64_t directory : {first, second, third}) {
      add(top, directory, S_IFDIR);
      for (std::uint64_t i = 1; i <= files_each; ++i) add(directory, directory + i, S_IFREG);
    }
    walk_.listed(now_, InodeNumber{top}, tree_[top], /*is_miss=*/false);
  }

  void add(std::uint64_t directory, std::uint64_t inode, std::uint32_t type) {
    DirectoryEntry& entry = tree_[directory].emplace_back();
    entry.inode = InodeNumber{inode};
    entry.type = type;
    entry.cookie = inode;
  }
  void list(std::uint64_t directory, bool is_miss = false) {
    walk_.enter(now_, InodeNumber{top}, InodeNumber{directory});
    walk_.listed(now_, InodeNumber{directory}, tree_[directory], is_miss);
    prefetch();
  }
  void stat_file(std::uint64_t file) {
    if (walk_.is_marker(InodeNumber{file})) walk_.reaches_marker(now_, Intent::stat);
    if (held_[file] == Mode::none) {
      ++misses_;
      held_[file] = Mode::shared;
      walk_.stat_missed(now_, InodeNumber{file});
    }
    prefetch();
  }
  void change(std::uint64_t file) {
    if (walk_.is_marker(InodeNumber{file})) walk_.reaches_marker(now_, Intent::change);
    const bool is_miss = std::exchange(held_[file], Mode::exclusive) != Mode::exclusive;
    misses_ += is_miss;
    walk_.changed(now_, InodeNumber{file}, is_miss);
    prefetch();
  }
  void change_all(std::uint64_t directory) {
    list(directory);
    for (std::uint64_t i = 1; i <= files_each; ++i) change(directory + i);
  }

  void prefetch() {
    if (!walk_.begin_fetching()) return;
    while (walk_.has_work()) {
      while (const std::optional<Walk::Scan> scan = walk_.next_scan()) {
        std::vector<DirectoryEntry> entries;
        for (const DirectoryEntry& entry : tree_[raw(scan->directory)]) {
          if (entry.cookie <= scan->after || entries.size() == Walk::scan_size) continue;
          entries.push_back(entry);
        }
        walk_.scanned(entries, [this](InodeNumber inode) { return held_[raw(inode)]; });
      }
      const Walk::Batch batch = walk_.take_batch();
      for (const InodeNumber inode : batch.wanted) {
        held_[raw(inode)] = batch.intent == Intent::change ? Mode::exclusive : Mode::shared;
      }
      tried_ += batch.tried.size();
      wanted_ += batch.wanted.size();
    }
    walk_.end_fetching();
  }
  std::size_t files_held(std::uint64_t directory, Mode mode) {
    std::size_t count = 0;
    for (std::uint64_t i = 1; i <= files_each; ++i) count += held_[directory + i] == mode;
    return count;
  }

  TimePoint now_{1h};
  Walk walk_{now_, InodeNumber{top}};
  std::map<std::uint64_t, std::vector<DirectoryEntry>> tree_;
  std::map<std::uint64_t, Mode> held_;
  std::size_t misses_ = 0, wanted_ = 0, tried_ = 0;
};

TEST_F(WalkTest, TheSecondMissOpensAWindowAndItsMarkerTheNext) {
  list(first);
  stat_file(first + 1);
  EXPECT_EQ(wanted_, 0u);
  stat_file(first + 2);
  EXPECT_EQ(wanted_, 16u);
  stat_file(first + 3);
  EXPECT_EQ(wanted_, 16u + 64u);
  for (std::uint64_t i = 4; i <= files_each; ++i) stat_file(first + i);
  EXPECT_EQ(misses_, 2u);
}

// A GETATTR is reported before it has its lock, so its own file is still missing.
TEST_F(WalkTest, TheFileThatOpensAWindowIsNotItsMarker) {
  list(first);
  stat_file(first + 1);
  walk_.stat_missed(now_, InodeNumber{first + 2});
  prefetch();
  EXPECT_TRUE(walk_.is_marker(InodeNumber{first + 3}));
}

TEST_F(WalkTest, APauseMakesItStartAgain) {
  list(first);
  stat_file(first + 1);
  now_ += Walk::pause_max;
  stat_file(first + 2);
  EXPECT_EQ(wanted_, 0u);
}

TEST_F(WalkTest, MissesOfOneContendedFileFetchNothing) {
  list(first);
  for (int i = 0; i < 10; ++i) {
    held_[first + 1] = Mode::none;
    stat_file(first + 1);
  }
  EXPECT_EQ(wanted_, 0u);
}

TEST_F(WalkTest, ChangesInTheOrderOfTheListingFetchTheRestOfTheDirectoryOnly) {
  change_all(first);
  EXPECT_EQ(misses_, 3u);
  EXPECT_EQ(held_[second], Mode::none);
  EXPECT_EQ(files_held(second, Mode::none), files_each);
}

TEST_F(WalkTest, ChangesInASecondSubdirectoryFetchItsNeighbours) {
  change_all(first);
  list(second);
  change(second + 1);
  EXPECT_EQ(files_held(third, Mode::exclusive), files_each);
}

TEST_F(WalkTest, ListingADirectoryTwiceIsNotEnteringTwo) {
  for (int i = 0; i < 4; ++i) list(first, /*is_miss=*/true);
  EXPECT_GT(tried_, 0u);
  EXPECT_EQ(held_[second], Mode::none);
}

TEST_F(WalkTest, WhatWasOnlyLookedAtBeforeIsNotFetchedForAChange) {
  list(first);
  list(second);
  change_all(third);
  EXPECT_EQ(files_held(first, Mode::exclusive) + files_held(second, Mode::exclusive), 0u);
}

TEST_F(WalkTest, AProgramThatSkipsFilesGetsNoExclusiveLocks) {
  list(first);
  for (std::uint64_t i = 1; i <= files_each; i += 2) change(first + i);
  EXPECT_EQ(files_held(first, Mode::exclusive), files_each / 2);
}

TEST_F(WalkTest, AProgramThatStopsChangingGetsSharedLocksAgain) {
  change_all(first);
  list(second);
  list(third);
  EXPECT_EQ(walk_.intent(), Intent::stat);
}

TEST_F(WalkTest, AProgramThatOnlyListsRevokesNoFile) {
  list(first, /*is_miss=*/true);
  list(second, /*is_miss=*/true);
  list(second, /*is_miss=*/true);
  EXPECT_GT(tried_, 0u);
  EXPECT_EQ(held_[third], Mode::shared);
  for (const std::uint64_t directory : {first, second, third}) {
    EXPECT_EQ(files_held(directory, Mode::none), files_each);
  }
}

TEST_F(WalkTest, AReaderOfTwoFilesGetsTheDataOfOthersThoughTheirLocksAreHere) {
  list(first);
  for (std::uint64_t i = 1; i <= files_each; ++i) held_[first + i] = Mode::shared;
  walk_.read(now_, InodeNumber{first + 50});
  walk_.read(now_, InodeNumber{first + 1});
  ASSERT_EQ(walk_.intent(), Intent::read);
  prefetch();
  EXPECT_EQ(wanted_, 16u);
  EXPECT_TRUE(walk_.is_marker(InodeNumber{first + 2}));
}

TEST_F(WalkTest, AScanThatTheIntentHasOvertakenAddsNothing) {
  list(first);
  for (std::uint64_t i = 1; i <= 2; ++i) walk_.stat_missed(now_, InodeNumber{first + i});
  ASSERT_TRUE(walk_.begin_fetching());
  ASSERT_TRUE(walk_.next_scan().has_value());
  for (std::uint64_t i = 1; i <= 3; ++i) walk_.changed(now_, InodeNumber{first + i}, true);
  EXPECT_FALSE(walk_.begin_fetching());
  walk_.scanned(tree_[first], [](InodeNumber) { return Mode::none; });
  EXPECT_TRUE(walk_.take_batch().wanted.empty());
  EXPECT_TRUE(walk_.has_work());
}

}  // namespace
}  // namespace plumeria::fs::walk_test
