#include "sim/checkers/size_history.h"

#include <gtest/gtest.h>

namespace plumeria::sim {
namespace {

// The sizes that may be seen after these calls, one after the other, on a file of size 1.
std::set<std::uint64_t> sizes_after(std::vector<Operation> calls) {
  calls.insert(calls.begin(), {0, Action::write, 1});
  calls.push_back({0, Action::read});
  Duration now{};
  for (Operation& call : calls) call.returned = call.called = now += 1ms;
  std::set<std::uint64_t> sizes;
  for (std::uint64_t& size = calls.back().argument; size < 10; ++size) {
    if (check_size(calls).linearizable) sizes.insert(size);
  }
  return sizes;
}

TEST(SizeHistory, LossTakesOnlyWhatNoSurvivorKnowsAndNobodyHasSynced) {
  using Sizes = std::set<std::uint64_t>;
  const Operation grows{1, Action::extend, 8}, dies{1, Action::death};
  EXPECT_EQ(sizes_after({grows}), Sizes({8}));
  EXPECT_EQ(sizes_after({grows, dies}), Sizes({1, 8}));
  EXPECT_EQ(sizes_after({grows, {2, Action::extend, 5}, dies}), Sizes({5, 8}));
  EXPECT_EQ(sizes_after({grows, {2, Action::read, 8}, dies}), Sizes({8}));
  EXPECT_EQ(sizes_after({grows, {1, Action::sync}, dies}), Sizes({8}));
  EXPECT_EQ(sizes_after({grows, {2, Action::write, 3}, dies}), Sizes({3}));
  EXPECT_EQ(sizes_after({grows, dies, {2, Action::read, 1}}), Sizes({1}));
}

}  // namespace
}  // namespace plumeria::sim
