#include "node/snapdir/open_snapshots.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "node/snapdir/test_snapshot_store.h"

namespace plumeria::snapdir {
namespace {

class OpenSnapshotsTest : public testing::Test {
 protected:
  Status use(disk::SnapshotId id, Status answer = {}) {
    return store_.finish(
        open_.run(id, [answer](OpenSnapshot&) { return Task<Status>::ready(answer); }));
  }
  Task<Status> work_for(Duration time) {
    co_await sleep_until(store_.executor, store_.executor.now() + time);
    co_return Status();
  }
  Task<void> use_for(disk::SnapshotId id, Duration time) {
    const auto call = [this, time](OpenSnapshot&) { return work_for(time); };
    const Status done = co_await open_.run(id, call);
    EXPECT_TRUE(done);
  }
  void wait(Duration time) { store_.executor.advance(time); }

  FakeSnapshotStore store_;
  const disk::SnapshotId monday_ = store_.create("monday");
  OpenSnapshots open_{store_, store_.executor, store_.executor};
  TaskScope tasks_;
};

TEST_F(OpenSnapshotsTest, CallersThatComeTogetherShareOneOpen) {
  EXPECT_EQ(store_.opens, 0);
  for (int i = 0; i < 3; ++i) tasks_.spawn(use_for(monday_, 1ms));
  wait(1s);
  EXPECT_EQ(tasks_.running(), 0u);
  EXPECT_EQ(store_.opens, 1);
}

TEST_F(OpenSnapshotsTest, IsClosedWhenIdleAndOpenedAgainByTheNextUse) {
  for (int i = 0; i < 3; ++i) {
    EXPECT_TRUE(use(monday_));
    wait(OpenSnapshots::idle_timeout - 1s);
  }
  EXPECT_THAT(store_.are_open, testing::ElementsAre(monday_));
  wait(1s);
  EXPECT_THAT(store_.are_open, testing::IsEmpty());
  EXPECT_TRUE(use(monday_));
  EXPECT_EQ(store_.opens, 2);
}

TEST_F(OpenSnapshotsTest, StaysOpenDuringASlowOperation) {
  EXPECT_TRUE(use(monday_));
  tasks_.spawn(use_for(monday_, 1h));
  wait(1h + 1s);
  EXPECT_THAT(store_.are_open, testing::ElementsAre(monday_));
  wait(OpenSnapshots::idle_timeout);
  EXPECT_THAT(store_.are_open, testing::IsEmpty());
}

TEST_F(OpenSnapshotsTest, OnlyTheMostRecentlyUsedStayOpenForLong) {
  for (int i = 0; i < 20; ++i) {
    EXPECT_TRUE(use(store_.create("other")));
    EXPECT_TRUE(use(monday_));
  }
  wait(OpenSnapshots::surplus_timeout);
  EXPECT_EQ(store_.are_open.size(), OpenSnapshots::kept_max);
  EXPECT_TRUE(store_.are_open.contains(monday_));
  wait(OpenSnapshots::idle_timeout);
  EXPECT_EQ(open_.size(), 0u);
}

TEST_F(OpenSnapshotsTest, AFailedOpenIsTriedAgain) {
  store_.is_broken = true;
  EXPECT_EQ(use(monday_).error().code, Errc::io);
  EXPECT_EQ(open_.size(), 0u);
  store_.is_broken = false;
  EXPECT_TRUE(use(monday_));
}

TEST_F(OpenSnapshotsTest, ADeletedSnapshotIsStaleWhetherItIsOpenOrNot) {
  EXPECT_EQ(use(monday_, fail(Errc::io)).error().code, Errc::io);
  store_.remove(monday_);
  store_.create("monday");
  EXPECT_EQ(use(monday_, fail(Errc::io)).error().code, Errc::stale);
  wait(OpenSnapshots::idle_timeout);
  EXPECT_EQ(use(monday_).error().code, Errc::stale);
}

TEST_F(OpenSnapshotsTest, AnOperationThatMeetsARevokeIsRepeated) {
  int calls = 0;
  const auto call = [&calls](OpenSnapshot&) {
    return Task<Status>::ready(++calls < 3 ? Status(fail(Errc::again)) : Status());
  };
  EXPECT_TRUE(store_.finish(open_.run(monday_, call)));
  EXPECT_EQ(calls, 3);
}

}  // namespace
}  // namespace plumeria::snapdir
