#include "node/fuse/cache/policy/size_belief.h"

#include <gtest/gtest.h>

namespace plumeria::fuse::size_belief_test {
namespace {

bool is_surely(const SizeBelief& belief, std::uint64_t size) {
  return !belief.may_be_less_than(size) && !belief.may_be_more_than(size);
}

TEST(SizeBeliefTest, TheFirstReplyIsBelieved) {
  const SizeBelief belief(100);
  EXPECT_TRUE(is_surely(belief, 100));
}

TEST(SizeBeliefTest, ALaterReplyMayBeIgnored) {
  SizeBelief belief(100);
  belief.told(300);
  EXPECT_TRUE(belief.may_be_less_than(300));
  EXPECT_FALSE(belief.may_be_less_than(100));
  EXPECT_TRUE(belief.may_be_more_than(100));
}

TEST(SizeBeliefTest, TheNextRequestOfAThreadShowsThatItTookItsReply) {
  SizeBelief belief(100);
  belief.will_be(7, 50);
  belief.heard_from(8);
  EXPECT_TRUE(belief.may_be_more_than(50));
  belief.heard_from(7);
  EXPECT_TRUE(is_surely(belief, 50));
}

TEST(SizeBeliefTest, AWriteBeforeTheEndChangesNothing) {
  SizeBelief belief(100);
  belief.will_be_at_least(7, 60);
  EXPECT_TRUE(is_surely(belief, 100));
  belief.will_be_at_least(7, 160);
  EXPECT_TRUE(belief.may_be_less_than(160));
  belief.heard_from(7);
  EXPECT_TRUE(is_surely(belief, 160));
}

TEST(SizeBeliefTest, IsSettledWhenTheSizeIsKnownAndNobodySetsIt) {
  SizeBelief belief(100);
  EXPECT_EQ(belief.settled(), 100u);
  belief.will_be(7, 100);
  EXPECT_EQ(belief.settled(), std::nullopt);
  belief.heard_from(7);
  EXPECT_EQ(belief.settled(), 100u);
  belief.told(200);
  EXPECT_EQ(belief.settled(), std::nullopt);
}

TEST(SizeBeliefTest, WhatWasSeenIsSure) {
  SizeBelief belief(100);
  belief.told(300);
  belief.is(200);
  EXPECT_TRUE(is_surely(belief, 200));
}

TEST(SizeBeliefTest, AThreadMayStillChangeWhatWasSeen) {
  SizeBelief belief(100);
  belief.will_be(7, 50);
  belief.is(100);
  EXPECT_TRUE(belief.may_be_less_than(100));
  belief.heard_from(7);
  EXPECT_TRUE(is_surely(belief, 50));
}

TEST(SizeBeliefTest, WhatComesBeforeAThreadRunsCountsToo) {
  SizeBelief belief(100);
  belief.will_be_at_least(7, 200);
  belief.told(150);
  belief.told(300);
  belief.heard_from(7);
  EXPECT_TRUE(belief.may_be_less_than(200));
  EXPECT_TRUE(belief.may_be_more_than(200));
  belief.has_grown(belief.begins_to_grow(300));
  EXPECT_TRUE(is_surely(belief, 300));
}

TEST(SizeBelief, GrowthThatMeetsATruncationMayHaveComeFirstOrLast) {
  for (const bool truncation_is_answered_first : {false, true}) {
    SizeBelief belief(100);
    if (truncation_is_answered_first) belief.will_be(7, 50);
    const SizeBelief::Growth growth = belief.begins_to_grow(300);
    if (!truncation_is_answered_first) belief.will_be(7, 50);
    belief.heard_from(7);
    belief.has_grown(growth);
    EXPECT_TRUE(belief.may_be_less_than(51));
    EXPECT_TRUE(belief.may_be_more_than(299));
  }
}

TEST(SizeBelief, WhatIsSeenAfterBothTellsWhichCameLast) {
  for (const std::uint64_t seen : {50, 300}) {
    SizeBelief belief(100);
    const SizeBelief::Growth growth = belief.begins_to_grow(300);
    belief.will_be(7, 50);
    belief.has_grown(growth);
    belief.is(seen);
    EXPECT_EQ(belief.may_be_more_than(50), seen == 300);
    belief.heard_from(7);
    EXPECT_EQ(belief.most(), seen);
    EXPECT_EQ(belief.least(), 50u);
  }
}

}  // namespace
}  // namespace plumeria::fuse::size_belief_test
