#include "file_system/fsck/repair/tree_plan.h"

#include <gtest/gtest.h>

#include <map>
#include <string>
#include <vector>

#include "file_system/fsck/scan/test_store.h"

namespace plumeria::fsck::tree_plan_test {
namespace {

using test_store::directory_mode;

struct TreeCase {
  std::string name;
  std::map<std::uint64_t, std::uint64_t> parents;  // what each directory says
  std::vector<DirectoryEdge> edges;
  std::map<std::uint64_t, std::uint64_t> places;
};

TEST(PlanTree, HangsEveryDirectorySomewhere) {
  const TreeCase cases[] = {
      {"a chain", {{1, 1}, {2, 1}, {3, 2}}, {{1, 2}, {2, 3}}, {{2, 1}, {3, 2}}},
      {"nothing names it", {{1, 1}, {2, 9}}, {}, {{2, in_lost_and_found}}},
      {"the rest of a lost branch",
       {{1, 1}, {2, 9}, {3, 2}},
       {{2, 3}},
       {{2, in_lost_and_found}, {3, 2}}},
      {"its own word decides",
       {{1, 1}, {2, 1}, {3, 1}, {4, 3}},
       {{1, 2}, {1, 3}, {2, 4}, {3, 4}},
       {{2, 1}, {3, 1}, {4, 3}}},
      {"else the first one",
       {{1, 1}, {2, 1}, {3, 1}, {4, 9}},
       {{1, 2}, {1, 3}, {2, 4}, {3, 4}},
       {{2, 1}, {3, 1}, {4, 2}}},
      {"a circle",
       {{1, 1}, {2, 4}, {3, 2}, {4, 3}},
       {{2, 3}, {3, 4}, {4, 2}},
       {{2, in_lost_and_found}, {3, 2}, {4, 3}}},
      {"in itself", {{1, 1}, {2, 2}}, {{2, 2}}, {{2, in_lost_and_found}}},
      {"the root stays", {{1, 1}, {2, 1}}, {{1, 2}, {2, 1}}, {{2, 1}}},
  };
  for (const TreeCase& one : cases) {
    std::vector<Node> nodes;
    for (const auto& [number, parent] : one.parents) {
      Node node;
      node.number = number;
      node.parent = parent;
      node.mode = directory_mode;
      node.links = 2;
      nodes.push_back(node);
    }
    plan_tree(nodes, one.edges);
    for (const Node& node : nodes) {
      if (node.number == root_inode) continue;
      EXPECT_EQ(node.place, one.places.at(node.number)) << one.name << ": " << node.number;
      EXPECT_FALSE(node.is_orphan);
    }
  }
}

}  // namespace
}  // namespace plumeria::fsck::tree_plan_test
