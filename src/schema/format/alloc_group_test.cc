#include "schema/format/alloc_group.h"

#include <gtest/gtest.h>

namespace plumeria::format {
namespace {

TEST(AllocGroup, NumberZeroIsNeverHandedOut) {
  Bytes block(block_size);
  format_alloc_group(block, 0, 1);
  EXPECT_EQ(AllocGroupView(block).find_free(Unit::inode, 0), 1u);
  EXPECT_EQ(AllocGroupView(block).find_free(Unit::small_block, 0), 1u);
}

TEST(AllocGroup, AnUnwrittenBlockIsAllFree) {
  const Bytes block(block_size);
  EXPECT_EQ(AllocGroupView(block, 3).find_free(Unit::inode, 0), 3u * 8192);
}

TEST(AllocGroup, HandsOutEveryNumberOnce) {
  Bytes block(block_size);
  format_alloc_group(block, 2, 1);
  const std::uint64_t count = units_per_alloc_group(Unit::directory_block);
  std::uint64_t from = 0;
  for (std::uint64_t i = 0; i < count; ++i) {
    const auto number = AllocGroupView(block).find_free(Unit::directory_block, from);
    ASSERT_EQ(number, 2 * count + i);
    AllocGroupEditor(block).set_used(Unit::directory_block, *number, true);
    from = *number;
  }
  EXPECT_FALSE(AllocGroupView(block).find_free(Unit::directory_block, 0).has_value());
  EXPECT_EQ(AllocGroupView(block).used(Unit::directory_block), count);
  EXPECT_TRUE(check_alloc_group(block, 2).has_value());
  AllocGroupEditor(block).set_used(Unit::directory_block, 2 * count + 77, false);
  EXPECT_EQ(AllocGroupView(block).find_free(Unit::directory_block, 0), 2 * count + 77);
}

TEST(AllocGroup, FindsEveryUsedNumberAndNoOther) {
  Bytes block(block_size);
  format_alloc_group(block, 1, 1);
  const std::uint64_t first = units_per_alloc_group(Unit::inode);
  const std::vector<std::uint64_t> used{first, first + 63, first + 64, first + 700, 2 * first - 1};
  for (const std::uint64_t number : used)
    AllocGroupEditor(block).set_used(Unit::inode, number, true);
  AllocGroupEditor(block).set_used(Unit::directory_block,
                                   units_per_alloc_group(Unit::directory_block), true);
  const AllocGroupView view(block);
  std::vector<std::uint64_t> found;
  for (auto at = view.find_used(Unit::inode, 0); at; at = view.find_used(Unit::inode, *at + 1)) {
    found.push_back(*at);
  }
  EXPECT_EQ(found, used);
}

TEST(AllocGroup, SegmentNumbersNameTheirAllocGroupAndNeverComeBack) {
  Bytes block(block_size);
  format_alloc_group(block, 9, 1);
  const std::uint64_t first = AllocGroupEditor(block).take_segment();
  const std::uint64_t second = AllocGroupEditor(block).take_segment();
  EXPECT_NE(first, second);
  EXPECT_TRUE(is_data_segment(first));
  EXPECT_EQ(alloc_group_of_segment(second), 9u);
}

TEST(AllocGroup, TheFloorOnlyRises) {
  Bytes block(block_size);
  format_alloc_group(block, 0, 1);
  AllocGroupEditor(block).raise_floor(5);
  AllocGroupEditor(block).raise_floor(3);
  EXPECT_EQ(AllocGroupView(block).version_floor(), 5u);
}

TEST(AllocGroup, ABitmapThatDoesNotMatchItsCountIsDamage) {
  Bytes block(block_size);
  format_alloc_group(block, 0, 1);
  block[bitmap_at(Unit::inode) + 4] = std::byte{1};
  EXPECT_FALSE(check_alloc_group(block, 0).has_value());
}

}  // namespace
}  // namespace plumeria::format
