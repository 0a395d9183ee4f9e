#include "runtime/os/loop/spin_policy.h"

#include <gtest/gtest.h>

namespace plumeria::os {
namespace {

using namespace std::chrono_literals;

struct Life {
  SpinPolicy policy;
  TimePoint now{};
  Duration spun{};

  // Lets time pass in which there is nothing to do every 10 us, and looking for work takes so long.
  // How often it was looked for.
  int pass(Duration time, Duration looking, bool found) {
    int times = 0;
    for (const TimePoint end = now + time; now < end; now += 10us) {
      if (!policy.wants(now)) continue;
      ++times;
      policy.spun(now, now + looking, found);
      spun += looking;
      now += looking;
    }
    return times;
  }
};

TEST(SpinPolicyTest, GoesOnWhileItFindsWork) {
  Life life;
  EXPECT_EQ(life.pass(100ms, 10us, true), 5000);
}

TEST(SpinPolicyTest, TakesAHundredthOfACpuWhereThereIsNone) {
  Life life;
  life.pass(10s, 30us, false);
  EXPECT_LT(life.spun, 101ms);
  EXPECT_GT(life.spun, 90ms);
}

TEST(SpinPolicyTest, ComesBackSoonWhenThereIsWorkAgain) {
  Life life;
  life.pass(10s, 30us, false);
  life.pass(25ms, 10us, true);
  EXPECT_EQ(life.pass(100ms, 10us, true), 5000);
}

TEST(SpinPolicyTest, AShortPauseCostsNoLongRest) {
  Life life;
  life.pass(1ms, 50us, false);
  life.pass(2ms, 10us, true);
  EXPECT_EQ(life.pass(10ms, 10us, true), 500);
}

TEST(SpinPolicyTest, HalfOfTheTimeIsWorthIt) {
  Life life;
  for (int i = 0; i < 1000; ++i) {
    ASSERT_TRUE(life.policy.wants(life.now));
    life.policy.spun(life.now, life.now + 30us, i % 2 == 0);
    life.now += 40us;
  }
}

}  // namespace
}  // namespace plumeria::os
