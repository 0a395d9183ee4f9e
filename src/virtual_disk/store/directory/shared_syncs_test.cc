#include "virtual_disk/store/directory/shared_syncs.h"

#include <gtest/gtest.h>

#include "runtime/os/loop/real_world.h"

namespace plumeria::stores {
namespace {

struct SharedSyncsTest : testing::Test {
  os::RealExecutor executor;
  std::map<int, int> begun;  // syncs, by thing
  SharedSyncs<int> syncs{executor, [this](int thing) { return second_fails(thing); }};

  Task<Status> second_fails(int thing) {
    const int number = ++begun[thing];
    co_await yield_to(executor);
    if (number == 2) co_return fail(Errc::io);
    co_return Status();
  }
  std::vector<bool> at_once(const std::vector<int>& things) {
    std::vector<Task<Status>> all;
    for (const int thing : things) all.push_back(syncs.sync(thing));
    std::vector<bool> good;
    for (const Status& one : executor.run_until_done(gather(executor, std::move(all)))) {
      good.push_back(one.has_value());
    }
    return good;
  }
};

TEST_F(SharedSyncsTest, CallersDuringASyncShareTheNextAndItsResult) {
  EXPECT_EQ(at_once({1, 1, 2, 1, 1}), (std::vector{true, false, true, false, false}));
  EXPECT_EQ(begun, (std::map<int, int>{{1, 2}, {2, 1}}));
  EXPECT_EQ(at_once({1}), std::vector{true});
  EXPECT_EQ(begun[1], 3);
}

}  // namespace
}  // namespace plumeria::stores
