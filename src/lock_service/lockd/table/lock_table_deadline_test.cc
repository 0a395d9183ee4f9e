#include <gtest/gtest.h>

#include <optional>
#include <utility>

#include "lock_service/lockd/table/lock_table.h"

namespace plumeria::lockd::lock_table_deadline_test {
namespace {

TEST(RevokeDeadlineTest, AHungHolderOfARangeExpiresWhileOthersTradeOtherBytes) {
  constexpr LockName name{lock::LockClass::inode, 1};
  constexpr LeaseNumber hung{1}, waiting{2};
  constexpr Range stuck{0, 99}, traded{100, 199};
  const LockTableOptions options;
  LockTable table(options);
  Decisions out;
  TimePoint now{};
  const auto trader = [](std::uint64_t turn) { return LeaseNumber{3 + turn % 2}; };
  table.reported(hung, {name, Sequence{1}, Mode::exclusive, stuck});
  table.reported(trader(1), {name, Sequence{1}, Mode::exclusive, traded});
  table.start_granting(now, out);
  table.request(now, waiting, {name, Sequence{1}, Mode::exclusive, false, stuck}, out);

  std::optional<Duration> expired_after;
  for (std::uint64_t turn = 2; turn < 100 && !expired_after; ++turn) {
    now += 1s;
    table.request(now, trader(turn), {name, Sequence{turn}, Mode::exclusive, false, traded}, out);
    table.tick(now, out);
    table.release(now, trader(turn - 1), {name, Sequence{turn - 1}, Mode::none, traded}, out);
    table.check_invariants();
    for (const Decision& decision : std::exchange(out, {})) {
      if (decision.kind != Decision::Kind::expire) continue;
      EXPECT_EQ(decision.lease, hung);
      expired_after = now.time_since_epoch();
    }
  }
  ASSERT_TRUE(expired_after);
  EXPECT_GE(*expired_after, options.revoke_deadline);
  EXPECT_LE(*expired_after, options.revoke_deadline + options.revoke_again_most);
}

}  // namespace
}  // namespace plumeria::lockd::lock_table_deadline_test
