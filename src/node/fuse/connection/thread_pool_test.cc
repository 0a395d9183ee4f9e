#include "node/fuse/connection/thread_pool.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>
#include <latch>
#include <set>

namespace plumeria::fuse::thread_pool_test {
namespace {

constexpr std::size_t threads_kept = 2, many = 20;

// Every call blocks until the last one has begun, as invalidations do that wait for a reply which
// waits for a later invalidation. Returns the threads that they ran on.
std::set<std::uint32_t> run_calls_that_wait_for_the_last(os::RealExecutor& executor,
                                                         ThreadPool& pool) {
  std::latch begun(many);
  std::vector<std::shared_ptr<BlockingCall>> calls;
  for (std::size_t i = 0; i < many; ++i) {
    calls.push_back(pool.start([&begun] {
      begun.arrive_and_wait();
      return ::gettid();
    }));
  }
  std::set<std::uint32_t> threads;
  for (const auto& call : calls) threads.insert(executor.run_until_done(ThreadPool::finish(call)));
  return threads;
}

TEST(ThreadPoolTest, ABlockedCallIsSeenToSleep) {
  os::RealExecutor executor;
  ThreadPool pool(executor, threads_kept, {});
  std::latch released(1);
  const auto call = pool.start([&released] {
    released.wait();
    return EBUSY;
  });
  while (call->asleep_for(executor.now()) < 5ms) std::this_thread::sleep_for(1ms);
  released.count_down();
  EXPECT_EQ(executor.run_until_done(ThreadPool::finish(call)), EBUSY);
  EXPECT_EQ(call->asleep_for(executor.now()), Duration::zero());
}

TEST(ThreadPoolTest, ACallRunsAlthoughAllThreadsAreBlocked) {
  os::RealExecutor executor;
  ThreadPool pool(executor, threads_kept, {});
  EXPECT_EQ(run_calls_that_wait_for_the_last(executor, pool).size(), many);
}

TEST(ThreadPoolTest, ExtraThreadsEndWhenIdleAndComeBackWhenNeeded) {
  os::RealExecutor executor;
  ThreadPool pool(executor, threads_kept, {});
  std::set<std::uint32_t> threads = run_calls_that_wait_for_the_last(executor, pool);
  while (threads.size() > threads_kept) {
    std::this_thread::sleep_for(10ms);
    std::erase_if(threads, [](std::uint32_t thread) {
      return !std::filesystem::exists("/proc/self/task/" + std::to_string(thread));
    });
  }
  EXPECT_EQ(threads.size(), threads_kept);
  EXPECT_EQ(run_calls_that_wait_for_the_last(executor, pool).size(), many);
}

}  // namespace
}  // namespace plumeria::fuse::thread_pool_test
