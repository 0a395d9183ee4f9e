#include "fuse/onlookers.h"

#include <gtest/gtest.h>

#include <mutex>

namespace plumeria::fuse::onlookers_test {
namespace {

constexpr std::uint32_t in_exec = 1, other = 2;
std::mutex exec_lock;

bool see(std::uint32_t thread) {
  if (thread == in_exec) const std::lock_guard lock(exec_lock);
  return true;
}

// On a busy machine any look may come too late.
void look_until_seen(Onlookers& onlookers, std::uint32_t thread) {
  while (!onlookers.look(thread, see, false)) {
  }
}

TEST(OnlookersTest, ALookThatWaitsHoldsUpNeitherTheCallerNorOtherLooks) {
  Onlookers onlookers;
  exec_lock.lock();
  for (int i = 0; i < 100; ++i) EXPECT_FALSE(onlookers.look(in_exec, see, false));
  look_until_seen(onlookers, other);
  exec_lock.unlock();
  look_until_seen(onlookers, in_exec);
}

}  // namespace
}  // namespace plumeria::fuse::onlookers_test
