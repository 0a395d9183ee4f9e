#include "runtime/os/loop/nested_executor.h"

#include <gtest/gtest.h>

#include <future>
#include <numeric>
#include <thread>
#include <vector>

namespace plumeria::os::nested_executor_test {
namespace {

class NestedExecutorTest : public testing::Test {
 protected:
  // Blocks the inner executor until the outer one has called `meanwhile` from a timer.
  bool block_until(Callback meanwhile, Callback afterwards) {
    std::promise<void> called;
    return outer_.run_until_done(nested_.run([&] {
      outer_.post_from_any_thread([&] {
        outer_.at(outer_.now() + 1ms, [&] {
          meanwhile();
          called.set_value();
        });
      });
      const bool was_called = called.get_future().wait_for(60s) == std::future_status::ready;
      afterwards();
      return Task<bool>::ready(was_called);
    }));
  }

  RealExecutor outer_, inner_;
  ThreadPool pool_{inner_, 2};
  NestedExecutor nested_{outer_, inner_};
};

TEST_F(NestedExecutorTest, TheOuterExecutorRunsEachTimeTheInnerOneBlocks) {
  for (int round = 0; round < 3; ++round) {
    EXPECT_TRUE(block_until([this] { EXPECT_FALSE(nested_.is_inner_paused()); }, [] {}));
    EXPECT_TRUE(nested_.is_inner_paused());
    std::this_thread::sleep_for(round * 30ms);  // The standby thread falls asleep.
  }
}

TEST_F(NestedExecutorTest, TheInnerExecutorCanPauseTheOuterOne) {
  bool has_run = false;
  const auto pause = [&] {
    nested_.pause_outer();
    outer_.post([&] { has_run = true; });
    std::this_thread::sleep_for(50ms);
    EXPECT_FALSE(has_run);
  };
  EXPECT_TRUE(block_until([] {}, pause));
  EXPECT_TRUE(has_run);
}

TEST_F(NestedExecutorTest, CallsBeginInOrderOnTheMainThreadWhetherTheyBlockOrNot) {
  struct Caller {
    static Task<int> call(RealExecutor* outer, TimePoint when, Task<int> task) {
      co_await sleep_until(*outer, when);
      co_return co_await task;
    }
  };
  std::vector<int> numbers(500), begun;
  std::iota(numbers.begin(), numbers.end(), 0);
  std::vector<Task<int>> calls;
  const TimePoint start = outer_.now() + 10ms;
  for (const int number : numbers) {
    Task<int> call = nested_.run([this, &begun, number, main = std::this_thread::get_id()] {
      EXPECT_EQ(std::this_thread::get_id(), main);
      begun.push_back(number);
      if (number % 100 == 0) std::this_thread::sleep_for(30ms);
      return pool_.run([number] { return number; });
    });
    calls.push_back(Caller::call(&outer_, start + number * 500us, std::move(call)));
  }
  EXPECT_EQ(outer_.run_until_done(gather(outer_, std::move(calls))), numbers);
  EXPECT_EQ(begun, numbers);
}

}  // namespace
}  // namespace plumeria::os::nested_executor_test
