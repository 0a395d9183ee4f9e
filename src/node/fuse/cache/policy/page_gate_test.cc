#include "node/fuse/cache/policy/page_gate.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace plumeria::fuse::page_gate_test {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;
using Verdict = PageGate::Verdict;

DataRequest request(std::uint64_t unique, DataKind kind, std::uint64_t begin, std::uint64_t end) {
  DataRequest r;
  r.unique = unique;
  r.kind = kind;
  r.range = {begin, end};
  return r;
}

TEST(PageGateTest, PagesThatRequestsHaveLockedCanBeLeftOut) {
  PageGate gate;
  const DataRequest read = request(1, DataKind::read, 4096, 8192);
  gate.arrives(read);
  gate.arrives(request(2, DataKind::write, 20'000, 20'010));
  EXPECT_THAT(gate.invalidate_around_requests(),
              ElementsAre(Range{0, 4096}, Range{8192, 16384}, Range{20480, Range::no_end}));
  EXPECT_THAT(gate.cached_under_requests(), ElementsAre(Range{16384, 20480}));
  EXPECT_TRUE(gate.reading());
  gate.replying(read);
  EXPECT_FALSE(gate.reading());
}

TEST(PageGateTest, ALateDropFillsNoPagesWhileAReadHoldsItUp) {
  PageGate gate;
  const DataRequest running = request(1, DataKind::read, 0, 4096);
  gate.arrives(running);
  gate.hold();
  gate.begin_forgetting();
  gate.set_late(true);
  EXPECT_EQ(gate.arrives(request(2, DataKind::read, 4096, 8192)), Verdict::keep);
  EXPECT_THAT(gate.blocked(), IsEmpty());
  gate.replying(running);
  EXPECT_THAT(gate.blocked(), ElementsAre(2));
}

TEST(PageGateTest, ForgettingAnswersReadsAgainWhenARevokeBesideItIsOver) {
  PageGate gate;
  gate.hold();
  gate.begin_forgetting();
  gate.hold();
  gate.begin_drop(false, false);
  EXPECT_EQ(gate.arrives(request(1, DataKind::read, 0, 4096)), PageGate::Verdict::keep);
  EXPECT_TRUE(gate.blocked().empty());
  gate.end_drop();
  EXPECT_TRUE(gate.release().empty());
  EXPECT_THAT(gate.blocked(), ElementsAre(1));
}

TEST(PageGateTest, AKilledReadNoLongerSparesItsPageAnInvalidation) {
  PageGate gate;
  gate.hold();
  gate.begin_drop(true, true);
  const DataRequest answered = request(1, DataKind::read, 0, 4096);
  gate.arrives(answered);
  EXPECT_THAT(gate.blocked(), ElementsAre(1));
  EXPECT_FALSE(gate.killed(1));
  gate.replying(answered);
  EXPECT_EQ(gate.arrives(request(2, DataKind::read, 0, 4096)), Verdict::keep);
  EXPECT_TRUE(gate.killed(2));
  EXPECT_THAT(gate.next_round(), ElementsAre(Range{0, 4096}));
  gate.end_drop();
  EXPECT_THAT(gate.release(), IsEmpty());
  EXPECT_TRUE(gate.quiet());
}

TEST(PageGateTest, AQuietOneIsRememberedInShort) {
  PageGate gate;
  const DataRequest read = request(1, DataKind::read, 4096, 10'000);
  gate.arrives(read);
  EXPECT_FALSE(gate.memory());
  gate.replying(read);
  gate.disturb();
  ASSERT_TRUE(gate.memory());
  PageGate again(*gate.memory());
  EXPECT_TRUE(again.may_have_cached({4096, 12'288}));
  EXPECT_FALSE(again.may_have_cached({0, 4096}));
  EXPECT_FALSE(again.may_have_cached({12'288, Range::no_end}));
  const DataRequest write = request(2, DataKind::write, 4096, 8192);  // It was disturbed.
  EXPECT_EQ(again.invalidate_before_reply(write, write.range).size(), 1u);
  again.hold();
  EXPECT_FALSE(again.memory());
}

TEST(PageGateTest, PagesThatAreNoSingleRangeAreNotRememberedInShort) {
  PageGate gate;
  for (std::uint64_t page : {0, 2}) {
    const DataRequest read = request(page, DataKind::read, page * 4096, page * 4096 + 1);
    gate.arrives(read);
    gate.replying(read);
  }
  EXPECT_FALSE(gate.memory());
}

TEST(PageGateTest, UnderASharedLockOnlyReadsAreAnswered) {
  PageGate gate;
  gate.hold();
  gate.begin_drop(true, false);
  gate.begin_invalidation(true);
  gate.arrives(request(1, DataKind::write, 100, 200));
  gate.arrives(request(2, DataKind::truncate, 0, Range::no_end));
  gate.arrives(request(3, DataKind::read, 4096, 8192));
  EXPECT_THAT(gate.blocked(), ElementsAre(3));
  EXPECT_THAT(gate.blocked(), IsEmpty());
}

// A mapping could store into a page that a READ has filled. Invalidating that page would then wait
// for its write-back, which cannot be answered under a shared lock.
TEST(PageGateTest, UnderASharedLockWithAWriterNoReadIsAnswered) {
  PageGate gate;
  gate.hold();
  gate.arrives(request(1, DataKind::write, 100, 200));
  gate.arrives(request(2, DataKind::read, 0, 4096));
  EXPECT_THAT(gate.begin_drop(false, false), IsEmpty());
  gate.arrives(request(3, DataKind::read, 4096, 8192));
  EXPECT_FALSE(gate.may_read());
  EXPECT_THAT(gate.blocked(), IsEmpty());
  EXPECT_THAT(gate.blocked_reads(), IsEmpty());
  EXPECT_THAT(gate.begin_invalidation(false), IsEmpty());
  gate.end_drop();
  EXPECT_THAT(gate.release(), ElementsAre(1, 2, 3));
}

// The kernel has copied a WRITE's bytes into a page that has been invalidated since. If the READ
// that refills the page were answered first, the page would have the old bytes. A store into it
// would then write them back over the new ones.
TEST(PageGateTest, AReadWaitsForTheWriteThatChangesItsPage) {
  PageGate gate;
  const DataRequest write = request(5, DataKind::write, 100, 200);
  EXPECT_EQ(gate.arrives(request(4, DataKind::read, 0, 4096)), Verdict::run);
  EXPECT_EQ(gate.arrives(write), Verdict::run);
  EXPECT_EQ(gate.arrives(request(6, DataKind::read, 0, 8192)), Verdict::keep);
  EXPECT_EQ(gate.arrives(request(7, DataKind::read, 4096, 8192)), Verdict::run);
  gate.withdrawn(write);
  EXPECT_EQ(gate.arrives(request(8, DataKind::read, 0, 4096)), Verdict::keep);
  EXPECT_EQ(gate.arrives(write), Verdict::run);
  EXPECT_THAT(gate.written(write), ElementsAre(6, 8));
  EXPECT_EQ(gate.arrives(request(6, DataKind::read, 0, 8192)), Verdict::run);
}

TEST(PageGateTest, AReadWaitsForItsWriteAlsoDuringARevoke) {
  PageGate gate;
  gate.hold();
  const DataRequest write = request(1, DataKind::write, 100, 200);
  gate.arrives(write);
  gate.arrives(request(2, DataKind::read, 0, 4096));
  gate.arrives(request(3, DataKind::read, 4096, 8192));
  EXPECT_THAT(gate.begin_drop(true, true), ElementsAre(3, 1));
  EXPECT_THAT(gate.written(write), ElementsAre(2));
  gate.begin_invalidation(true);
  const DataRequest next = request(4, DataKind::write, 100, 200);
  gate.arrives(next);
  gate.arrives(request(5, DataKind::read, 0, 4096));
  EXPECT_THAT(gate.seen_writes(), ElementsAre(4));
  EXPECT_THAT(gate.written(next), IsEmpty());
  EXPECT_THAT(gate.blocked(), ElementsAre(5));
}

TEST(PageGateTest, RunsEverythingWithoutARevoke) {
  PageGate gate;
  EXPECT_EQ(gate.arrives(request(1, DataKind::read, 0, 4096)), Verdict::run);
  EXPECT_EQ(gate.arrives(request(2, DataKind::write, 0, 4096)), Verdict::run);
}

TEST(PageGateTest, KeepsRequestsFromHoldToRelease) {
  PageGate gate;
  gate.hold();
  EXPECT_EQ(gate.arrives(request(1, DataKind::read, 0, 4096)), Verdict::keep);
  EXPECT_EQ(gate.arrives(request(2, DataKind::truncate, 0, 4096)), Verdict::keep);
  EXPECT_THAT(gate.release(), ElementsAre(1, 2));
  EXPECT_EQ(gate.arrives(request(1, DataKind::read, 0, 4096)), Verdict::run);
}

TEST(PageGateTest, MappedDirtyPagesRunAsSoonAsTheInvalidationDoes) {
  PageGate gate;
  gate.hold();
  EXPECT_EQ(gate.arrives(request(1, DataKind::writepage, 0, 4096)), Verdict::keep);
  EXPECT_THAT(gate.begin_drop(true, true), ElementsAre(1));
  EXPECT_EQ(gate.arrives(request(2, DataKind::writepage, 0, 4096)), Verdict::run_under_revoke);
}

// The kernel ignores the size in a reply if an invalidation came between the request and the reply.
TEST(PageGateTest, WhatTellsSizesIsAnsweredBeforeTheInvalidation) {
  PageGate gate;
  gate.hold();
  EXPECT_EQ(gate.arrives(request(1, DataKind::read, 0, 4096)), Verdict::keep);
  EXPECT_EQ(gate.arrives(request(2, DataKind::attributes, 0, 0)), Verdict::keep);
  EXPECT_EQ(gate.arrives(request(3, DataKind::write, 0, 10)), Verdict::keep);
  EXPECT_THAT(gate.begin_drop(true, true), ElementsAre(2, 1, 3));
  EXPECT_EQ(gate.arrives(request(4, DataKind::attributes, 0, 0)), Verdict::run_under_revoke);
  EXPECT_EQ(gate.arrives(request(5, DataKind::read, 0, 4096)), Verdict::keep);
}

// A revoke may have no reason to invalidate the whole file. It must still invalidate the pages of
// the READs that it has answered itself.
TEST(PageGateTest, PagesOfReadsThatWereAnsweredFirstAreDroppedEvenIfOthersStay) {
  PageGate gate;
  gate.hold();
  const DataRequest read = request(1, DataKind::read, 4096, 8192);
  gate.arrives(read);
  EXPECT_THAT(gate.begin_drop(true, true), ElementsAre(1));
  gate.replying(read);
  EXPECT_THAT(gate.begin_invalidation(false), ElementsAre(Range{4096, 8192}));
  EXPECT_THAT(gate.next_round(), IsEmpty());
}

// If such a WRITE needed a further round, a caller that keeps writing a part of a page would keep
// the lock for ever. Each of its WRITEs would lock the page, block the round, be answered, and
// cause the next round.
TEST(PageGateTest, AWriteOfAPartNeedsNoFurtherRound) {
  PageGate gate;
  gate.hold();
  gate.begin_drop(true, true);
  EXPECT_THAT(gate.begin_invalidation(true), ElementsAre(Range()));
  const DataRequest part = request(1, DataKind::write, 0, 8);
  gate.arrives(part);
  EXPECT_THAT(gate.seen_writes(), ElementsAre(1));
  gate.replying(part);
  EXPECT_THAT(gate.next_round(), IsEmpty());
  const DataRequest whole = request(2, DataKind::write, 0, 4096 + 8);
  gate.arrives(whole);
  EXPECT_THAT(gate.blocked(), ElementsAre(2));
  gate.replying(whole);
  EXPECT_THAT(gate.next_round(), ElementsAre(Range{0, 4096}));
}

TEST(PageGateTest, AnswersReadsThenTruncatesThenWrites) {
  PageGate gate;
  gate.hold();
  gate.begin_drop(true, true);
  gate.begin_invalidation(true);
  gate.arrives(request(1, DataKind::write, 0, 100));
  gate.arrives(request(2, DataKind::truncate, 50, Range::no_end));
  gate.arrives(request(3, DataKind::read, 8192, 12288));
  gate.arrives(request(4, DataKind::read, 4096, 8192));
  EXPECT_THAT(gate.blocked(), ElementsAre(3, 4));
  EXPECT_THAT(gate.blocked(), ElementsAre(2));
  EXPECT_THAT(gate.blocked(), ElementsAre(1));
  EXPECT_THAT(gate.blocked(), IsEmpty());
}

TEST(PageGateTest, RepeatsWhatWasAnsweredWithoutPagesOfKeptReads) {
  PageGate gate;
  gate.hold();
  gate.begin_drop(true, true);
  gate.begin_invalidation(true);
  const DataRequest answered = request(1, DataKind::read, 0, 12288);
  gate.arrives(answered);
  EXPECT_THAT(gate.blocked(), ElementsAre(1));
  gate.replying(answered);
  gate.arrives(request(2, DataKind::read, 4096, 8192));
  gate.arrives(request(3, DataKind::write, 8192, 8200));
  EXPECT_THAT(gate.next_round(), ElementsAre(Range{0, 4096}, Range{8192, 12288}));
  EXPECT_THAT(gate.next_round(), IsEmpty());
}

TEST(PageGateTest, WriteThatMetNoInvalidationLeavesItsPagesAlone) {
  PageGate gate;
  const DataRequest read = request(1, DataKind::read, 0, 65536);
  gate.arrives(read);
  gate.replying(read);
  const DataRequest write = request(2, DataKind::write, 100, 200);
  gate.arrives(write);
  EXPECT_THAT(gate.invalidate_before_reply(write, write.range), IsEmpty());
}

// The kernel copies a WRITE's bytes into a page. The page is invalidated, and a READ refills it
// with the older bytes. Only then does the WRITE reach the file. Unless the page is invalidated
// again, it lacks the WRITE's bytes for good.
TEST(PageGateTest, WriteThatMetAnInvalidationDropsWhatReadsFilledMeanwhile) {
  PageGate gate;
  gate.hold();
  gate.begin_drop(true, true);
  gate.begin_invalidation(true);
  gate.next_round();
  gate.end_drop();
  gate.release();
  const DataRequest read = request(1, DataKind::read, 0, 4096);
  gate.arrives(read);
  gate.replying(read);
  const DataRequest write = request(2, DataKind::write, 0, 4096);
  gate.arrives(write);
  const auto own = gate.invalidate_before_reply(write, write.range);
  ASSERT_EQ(own.size(), 1u);
  EXPECT_EQ(own[0].range, (Range{0, 4096}));
  EXPECT_FALSE(own[0].may_wait_for_reply);
  gate.replying(write);
  const DataRequest next = request(3, DataKind::write, 0, 4096);
  gate.arrives(next);
  EXPECT_THAT(gate.invalidate_before_reply(next, next.range), IsEmpty());
}

TEST(PageGateTest, PartOfAPageThatNobodyReadIsLockedAndLeftAlone) {
  PageGate gate;
  gate.hold();
  gate.begin_drop(true, true);
  gate.begin_invalidation(true);
  gate.end_drop();
  gate.release();
  const DataRequest write = request(1, DataKind::write, 10, 20);
  gate.arrives(write);
  EXPECT_THAT(gate.invalidate_before_reply(write, write.range), IsEmpty());
}

TEST(PageGateTest, DisturbanceLastsWhileTheInvalidationRuns) {
  PageGate gate;
  gate.hold();
  gate.begin_drop(true, true);
  gate.begin_invalidation(true);
  const DataRequest read = request(1, DataKind::read, 0, 4096);
  gate.arrives(read);
  gate.blocked();
  gate.replying(read);
  const DataRequest first = request(2, DataKind::write, 0, 10);
  gate.arrives(first);
  gate.blocked();
  EXPECT_EQ(gate.invalidate_before_reply(first, first.range).size(), 1u);
  gate.replying(first);
  const DataRequest second = request(3, DataKind::write, 0, 10);
  gate.arrives(second);
  EXPECT_EQ(gate.invalidate_before_reply(second, second.range).size(), 1u);
}

TEST(PageGateTest, DirectWriteDropsThePagesWhereItWent) {
  PageGate gate;
  const DataRequest read = request(1, DataKind::read, 8192, 12288);
  gate.arrives(read);
  gate.replying(read);
  const DataRequest write = request(2, DataKind::direct_write, 100, 200);
  gate.arrives(write);
  const auto own = gate.invalidate_before_reply(write, {9000, 9100});
  ASSERT_EQ(own.size(), 1u);
  EXPECT_EQ(own[0].range, (Range{8192, 12288}));
  EXPECT_FALSE(own[0].may_wait_for_reply);
  EXPECT_THAT(gate.invalidate_before_reply(write, {20000, 20100}), IsEmpty());
}

TEST(PageGateTest, DirectWriteLeavesPagesOfBeforeItsHandleToTheKernel) {
  PageGate gate;
  gate.stored({0, 9000});
  const DataRequest write = request(1, DataKind::direct_write, 9000, 9100);
  EXPECT_EQ(gate.invalidate_before_reply(write, write.range).size(), 1u);
  gate.no_write_has_begun(/*drops_pages=*/true);
  EXPECT_THAT(gate.invalidate_before_reply(write, write.range), IsEmpty());
  EXPECT_EQ(gate.invalidate_before_reply(write, {4000, 4100}).size(), 1u);
  const DataRequest read = request(2, DataKind::read, 8192, 12288);
  gate.arrives(read);
  gate.replying(read);
  EXPECT_EQ(PageGate(*gate.memory()).invalidate_before_reply(write, write.range).size(), 1u);
}

TEST(PageGateTest, RelocatedAppendDropsBothPlaces) {
  PageGate gate;
  const DataRequest read = request(1, DataKind::read, 0, 4096);
  gate.arrives(read);
  gate.replying(read);
  const DataRequest write = request(2, DataKind::write, 100, 200);
  gate.arrives(write);
  const auto own = gate.invalidate_before_reply(write, {9000, 9100});
  ASSERT_EQ(own.size(), 2u);
  EXPECT_EQ(own[0].range, (Range{8192, 12288}));
  EXPECT_EQ(own[1].range, (Range{0, 4096}));
  EXPECT_TRUE(own[1].may_wait_for_reply);
}

}  // namespace
}  // namespace plumeria::fuse::page_gate_test
