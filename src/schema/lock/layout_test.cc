#include "schema/lock/layout.h"

#include <gtest/gtest.h>

#include <algorithm>

namespace plumeria::lock {
namespace {

std::vector<ServerPlace> places(std::initializer_list<std::uint64_t> instances) {
  std::vector<ServerPlace> all;
  for (std::uint64_t instance : instances) all.push_back({instance, "somewhere"});
  return all;
}

std::size_t moved(const Layout& before, const Layout& after) {
  std::size_t count = 0;
  for (std::size_t group = 0; group < group_count; ++group) {
    const auto instance = [group](const Layout& layout) {
      return layout.servers[layout.groups[group].server].instance;
    };
    if (instance(before) != instance(after)) ++count;
    EXPECT_EQ(instance(before) != instance(after),
              before.groups[group].since != after.groups[group].since);
  }
  return count;
}

// 1, 2, … 5 servers and back, each change with the smallest number of moves that spreads evenly.
TEST(LayoutTest, GroupsAreSpreadEvenlyAndAsFewAsPossibleMove) {
  Layout layout = layout_of_one(Epoch{1});
  std::uint64_t epoch = 1;
  const auto change = [&](std::initializer_list<std::uint64_t> instances, std::size_t moves) {
    const Layout before = layout;
    layout.change(Epoch{++epoch}, places(instances));
    EXPECT_EQ(moved(before, layout), moves);
    const std::size_t share = group_count / layout.servers.size();
    for (std::size_t server = 0; server < layout.servers.size(); ++server) {
      EXPECT_GE(layout.of_server(server).count(), share);
      EXPECT_LE(layout.of_server(server).count(), share + 1);
    }
    EXPECT_EQ(layout.groups[0].server, 0);
    EXPECT_EQ(layout.groups[0].since, Epoch{1});
  };
  change({7}, 128);
  change({7, 3}, 85);
  change({7, 3, 9}, 64);
  change({7, 3, 9, 4}, 51);
  change({4, 7, 9}, 51);  // in whatever order they are named
  change({9}, 128);
  change({1, 9}, 85);
  change({9}, 85);
  change({}, 128);
}

TEST(LayoutTest, ANewcomerHasNoGroupsBeforeItIsKnown) {
  Layout layout = layout_of_one(Epoch{1});
  layout.change(Epoch{2}, places({7}));
  const Layout before = layout;
  layout.change(Epoch{3}, places({7}), places({5}));
  EXPECT_EQ(layout.groups, before.groups);
  EXPECT_EQ(layout.of_server(layout.find(5)).count(), 0u);
  layout.change(Epoch{4}, places({5, 7}));
  EXPECT_EQ(moved(before, layout), 85u);
}

TEST(LayoutTest, AServerKnowsWhichGroupsItHasGained) {
  Layout layout = layout_of_one(Epoch{1});
  layout.change(Epoch{2}, places({7}));
  layout.change(Epoch{3}, places({7, 8}));
  layout.change(Epoch{4}, places({7}));
  const std::size_t seven = layout.find(7);
  EXPECT_EQ(layout.find(8), layout.servers.size());
  EXPECT_EQ(layout.gained_after(seven, Epoch{1}), layout.of_server(seven));
  EXPECT_EQ(layout.gained_after(seven, Epoch{4}).count(), 0u);
  const std::size_t gained = layout.gained_after(seven, Epoch{3}).count();
  EXPECT_GT(gained, 0u);
  EXPECT_LT(gained, layout.of_server(seven).count());
}

TEST(LayoutTest, NumbersInARowSpreadOverTheGroups) {
  std::vector<std::size_t> counts(group_count);
  for (std::uint64_t number = 0; number < 25'500; ++number) {
    ++counts[group_of({LockClass::inode, number})];
  }
  EXPECT_EQ(counts[0], 0u);
  EXPECT_GT(*std::min_element(counts.begin() + 1, counts.end()), 50u);
  EXPECT_LT(*std::max_element(counts.begin() + 1, counts.end()), 200u);
  EXPECT_NE(group_of({LockClass::program, 17}), group_of({LockClass::program, 18}));
}

}  // namespace
}  // namespace plumeria::lock
