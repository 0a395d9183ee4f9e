#include "virtual_disk/store/rados/group_names.h"

#include <gtest/gtest.h>

#include <bit>
#include <functional>

namespace plumeria::stores {
namespace {

// Places names as Ceph does: by the low bits of the hash, and by one bit less if that group does
// not exist.
struct ModelPool {
  std::optional<Placement> operator()(const std::string& name) const {
    if (groups == 0) return std::nullopt;
    const auto hash = static_cast<std::uint32_t>(std::hash<std::string>()(name));
    const std::uint32_t modulus = std::bit_ceil(groups);
    return Placement{hash, hash % modulus < groups ? hash % modulus : hash % (modulus / 2)};
  }
  std::uint32_t groups = 0;
};

TEST(GroupNames, EachGroupGetsOneName) {
  for (std::uint32_t groups = 1; groups <= 130; ++groups) {
    const ModelPool pool{groups};
    const std::optional<GroupNames> found = GroupNames::find(pool);
    ASSERT_TRUE(found);
    ASSERT_EQ(found->names().size(), groups);
    for (std::uint32_t i = 0; i < groups; ++i) EXPECT_EQ(pool(found->names()[i])->group, i);
  }
}

TEST(GroupNames, EverySplitAndMergeIsNoticed) {
  for (std::uint32_t before = 1; before <= 33; ++before) {
    const GroupNames found = *GroupNames::find(ModelPool{before});
    for (std::uint32_t after = 0; after <= 130; ++after) {
      EXPECT_EQ(found.are_current(ModelPool{after}), after == before) << before << " to " << after;
    }
  }
}

TEST(GroupNames, SearchEndsThoughGroupsMergeMeanwhile) {
  int calls = 0;
  const auto shrinking = [&](const std::string& name) {
    return ModelPool{++calls < 10 ? 64u : 4u}(name);
  };
  EXPECT_EQ(GroupNames::find(shrinking)->names().size(), 4u);
}

TEST(GroupNames, DeletedPoolHasNone) { EXPECT_FALSE(GroupNames::find(ModelPool{0})); }

}  // namespace
}  // namespace plumeria::stores
