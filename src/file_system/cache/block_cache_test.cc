#include "file_system/cache/block_cache.h"

#include <gtest/gtest.h>

#include "runtime/net/loopback.h"
#include "sim/world/test_machine.h"
#include "virtual_disk/disk/forwarding_disk.h"

namespace plumeria::cache {
namespace {

constexpr LockName lock{lock::LockClass::inode, 1}, other_lock{lock::LockClass::inode, 2};

BlockId id_of(std::uint64_t number) { return {2, number}; }

struct DiskWithTraits : disk::ForwardingDisk {
  using ForwardingDisk::ForwardingDisk;
  disk::Traits traits() const override { return {.is_write_through = is_write_through}; }
  // Ends when the test says so, and changes nothing.
  Task<Status> discard(disk::Address, std::uint64_t, disk::LeaseNumber) override {
    Future<Status> future = discarded->future();
    co_return co_await future;
  }
  bool is_write_through = false;
  std::optional<Promise<Status>> discarded;
};

class BlockCacheTest : public ::testing::Test, public sim::TestMachine {
 public:
  BlockCacheTest() {
    // The cache writes under the lease of its clerk, which never joins here.
    CHECK(wait_for(disk.admit(lock::LeaseNumber::none)).has_value());
    const Status started = wait_for(log.start());
    CHECK(started.has_value());
  }

  void change(std::uint64_t number, LockName under) {
    auto reservation = wait_for(log.reserve(2 * format::block_size));
    CHECK(reservation.has_value());
    Transaction transaction(cache);
    const BlockRef block = cache.create(id_of(number), under);
    const MutableByteView bytes = transaction.edit(block);
    if (block->never_written()) {
      format::format_block(bytes, format::BlockType::inode, 0, block->version() + 1);
    }
    bytes[100] = std::byte{++changes};
    CHECK(transaction.commit(*reservation).has_value());
  }

  DiskWithTraits below{disk};
  wal::Log log{world, below, 0, wal::log_size_min, lock::LeaseNumber{7}};
  net::Loopback loopback{world.executor};
  clerk::Clerk clerk{world, loopback.client(), net::PeerId{1}, {}};
  BlockCache cache{world, below, log, clerk, 1000, format::Geometry()};
  std::uint8_t changes = 0;
};

TEST_F(BlockCacheTest, ABlockThatIsBeingDiscardedGoesInPlaceOnlyAfterwards) {
  below.discarded.emplace(world.executor);
  TaskScope scope;
  const auto discarding = start(scope, cache.discard({{id_of(10), 5}}));
  change(14, lock);
  change(15, other_lock);
  const auto inside = start(scope, cache.write_back(lock));
  const auto outside = start(scope, cache.write_back(other_lock));
  simulation.run_for(1s);
  EXPECT_FALSE(*inside);
  EXPECT_TRUE(*outside);
  below.discarded->set(Status());
  simulation.run_for(1s);
  EXPECT_TRUE(*discarding && *inside);
}

// The two would deadlock if they did not take the blocks in the same order.
TEST_F(BlockCacheTest, ALockIsWrittenBackBesideACheckpoint) {
  change(20, lock);
  change(10, lock);
  for (int delay = 0; delay < 40; ++delay) {
    TaskScope scope;
    std::vector<std::shared_ptr<std::optional<Status>>> results;
    for (int i = 0; i < 6; ++i) {
      change(i % 3 == 0 ? 10 : 20, lock);
      change(i % 3 == 1 ? 10 : 20, lock);
      results.push_back(start(scope, i % 2 == 0 ? cache.write_back(lock) : cache.checkpoint()));
      simulation.run_for(std::chrono::microseconds(delay));
    }
    simulation.run_for(1s);
    for (const auto& result : results) ASSERT_TRUE(*result && **result) << "delay=" << delay;
    EXPECT_FALSE(cache.is_dirty(lock));
  }
}

TEST_F(BlockCacheTest, WhatIsDurableInTheLogIsWrittenBackWithItsNeighboursInOneWrite) {
  for (const std::uint64_t number : {4, 5, 6, 7, 9}) {
    change(number, {lock::LockClass::inode, number});
  }
  ASSERT_TRUE(wait_for(log.sync_all()));
  const std::uint64_t writes = medium.changes(), flushes = medium.flushes();
  for (const std::uint64_t number : {6, 4, 5, 7}) {
    ASSERT_TRUE(wait_for(cache.write_back({lock::LockClass::inode, number})));
    EXPECT_FALSE(cache.is_dirty({lock::LockClass::inode, number}));
  }
  EXPECT_EQ(medium.changes(), writes + 2) << "the blocks, and their versions";
  EXPECT_EQ(medium.flushes(), flushes);
  EXPECT_TRUE(cache.is_dirty({lock::LockClass::inode, 9}));
}

// Such blocks are being worked on, so their neighbours would only have to be written again.
TEST_F(BlockCacheTest, WhatIsNotDurableYetIsWrittenBackAlone) {
  change(4, lock);
  ASSERT_TRUE(wait_for(log.sync_all()));
  change(5, other_lock);
  ASSERT_TRUE(wait_for(cache.write_back(other_lock)));
  EXPECT_TRUE(cache.is_dirty(lock));
  change(5, other_lock);
  ASSERT_TRUE(wait_for(cache.write_back(lock)));
  EXPECT_TRUE(cache.is_dirty(other_lock));
}

TEST_F(BlockCacheTest, LocksThatAreRevokedTogetherTakeNoMoreWritesThanOne) {
  const auto writes_for = [this](const std::vector<std::uint64_t>& numbers) {
    for (const std::uint64_t number : numbers) change(number, {lock::LockClass::inode, number});
    const std::uint64_t before = medium.changes();
    TaskScope scope;
    for (const std::uint64_t number : numbers) {
      (void)start(scope, cache.write_back({lock::LockClass::inode, number}));
    }
    simulation.run_for(1s);
    EXPECT_EQ(cache.status().dirty, 0u);
    return medium.changes() - before;
  };
  const std::uint64_t of_one = writes_for({3});
  EXPECT_LE(writes_for({6, 4, 7, 5, 4, 8, 9}), of_one);
}

TEST_F(BlockCacheTest, TheOnlyChangedBlockSkipsTheLogOnlyOnAWriteThroughDisk) {
  change(4, lock);
  ASSERT_TRUE(wait_for(cache.write_back(lock)));
  EXPECT_EQ(log.durable(), log.end());

  below.is_write_through = true;
  const LogPosition durable = log.durable();
  for (int turn = 0; turn < 2; ++turn) {
    change(4, lock);
    ASSERT_TRUE(wait_for(cache.write_back(lock)));
    change(5, other_lock);
    ASSERT_TRUE(wait_for(cache.write_back(other_lock)));
  }
  EXPECT_EQ(log.durable(), durable);
  EXPECT_EQ(cache.status().dirty, 0u);
}

// Otherwise a crash could keep half of a transaction, or a later one without an earlier one.
TEST_F(BlockCacheTest, NoBlockSkipsTheLogWhileTheChangeOfAnotherIsNotDurable) {
  below.is_write_through = true;
  for (const LockName written : {lock, other_lock}) {
    change(4, lock);
    change(5, other_lock);
    ASSERT_TRUE(wait_for(cache.write_back(written)));
    EXPECT_EQ(log.durable(), log.end());
  }
}

constexpr LockName alloc_group{lock::LockClass::alloc_group, 0};

// Else a replay lacks the base of its records, or writes them over the next owner's.
TEST_F(BlockCacheTest, AFreedBlockIsWrittenBackBeforeItsAllocGroupIsReleased) {
  change(4, lock);
  cache.freed(cache.find(id_of(4)), alloc_group);
  EXPECT_EQ(cache.count(lock), 0u);
  EXPECT_TRUE(cache.is_dirty(alloc_group));
  ASSERT_TRUE(wait_for(cache.write_back(alloc_group)));
  EXPECT_EQ(cache.status().writes, 1u);
  cache.drop(alloc_group);
  EXPECT_EQ(cache.status().blocks, 0u);
}

TEST_F(BlockCacheTest, AFreedBlockThatIsUsedAgainIsWrittenOnlyForItsNewOwner) {
  change(4, lock);
  cache.freed(cache.find(id_of(4)), alloc_group);
  change(4, other_lock);
  EXPECT_EQ(cache.count(alloc_group), 0u);
  ASSERT_TRUE(wait_for(cache.checkpoint()));
  EXPECT_EQ(cache.status().writes, 1u);
  cache.freed(cache.find(id_of(4)), alloc_group);
  EXPECT_EQ(cache.status().blocks, 0u) << "it is in place";
}

TEST_F(BlockCacheTest, ATransactionThatFailsLeavesFreeBlocksAsTheyWere) {
  change(4, lock);
  cache.freed(cache.find(id_of(4)), alloc_group);
  {
    Transaction transaction(cache);
    for (const std::uint64_t number : {4, 5}) transaction.create(id_of(number), other_lock);
  }
  EXPECT_TRUE(cache.is_dirty(alloc_group));
  EXPECT_EQ(cache.count(other_lock), 0u);
}

}  // namespace
}  // namespace plumeria::cache
