#include "fuse/notifier.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <latch>
#include <set>

namespace plumeria::fuse::notifier_test {
namespace {

constexpr std::size_t threads_kept = 2, many = 20;

int send_nothing(ByteView) { return 0; }

// Every job blocks until the last one has begun, as invalidations do that wait for a reply which
// waits for a later invalidation. Returns the threads that they ran on.
std::set<std::uint32_t> run_jobs_that_wait_for_the_last(os::RealExecutor& executor,
                                                        Notifier& notifier) {
  std::latch begun(many);
  std::vector<Notifier::JobPointer> jobs;
  for (std::size_t i = 0; i < many; ++i) {
    jobs.push_back(notifier.start([&begun] { begun.arrive_and_wait(); },
                                  [&] {
                                    if (notifier.running() == 0) executor.stop();
                                  }));
  }
  executor.run();
  std::set<std::uint32_t> threads;
  for (const Notifier::JobPointer& job : jobs) threads.insert(Notifier::thread(*job));
  return threads;
}

TEST(NotifierTest, AJobRunsAlthoughAllThreadsAreBlocked) {
  os::RealExecutor executor;
  Notifier notifier(executor, send_nothing, threads_kept);
  EXPECT_EQ(run_jobs_that_wait_for_the_last(executor, notifier).size(), many);
}

TEST(NotifierTest, ExtraThreadsEndWhenIdleAndComeBackWhenNeeded) {
  os::RealExecutor executor;
  Notifier notifier(executor, send_nothing, threads_kept);
  std::set<std::uint32_t> threads = run_jobs_that_wait_for_the_last(executor, notifier);
  while (threads.size() > threads_kept) {
    std::this_thread::sleep_for(10ms);
    std::erase_if(threads, [](std::uint32_t thread) {
      return !std::filesystem::exists("/proc/self/task/" + std::to_string(thread));
    });
  }
  EXPECT_EQ(threads.size(), threads_kept);
  EXPECT_EQ(run_jobs_that_wait_for_the_last(executor, notifier).size(), many);
}

}  // namespace
}  // namespace plumeria::fuse::notifier_test
