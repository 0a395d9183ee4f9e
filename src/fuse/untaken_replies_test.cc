#include "fuse/untaken_replies.h"

#include <gtest/gtest.h>

namespace plumeria::fuse::untaken_replies_test {
namespace {

constexpr fs::InodeNumber file{5}, other{6};
constexpr TimePoint now{1s};

struct UntakenRepliesTest : testing::Test {
  std::map<std::uint32_t, Taken> threads;  // Whoever is not named has not run.
  std::size_t looks = 0;
  UntakenReplies replies{[this](std::uint32_t thread) {
    ++looks;
    return threads[thread];
  }};
};

TEST_F(UntakenRepliesTest, AReplyCountsUntilAllWhoWereSentOneHaveRun) {
  replies.sent(now, 7, file);
  replies.sent(now, 8, file);
  EXPECT_FALSE(replies.any(now, other));
  threads[7] = Taken::yes;
  EXPECT_TRUE(replies.any(now + 1h, file));
  threads[8] = Taken::soon;
  EXPECT_TRUE(replies.any(now, file));
  EXPECT_FALSE(replies.any(now, file));  // It was seen to run twice.
}

TEST_F(UntakenRepliesTest, WhoIsHeardFromNeedsNoLook) {
  replies.sent(now, 7, file);
  replies.sent(now, 7, other);
  replies.heard_from(7);
  EXPECT_FALSE(replies.any(now, file));
  EXPECT_FALSE(replies.any(now, other));
  EXPECT_EQ(looks, 0u);
}

TEST_F(UntakenRepliesTest, OneInodeOfAListingIsForgottenAlone) {
  replies.sent(now, 7, file);
  replies.sent(now, 7, other);
  replies.forget(file);
  EXPECT_FALSE(replies.any(now, file));
  EXPECT_TRUE(replies.any(now, other));
}

TEST_F(UntakenRepliesTest, WhoCannotBeSeenCountsForASecondAtLeast) {
  replies.sent(now + 999ms, 0, file);
  replies.heard_from(0);  // That may be somebody else.
  EXPECT_TRUE(replies.any(now + 1999ms, file));
  EXPECT_FALSE(replies.any(now + 2s, file));
}

TEST_F(UntakenRepliesTest, WhoRunsMustGetAheadIfThatCanBeSeen) {
  Duration ran = 1s;
  UntakenReplies strict([](std::uint32_t) { return Taken::soon; },
                        [&](std::uint32_t) { return ran; });
  replies.sent(now, 7, file);
  strict.count_for(other, replies, file);
  for (int look = 0; look < 3; ++look) EXPECT_TRUE(strict.any(now, other));
  ran += 10ms;
  EXPECT_FALSE(strict.any(now, other));
}

}  // namespace
}  // namespace plumeria::fuse::untaken_replies_test
