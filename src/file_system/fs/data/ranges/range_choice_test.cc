#include "file_system/fs/data/ranges/range_choice.h"

#include <gtest/gtest.h>

#include <vector>

namespace plumeria::fs::range_choice_test {
namespace {

class RangeChoiceTest : public testing::Test {
 protected:
  // The store's clock is ahead of this machine's by an odd amount.
  std::int64_t store_time() const { return (now_.time_since_epoch() + 64s + 300ms).count(); }
  bool wants(bool has_ranges = false) const { return choice_.wants_ranges(now_, has_ranges); }
  void hold_lock_for(Duration time) {
    const TimePoint granted_at = now_;
    now_ += time;
    choice_.lock_revoked(now_, granted_at);
  }
  void lose(int times, bool was_used) {
    for (int i = 0; i < times; ++i) choice_.ranges_lost(now_, store_time(), was_used);
  }
  // Returns the store's time, in whole seconds, at which ranges are wanted again.
  std::int64_t end_of_pause() {
    while (!wants(/*has_ranges=*/true)) now_ += 100ms;
    EXPECT_EQ(store_time() % 1'000'000'000, 0);
    return store_time() / 1'000'000'000;
  }

  RangeChoice choice_;
  TimePoint now_{};
};

TEST_F(RangeChoiceTest, TheSecondRevokeStartsRangesHoweverLongTheLockWasAway) {
  hold_lock_for(10ms);
  EXPECT_FALSE(wants());
  now_ += 30s;
  hold_lock_for(10ms);
  EXPECT_TRUE(wants());
}

TEST_F(RangeChoiceTest, WritersOfALargeFileStartRangesAtTheFirstRevoke) {
  choice_.lock_revoked(now_, now_ - 1s, /*is_first_sign_enough=*/true);
  EXPECT_FALSE(choice_.wants_ranges(now_, /*has_ranges=*/false, /*is_write=*/true));
  choice_ = {};
  choice_.lock_revoked(now_, now_ - 10ms, /*is_first_sign_enough=*/true);
  EXPECT_TRUE(choice_.wants_ranges(now_, /*has_ranges=*/false, /*is_write=*/true));
  EXPECT_FALSE(wants());
}

TEST_F(RangeChoiceTest, ALockThatStaysForASecondIsNotContended) {
  hold_lock_for(10ms);
  hold_lock_for(1s);
  EXPECT_FALSE(wants());
}

TEST_F(RangeChoiceTest, ADowngradeAndTheReleaseOfTheSameGrantCountOnce) {
  choice_.lock_revoked(now_ + 1ms, now_);
  choice_.lock_revoked(now_ + 2ms, now_);
  EXPECT_FALSE(wants());
}

TEST_F(RangeChoiceTest, AMountKeepsUsingTheRangesThatItHasWhenTheContentionIsOver) {
  hold_lock_for(10ms);
  hold_lock_for(10ms);
  now_ += 10s;
  EXPECT_TRUE(wants(/*has_ranges=*/true));
  EXPECT_FALSE(wants(/*has_ranges=*/false));
}

TEST_F(RangeChoiceTest, MoreThanEightLossesInASecondEndTheRanges) {
  lose(8, /*was_used=*/true);
  now_ += 1s;
  lose(8, /*was_used=*/true);
  EXPECT_TRUE(wants());
  lose(1, /*was_used=*/true);
  EXPECT_FALSE(wants(/*has_ranges=*/true));
}

TEST_F(RangeChoiceTest, BytesThatWereNotInUseCountForLess) {
  lose(64, /*was_used=*/false);
  EXPECT_TRUE(wants());
  lose(1, /*was_used=*/false);
  EXPECT_FALSE(wants());
}

TEST_F(RangeChoiceTest, PausesDoubleAndEndAtTheSameTimesOnAllMounts) {
  std::vector<std::int64_t> ends;
  for (int i = 0; i < 7; ++i) {
    lose(9, /*was_used=*/true);
    ends.push_back(end_of_pause());
  }
  EXPECT_EQ(ends, (std::vector<std::int64_t>{65, 66, 68, 72, 80, 96, 112}));
  now_ += 16s;
  lose(9, /*was_used=*/true);
  EXPECT_EQ(end_of_pause(), 129);
}

}  // namespace
}  // namespace plumeria::fs::range_choice_test
