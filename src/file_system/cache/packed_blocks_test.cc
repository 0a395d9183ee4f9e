#include "file_system/cache/packed_blocks.h"

#include <gtest/gtest.h>

#include <map>
#include <random>

#include "schema/format/inode.h"

namespace plumeria::cache::packed_blocks_test {
namespace {

class PackedBlocksTest : public testing::Test {
 protected:
  static lock::LockName lock_for(std::uint64_t inode) { return {lock::LockClass::inode, inode}; }
  // Some blocks have only zeros, and some have none.
  Bytes random_block() {
    Bytes block(format::block_size);
    const std::size_t used = block.size() >> random_() % 6, density = random_() % 9;
    for (std::size_t i = 0; i < used; ++i) {
      if (random_() % 8 < density) block[i] = static_cast<std::byte>(1 + random_() % 255);
    }
    format::clear_checksum(block);
    return block;
  }

  std::mt19937_64 random_{1};
  PackedBlocks packed_{*std::pmr::new_delete_resource()};
};

TEST_F(PackedBlocksTest, BlocksComeOutAsTheyWentInWhileOthersMoveAndAreEvicted) {
  std::map<format::BlockId, Bytes> model;
  for (int step = 0; step < 3000; ++step) {
    const format::BlockId id{format::inode_segment + random_() % 2, random_() % 200};
    if (const auto expected = model.extract(id)) {
      ASSERT_EQ(packed_.lock_of(id), lock_for(id.number));
      Bytes block(format::block_size);
      packed_.take(id, block);
      ASSERT_TRUE(block == expected.mapped()) << "step " << step;
    } else {
      packed_.put(id, lock_for(id.number), model[id] = random_block());
    }
    if (step % 100 != 99) continue;
    packed_.evict();
    ASSERT_EQ(std::erase_if(model, [&](auto& one) { return !packed_.lock_of(one.first); }), 1u);
  }
  for (const auto& [id, block] : model) packed_.drop(lock_for(id.number));
  EXPECT_EQ(packed_.pages(), 0u);
}

TEST_F(PackedBlocksTest, ALockTakesAllItsBlocksAlongAndNoOther) {
  const lock::LockName group{lock::LockClass::alloc_group, 7};
  packed_.put(format::inode_block(7), lock_for(7), random_block());
  packed_.put({format::directory_segment, 8}, lock_for(7), random_block());
  packed_.put({format::directory_segment, 7}, lock_for(8), random_block());
  packed_.put({format::alloc_group_segment, 7}, group, random_block());
  packed_.drop(group);
  EXPECT_EQ(packed_.count(lock_for(7)), 2u);
  packed_.drop(lock_for(7));
  EXPECT_EQ(packed_.count(lock_for(7)) + packed_.count(group), 0u);
  EXPECT_EQ(packed_.count(lock_for(8)), 1u);
}

}  // namespace
}  // namespace plumeria::cache::packed_blocks_test
