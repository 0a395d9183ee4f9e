#include "node/fuse/connection/held_data.h"

#include <gtest/gtest.h>

#include <list>

#include "runtime/os/loop/real_world.h"

namespace plumeria::fuse {
namespace {

constexpr std::uint64_t request_size = 1u << 20;

// Returns the bytes that the user has got room for.
std::uint64_t write_all(HeldData& held, std::uint32_t uid, std::list<HeldData::Share>& shares) {
  std::uint64_t bytes = 0;
  for (; held.has_room_to_write(uid, request_size); bytes += request_size) {
    shares.push_back(held.hold_written(uid, request_size));
  }
  return bytes;
}

TEST(HeldData, GreedyWritersLeaveSomeRoomForEveryUser) {
  os::RealExecutor executor;
  HeldData held(executor);
  std::list<HeldData::Share> shares;
  EXPECT_EQ(write_all(held, 1, shares), HeldData::written_by_user_max);
  EXPECT_EQ(write_all(held, 2, shares), HeldData::written_by_user_max);
  EXPECT_EQ(write_all(held, 3, shares), HeldData::written_min);
  shares.clear();
  EXPECT_EQ(write_all(held, 3, shares), HeldData::written_by_user_max);
}

Task<void> read_one(HeldData* held, std::uint32_t uid, std::list<HeldData::Share>* shares) {
  HeldData::Share share = co_await held->hold_read(uid, request_size);
  shares->push_back(std::move(share));
}

TEST(HeldData, OnlyTheUserWhoHasTooManyReadsWaits) {
  constexpr std::size_t most = HeldData::read_by_user_max / request_size;
  os::RealExecutor executor;
  HeldData held(executor);
  std::list<HeldData::Share> shares;
  TaskScope tasks;
  for (std::size_t i = 0; i <= most; ++i) tasks.spawn(read_one(&held, 1, &shares));
  EXPECT_EQ(shares.size(), most);
  tasks.spawn(read_one(&held, 2, &shares));
  EXPECT_EQ(shares.size(), most + 1);
  shares.pop_front();
  executor.run_until_done(sleep_until(executor, executor.now()));
  EXPECT_EQ(tasks.running(), 0u);
}

Task<void> write_one(HeldData* held, std::uint32_t uid, std::list<HeldData::Share>* shares) {
  HeldData::Share share = co_await held->wait_to_write(uid, request_size);
  shares->push_back(std::move(share));
}

TEST(HeldData, EachWriteThatEndsAdmitsOneThatWaitsAndTheirNumberIsBounded) {
  os::RealExecutor executor;
  HeldData held(executor);
  std::list<HeldData::Share> shares;
  TaskScope tasks;
  write_all(held, 1, shares);
  while (held.has_room_for_request(1)) tasks.spawn(write_one(&held, 1, &shares));
  const std::size_t waiting = tasks.running();
  EXPECT_EQ(shares.size() + waiting, HeldData::requests_of_user_max);
  EXPECT_TRUE(held.has_room_for_request(2));
  for (std::size_t ended = 1; ended <= waiting; ++ended) {
    shares.pop_front();
    for (int turn = 0; turn < 4; ++turn) {
      executor.run_until_done(sleep_until(executor, executor.now()));
    }
    ASSERT_EQ(tasks.running(), waiting - ended);
  }
}

}  // namespace
}  // namespace plumeria::fuse
