#include "schema/stats/cluster_view.h"

#include <gtest/gtest.h>

namespace plumeria::stats::cluster_view_test {
namespace {

using lock::LeaseNumber;

ClientView creating(int files, Duration interval, Duration age) {
  MountFigures figures;
  for (int i = 0; i < files; ++i) figures.recent.of(Operation::create).latency.add(10us);
  figures.total = figures.recent;
  figures.recent_interval = interval;
  return {.label = "node", .state = "live", .figures = figures, .figures_age = age};
}

TEST(SummaryTest, EachMountsRateCountsOverItsOwnInterval) {
  const std::vector clients = {creating(100, 1s, 0s), creating(100, 2s, 1s), ClientView()};
  EXPECT_DOUBLE_EQ(summarize(clients).all_per_second, 150);
}

TEST(SummaryTest, AFirstReportIsNoSpike) {
  const std::vector clients = {creating(1, 50us, 0s)};
  EXPECT_DOUBLE_EQ(summarize(clients).all_per_second, 1);
}

TEST(SummaryTest, AMountThatHasFallenSilentAddsOnlyToTheTotals) {
  std::vector clients = {creating(100, 1s, 20s)};
  clients[0].figures->waiting.emplace_back();
  const Summary summary = summarize(clients);
  EXPECT_EQ(summary.all_per_second, 0);
  EXPECT_TRUE(summary.waiting.empty());
  EXPECT_EQ(summary.total.of(Operation::create).latency.count(), 100u);
}

TEST(SummaryTest, ContentionIsAddedUpByInodeUnderTheNameThatSomeMountKnows) {
  std::vector clients = {creating(0, 1s, 0s), creating(0, 1s, 0s)};
  clients[0].figures->contended = {{7, "inode 7", 2, 2s}, {8, "/less", 9, 3s}};
  clients[1].figures->contended = {{7, "/hot", 3, 2s}};
  const std::vector<ContendedPath> expected = {{7, "/hot", 5, 4s}, {8, "/less", 9, 3s}};
  EXPECT_EQ(summarize(clients).contended, expected);
}

TEST(SummaryTest, AWaitThatStillLastsMakesItsPathContended) {
  std::vector clients = {creating(0, 1s, 1s)};
  clients[0].figures->waiting = {
      {.inode = 7, .path = "/hot", .waited = 4s, .lock = lock::LockName{lock::LockClass::inode, 7}},
      {.inode = 8, .path = "/on a slow disk", .waited = 9s}};
  const std::vector<ContendedPath> expected = {{7, "/hot", 0, 5s}};
  EXPECT_EQ(summarize(clients).contended, expected);
}

TEST(DeathsTest, ANewCoordinatorsViewKeepsWhatTheOldOneKnew) {
  const std::vector<Death> earlier = {
      {.lease = LeaseNumber{3}, .why = "silent", .recovered_at = WallTime{2}},
      {.lease = LeaseNumber{4}, .why = "evicted", .ended_at = WallTime{5}}};
  ClusterView view;
  view.deaths = {{.lease = LeaseNumber{4}, .why = "unknown", .recovered_at = WallTime{9}}};
  inherit_deaths(view, earlier);
  ASSERT_EQ(view.deaths.size(), 2u);
  EXPECT_EQ(view.deaths[0].why, "silent");
  EXPECT_EQ(view.deaths[1].why, "evicted");
  EXPECT_TRUE(view.deaths[1].recovered_at == WallTime{9});
}

}  // namespace
}  // namespace plumeria::stats::cluster_view_test
