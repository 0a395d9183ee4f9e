#include "runtime/os/http/executor_call.h"

#include <gtest/gtest.h>

#include <thread>

namespace plumeria::os {
namespace {

class ExecutorCallTest : public testing::Test {
 protected:
  // Runs the executor for as long as `caller` runs on another thread.
  void beside_executor(Callback caller) {
    std::thread thread([&] {
      caller();
      executor_.post_from_any_thread([this] { executor_.stop(); });
    });
    executor_.run();
    thread.join();
  }

  RealExecutor executor_;
  int runs_ = 0;
  ExecutorCall call_{executor_, [this] { ++runs_; }};
};

TEST_F(ExecutorCallTest, EachCallSeesARunOfItsOwnAndTheExecutorRestsInBetween) {
  const TimePoint began = executor_.now();
  beside_executor([this] {
    for (int i = 1; i <= 5; ++i) {
      EXPECT_TRUE(call_.run(1min));
      EXPECT_EQ(runs_, i);
    }
  });
  EXPECT_GE(executor_.now() - began, 4 * 20ms);
}

TEST_F(ExecutorCallTest, CallsFailAtOnceWhileARunIsOverdueAndSucceedAfterIt) {
  EXPECT_FALSE(call_.run(1ms));
  EXPECT_FALSE(call_.run(24h));
  beside_executor([] {});
  EXPECT_EQ(runs_, 1);
  beside_executor([this] { EXPECT_TRUE(call_.run(1min)); });
  EXPECT_EQ(runs_, 2);
}

TEST_F(ExecutorCallTest, CloseEndsTheWaitAndTheJobDoesNotRun) {
  std::thread caller([this] { EXPECT_FALSE(call_.run(24h)); });
  std::this_thread::sleep_for(10ms);
  call_.close();
  caller.join();
  beside_executor([] {});
  EXPECT_EQ(runs_, 0);
}

}  // namespace
}  // namespace plumeria::os
