#include "lock_service/lockd/rights/peer_bounds.h"

#include <gtest/gtest.h>

namespace plumeria::lockd {
namespace {

class PeerBoundsTest : public testing::Test {
 protected:
  static constexpr LeaseNumber first{1}, second{2};

  PeerBoundsTest() { table_.start_granting(now_, decisions_); }

  using enum PeerBounds::Verdict::Kind;

  PeerBounds::Verdict::Kind admit(PeerRole role, const lock::Item& item, LeaseNumber from = first) {
    const auto leases = [] { return std::vector{first, second}; };
    return bounds_.admit(Identity::of(role, "peer"), from, item, leases).kind;
  }

  // Requests locks until one is refused. Returns how many were granted.
  std::uint64_t take_locks(PeerRole role, std::uint64_t most, bool are_ranges = false) {
    for (std::uint64_t count = 0; count < most; ++count) {
      ++number_;
      lock::Request request{
          {lock::LockClass::program, are_ranges ? 1 : number_}, Sequence{number_}, Mode::shared};
      if (are_ranges) request.range = Range{number_, number_};
      const LeaseNumber from = count % 2 == 0 ? first : second;
      if (admit(role, request, from) == refused) return count;
      table_.request(now_, from, request, decisions_);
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
  const lock::Request repeated{{lock::LockClass::program, 1}, Sequence{1}, Mode::shared};
  EXPECT_EQ(admit(PeerRole::unprivileged, repeated), admitted);
  table_.gone(now_, first, decisions_);
  EXPECT_EQ(take_locks(PeerRole::unprivileged, 2 * most), most / 2);
  EXPECT_EQ(take_locks(PeerRole::read_write, 10), 10u);
}

TEST_F(PeerBoundsTest, OneLockHasABoundedNumberOfRanges) {
  EXPECT_EQ(take_locks(PeerRole::read_only, 2000, /*are_ranges=*/true), PeerBounds::ranges_max);
}

TEST_F(PeerBoundsTest, RangesThatAReleaseSplitsOffCount) {
  const LockName name{lock::LockClass::program, 1};
  table_.request(now_, first, {name, Sequence{1}, Mode::shared, false, Range{0, 9}}, decisions_);
  table_.release(now_, first, {name, Sequence{1}, Mode::none, Range{5, 5}}, decisions_);
  EXPECT_EQ(table_.ranges_and_waiters_of(first), 2u);
  table_.check_invariants();
}

TEST_F(PeerBoundsTest, AnswersThatAReaderNeverAcknowledgesCount) {
  FileLockTable::Output output;
  const lock::FileLockCall set{.lock = {.mode = Mode::shared}};
  std::uint64_t calls = 0;
  for (; calls <= 2 * PeerBounds::file_locks_max; ++calls) {
    const lock::FileLockCall call{.call = CallNumber{calls + 1}, .kind = lock::FileLockKind::test};
    if (admit(PeerRole::read_only, call) == denied) break;
    file_locks_.call(now_, first, call, output);
    if (calls != PeerBounds::file_locks_max) continue;
    EXPECT_EQ(admit(PeerRole::read_only, set), refused);
    EXPECT_EQ(admit(PeerRole::read_only, set, second), admitted) << "a small lease goes on";
    EXPECT_EQ(admit(PeerRole::read_only, lock::FileLockCall{.kind = lock::FileLockKind::drop}),
              admitted);
  }
  EXPECT_GT(calls, PeerBounds::file_locks_max);
  EXPECT_LT(calls, 2 * PeerBounds::file_locks_max);
}

}  // namespace
}  // namespace plumeria::lockd
