// The two cores of one lease together. Whatever was sent may come at any time, often or never.
#include <gtest/gtest.h>

#include "lock_service/clerk/lease/lease_keeper.h"
#include "lock_service/lockd/leases/lease_table.h"
#include "runtime/base/testing/test_random.h"

namespace plumeria::lock_test::lease_test {
namespace {

constexpr lock::LeaseNumber lease{1};
constexpr lock::LeaseTerms terms{2s, 1250};

// The server's clock is as fast as the terms allow.
void run_until_it_expires(std::uint64_t seed) {
  SeededRandom random(seed);
  clerk::LeaseKeeper keeper;
  lockd::LeaseTable table(terms.duration);
  TimePoint at_clerk{}, at_server{};
  table.joined(at_server, lease);
  std::vector<TimePoint> renewals{at_clerk}, answers{at_clerk};
  while (table.due(at_server).empty()) {
    const std::uint64_t what = random.below(100);
    if (what < 60) {
      at_clerk += 40ms;
      at_server += 50ms;
    } else if (what < 80) {
      if (keeper.tick(at_clerk).renew) renewals.push_back(at_clerk);
    } else if (what < 85) {
      const TimePoint sent = renewals[random.below(renewals.size())];
      if (table.renew(at_server, lease)) answers.push_back(sent);
    } else if (what < 99) {
      keeper.renewed(at_clerk, answers[random.below(answers.size())], terms);
    } else {
      table.evict(lease, "it keeps a lock");
    }
    keeper.check_invariants();
    table.check_invariants();
  }
  for (const TimePoint sent : answers) keeper.renewed(at_clerk, sent, terms);
  EXPECT_FALSE(keeper.usable(at_clerk)) << "seed " << seed;
  EXPECT_FALSE(keeper.lasts(at_clerk)) << "seed " << seed;
}

TEST(LeaseTest, TheClerkHasStoppedWhenTheServerEndsIt) {
  for (std::uint64_t seed = 1; seed <= 2000; ++seed) run_until_it_expires(seed);
}

}  // namespace
}  // namespace plumeria::lock_test::lease_test
