#include "lock_service/lockd/rights/peer_bounds.h"

#include <gtest/gtest.h>

namespace plumeria::lockd {
namespace {

class PeerBoundsTest : public testing::Test {
 protected:
  static constexpr LeaseNumber first{1}, second{2};

  PeerBoundsTest() { table_.start_granting(now_, decisions_); }

  bool admit(PeerRole role, const lock::Item& item) {
    return bounds_.admit(now_, Identity::of(role, "peer"), item,
                         [] { return std::vector{first, second}; });
  }

  // Requests locks until one is dropped. Returns how many were granted.
  std::uint64_t take_locks(PeerRole role, std::uint64_t most, bool are_ranges = false) {
    for (std::uint64_t count = 0; count < most; ++count) {
      ++number_;
      lock::Request request{
          {lock::LockClass::program, are_ranges ? 1 : number_}, Sequence{number_}, Mode::shared};
      if (are_ranges) request.range = Range{number_, number_};
      if (!admit(role, request)) return count;
      table_.request(now_, count % 2 == 0 ? first : second, request, decisions_);
      decisions_.clear();
    }
    return most;
  }

  TimePoint now_{1s};
  std::uint64_t number_ = 0;
  Decisions decisions_;
  LockTable table_{{}};
  FileLockTable file_locks_;
  PeerBounds bounds_{table_, file_locks_};
};

TEST_F(PeerBoundsTest, TheLeasesOfAUserShareOneBoundAndGetRoomWhenOneEnds) {
  constexpr std::uint64_t most = PeerBounds::locks_of_user_max;
  EXPECT_EQ(take_locks(PeerRole::unprivileged, 2 * most), most);
  table_.gone(now_, first, decisions_);
  now_ += 1s;
  EXPECT_EQ(take_locks(PeerRole::unprivileged, 2 * most), most / 2);
  EXPECT_EQ(take_locks(PeerRole::read_write, 10), 10u);
}

TEST_F(PeerBoundsTest, OneLockHasABoundedNumberOfRanges) {
  EXPECT_EQ(take_locks(PeerRole::read_only, 2000, /*are_ranges=*/true), PeerBounds::ranges_max);
}

TEST_F(PeerBoundsTest, AnswersThatAReaderNeverAcknowledgesCount) {
  FileLockTable::Output output;
  std::uint64_t calls = 0;
  for (; calls <= PeerBounds::file_locks_max; ++calls, now_ += 1ms) {
    const lock::FileLockCall call{.call = CallNumber{calls + 1}, .kind = lock::FileLockKind::test};
    if (!admit(PeerRole::read_only, call)) break;
    file_locks_.call(now_, first, call, output);
  }
  EXPECT_GT(calls, PeerBounds::file_locks_max / 2);
  EXPECT_LT(calls, PeerBounds::file_locks_max);
  EXPECT_TRUE(admit(PeerRole::read_only, lock::FileLockCall{.kind = lock::FileLockKind::drop}));
}

}  // namespace
}  // namespace plumeria::lockd
