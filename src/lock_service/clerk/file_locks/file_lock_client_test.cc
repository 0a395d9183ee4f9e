#include "lock_service/clerk/file_locks/file_lock_client.h"

#include <gtest/gtest.h>

namespace plumeria::clerk::file_lock_client_test {
namespace {

using lock::Mode;

class FileLockMarkTest : public ::testing::Test {
 protected:
  void begin_set(Mode mode) {
    client_.begin(lock::FileLockKind::set, {.inode = 1, .mode = mode}, false, 0, step_);
  }
  void answer(std::uint64_t call, FileLock lock = {}) {
    client_.answered({CallNumber{call}, lock::FileLockResult::ok, lock}, step_);
  }
  std::uint64_t mark() const { return client_.mark(step_.epoch); }
  std::uint64_t mark_of(std::uint64_t call) const {
    return lock::file_lock_mark(step_.epoch, CallNumber{call});
  }

  FileLockClient client_;
  FileLockClient::Step step_{.epoch = lock::Epoch{3}};
};

TEST_F(FileLockMarkTest, FollowsTheAnswersWhileALockIsHeld) {
  begin_set(Mode::exclusive);
  EXPECT_EQ(mark(), 0u);
  answer(1);
  begin_set(Mode::none);
  EXPECT_EQ(mark(), mark_of(1));
  answer(2);
  EXPECT_EQ(mark(), 0u);
  begin_set(Mode::shared);
  answer(3);
  EXPECT_EQ(mark(), mark_of(3));
}

TEST_F(FileLockMarkTest, DoesNotFallForALateAnswerAndRisesInANewEpoch) {
  begin_set(Mode::shared);
  begin_set(Mode::shared);
  answer(2);
  answer(1);
  const std::uint64_t before = mark();
  EXPECT_EQ(before, mark_of(2));
  step_.epoch = lock::Epoch{4};
  EXPECT_GT(mark(), before);
  EXPECT_EQ(mark(), mark_of(0));
}

TEST_F(FileLockMarkTest, AnInquiryEndsWithItsAnswerAndTakesNoLock) {
  const CallNumber inquiry = client_.begin_inquiry(lock::LeaseNumber{7}, step_);
  answer(1, {.end = 42});
  EXPECT_EQ(step_.ended.at(0).call, inquiry);
  EXPECT_EQ(step_.ended.at(0).lock.end, 42u);
  EXPECT_EQ(mark(), 0u);
}

}  // namespace
}  // namespace plumeria::clerk::file_lock_client_test
