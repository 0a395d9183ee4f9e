#include "lock_service/clerk/locks/deltas.h"

#include <gtest/gtest.h>

#include "runtime/base/testing/test_executor.h"

namespace plumeria::clerk::deltas_test {
namespace {

constexpr lock::LockName name{lock::LockClass::inode, 7};

class DeltasTest : public ::testing::Test, DeltaHandler {
 protected:
  DeltasTest() {
    clock_.advance(10s);
    deltas_.set_handler(this);
  }

  void grant(std::uint64_t base, std::uint64_t serial, Duration age = {}) {
    deltas_.granted(
        {.name = name, .delta = lock::Delta{.base = base, .serial = serial, .age = age}});
  }
  lock::Request request(lock::LockName which = name) const {
    lock::Request item{.name = which};
    deltas_.complete(item);
    return item;
  }
  lock::Release release(bool ends_hold) {
    lock::Release item{.name = name};
    deltas_.complete(item, ends_hold);
    return item;
  }

  ManualExecutor clock_;
  Deltas deltas_{clock_};

 private:
  void received(lock::LockName, const lock::InodeImage*) override {}
  bool would_send(lock::LockName) override { return true; }
  void recalled(lock::LockName) override {}
};

TEST_F(DeltasTest, OnlyRequestsForInodesHaveTheFeatureBitAndOnlyWithAHandler) {
  EXPECT_TRUE(request().takes_delta);
  EXPECT_FALSE(request({lock::LockClass::open, 7}).takes_delta);
  deltas_.set_handler(nullptr);
  EXPECT_FALSE(request().takes_delta);
}

TEST_F(DeltasTest, EveryMessageCarriesTheCopyWithItsPresentAge) {
  grant(5, 1, 100ms);
  clock_.advance(20ms);
  const lock::Delta aged{.base = 5, .serial = 1, .age = 120ms};
  EXPECT_EQ(release(/*ends_hold=*/true).delta, aged);
  EXPECT_EQ(release(/*ends_hold=*/false).delta, aged);
  EXPECT_EQ(request().delta, aged);
  EXPECT_EQ(deltas_.report().at(0).delta, aged);
  EXPECT_EQ(deltas_.sent(), 1u);
}

TEST_F(DeltasTest, TheTimeInMessagesCountsWhenADeltaOfTheSameBaseComesBack) {
  grant(5, 1);
  clock_.advance(300ms);
  grant(5, 2, 10ms);
  EXPECT_EQ(request().delta.value().age, 300ms);
  grant(6, 3, 10ms);
  EXPECT_EQ(request().delta.value().age, 10ms);
}

TEST_F(DeltasTest, AnOlderDeltaDoesNotReplaceTheCopy) {
  grant(5, 2);
  grant(5, 1);
  EXPECT_EQ(request().delta.value().serial, 2u);
}

TEST_F(DeltasTest, OnlyTheReleaseAfterTheWriteBackSaysThatACopyIsVoid) {
  grant(5, 1);
  deltas_.drop(name);
  EXPECT_FALSE(request().delta.has_value());
  EXPECT_EQ(release(/*ends_hold=*/false).version, 0u);
  EXPECT_EQ(release(/*ends_hold=*/true).version, 6u);
  EXPECT_EQ(release(/*ends_hold=*/true).version, 0u);
}

}  // namespace
}  // namespace plumeria::clerk::deltas_test
