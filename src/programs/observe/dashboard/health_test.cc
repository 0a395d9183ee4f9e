#include "programs/observe/dashboard/health.h"

#include <gtest/gtest.h>

#include "programs/observe/dashboard/test_views.h"

namespace plumeria::observe {
namespace {

class HealthTest : public testing::Test {
 protected:
  using Level = Health::Level;
  static constexpr std::uint64_t gib = 1u << 30;

  void expect(Level level, const std::string& text) {
    const Health health = assess(view_, space_);
    EXPECT_EQ(health.text, text);
    EXPECT_EQ(health.level, level) << text;
  }

  stats::ClusterView view_ = two_live_mounts();
  disk::Space space_{100 * gib, 50 * gib};
};

TEST_F(HealthTest, ProgramsAreNeitherCountedNorAProblem) {
  view_.clients.push_back({.label = "backup", .is_mount = false, .state = "silent"});
  expect(Level::ok, "Healthy: 2 mounts, every lease is live");
  view_.clients.clear();
  expect(Level::ok, "Healthy: nothing is mounted");
}

TEST_F(HealthTest, ItFollowsAMountFromSilenceToAFailedRecovery) {
  view_.clients[1].state = "silent";
  expect(Level::warning, "Mount b:/mnt does not answer");
  view_.clients[1].state = "recovering";
  expect(Level::warning, "Mount b:/mnt has died, and is being recovered");
  view_.replay_error = "log 1: damaged";
  expect(Level::critical, "A dead mount cannot be recovered: log 1: damaged (and 1 more problem)");
}

TEST_F(HealthTest, ItIsNotHealthyUntilAScrubIsCleanAgain) {
  const Health damaged = assess(view_, space_, admin::ScrubResult{.unreadable = 2, .damaged = 1});
  EXPECT_EQ(damaged.level, Level::critical);
  EXPECT_EQ(damaged.text, "The last scrub has found: 2 unreadable, 1 damaged");
  EXPECT_EQ(assess(view_, space_, admin::ScrubResult{.damaged = 1}).level, Level::critical);
  EXPECT_EQ(assess(view_, space_, admin::ScrubResult()).level, Level::ok);
}

TEST_F(HealthTest, AnOutageIsCriticalIfItHitsAll) {
  view_.is_on_pool = true;
  view_.clients[1].store_silence = 7s;
  expect(Level::warning,
         "The mount b:/mnt cannot reach Ceph (for 7 s); check that machine's network, and `ceph "
         "health`");
  view_.store_silence = view_.clients[0].store_silence = 6s;
  EXPECT_EQ(assess(view_, space_).level, Level::critical);
}

TEST_F(HealthTest, OnlyALongWaitForTheFileSystemIsAProblem) {
  std::vector<stats::WaitingCall>& waiting = view_.clients[0].figures->waiting;
  waiting.push_back({.path = "/queue", .waited = 1h, .wants_file_lock = true});
  waiting.push_back({.path = "/log", .waited = 4s});
  expect(Level::ok, "Healthy: 2 mounts, every lease is live");
  waiting.back().waited = 7s;
  expect(Level::warning, "A call on a:/mnt has waited 7 s for /log");
}

TEST_F(HealthTest, AFullStoreComesBeforeEveryWarning) {
  space_.available = 4 * gib;
  expect(Level::warning, "The store is nearly full: 4 % is available");
  space_.available = 0;
  view_.is_rebuilding = true;
  view_.clients[0].figures->state.losses_of_changes = 1;
  expect(Level::critical, "The store is full (and 2 more problems)");
}

}  // namespace
}  // namespace plumeria::observe
