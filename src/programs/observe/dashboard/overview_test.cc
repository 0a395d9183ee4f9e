#include "programs/observe/dashboard/overview.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

#include "programs/observe/dashboard/test_views.h"

namespace plumeria::observe {
namespace {

class OverviewTest : public testing::Test {
 protected:
  std::string text_at(Duration time) const {
    return overview_.to_json_text(TimePoint(time), WallTime{time.count()});
  }
  nlohmann::json state_at(Duration time) const { return nlohmann::json::parse(text_at(time)); }

  Overview overview_{"disk1:7411", TimePoint(0s), two_live_mounts()};
};

TEST_F(OverviewTest, RatesAreThoseOfEachMountAndTheirSum) {
  const nlohmann::json state = state_at(0s);
  EXPECT_EQ(state["activity"]["operations_per_second"], 100);
  EXPECT_NEAR(state["activity"]["p99_ms"].get<double>(), 1, 0.1);
  EXPECT_EQ(state["mounts"][0]["activity"]["operations_per_second"], 100);
  EXPECT_EQ(state["mounts"][1]["activity"]["operations_per_second"], 0);
  EXPECT_TRUE(state["mounts"][1]["activity"]["p99_ms"].is_null());
}

TEST_F(OverviewTest, TheFullestQuotaComesFirst) {
  stats::ClusterView view = two_live_mounts();
  view.quotas = {{.path = "/unlimited", .bytes = {900}},
                 {.path = "/half", .bytes = {50, 100}},
                 {.path = "/many", .bytes = {1, 100}, .inodes = {9, 10}}};
  overview_.saw_view(TimePoint(1s), view);
  const nlohmann::json quotas = state_at(1s)["quotas"];
  EXPECT_EQ(quotas.front()["path"], "/many");
  EXPECT_EQ(quotas.back()["path"], "/unlimited");
}

TEST_F(OverviewTest, TheHistoryIsBounded) {
  for (Duration time = 1s; time <= 10min; time += 1s) {
    overview_.saw_view(TimePoint(time), two_live_mounts());
  }
  const nlohmann::json history = state_at(10min)["history"];
  EXPECT_EQ(history.front()["at"], 300'000);
  EXPECT_EQ(history.back()["at"], 600'000);
}

TEST_F(OverviewTest, AnOutageIsCriticalAndLeavesAGap) {
  EXPECT_EQ(state_at(1s)["stale"], false);
  EXPECT_EQ(state_at(6s)["health"]["text"], "The store has not answered for 6 s");
  overview_.saw_view(TimePoint(7s), fail(Errc::unavailable, "connection refused"));
  const nlohmann::json during = state_at(7s);
  EXPECT_EQ(during["health"]["text"], "The store has not answered for 7 s: connection refused");
  EXPECT_EQ(during["health"]["level"], "critical");
  EXPECT_EQ(during["stale"], true);
  overview_.saw_view(TimePoint(8s), two_live_mounts());
  EXPECT_EQ(state_at(8s)["health"]["level"], "ok");
  EXPECT_EQ(state_at(8s)["history"].size(), 2u);
}

TEST_F(OverviewTest, ASilentPoolIsCriticalThoughTheCoordinatorAnswers) {
  overview_.saw_pool(TimePoint(1s));
  overview_.saw_view(TimePoint(8s), two_live_mounts());
  const nlohmann::json during = state_at(8s);
  const std::string text = during["health"]["text"];
  EXPECT_TRUE(
      text.starts_with("The pool has not answered: this machine cannot reach Ceph (for 7 s)"))
      << text;
  EXPECT_EQ(during["health"]["level"], "critical");
  EXPECT_EQ(during["stale"], true);
  overview_.saw_pool(TimePoint(9s));
  EXPECT_EQ(state_at(9s)["health"]["level"], "ok");
}

TEST_F(OverviewTest, SnapshotsThatCannotBeListedAreNotNone) {
  overview_.saw_snapshots(std::vector<disk::Snapshot>());
  EXPECT_TRUE(state_at(0s)["snapshots"].is_array());
  overview_.saw_snapshots(fail(Errc::unavailable, "refused"));
  EXPECT_TRUE(state_at(0s)["snapshots"].is_null());
  EXPECT_EQ(state_at(0s)["snapshots_error"], "refused");
}

TEST_F(OverviewTest, WithoutNamesNoPathOrCommandIsLeft) {
  stats::ClusterView view = two_live_mounts();
  stats::MountFigures& figures = *view.clients[0].figures;
  figures.contended = {{.inode = 7, .path = "/secret", .conflicts = 1}};
  figures.lost_paths = {"/secret"};
  figures.waiting = {{.path = "/secret",
                      .process = {.pid = 1, .command = "secret"},
                      .waited = 9s,
                      .holder = "secret"}};
  view.quotas = {{.id = 1, .path = "/secret"}};
  overview_.saw_view(TimePoint(1s), view);
  EXPECT_THAT(overview_.health(TimePoint(1s)).text, testing::HasSubstr("secret"));
  EXPECT_THAT(
      overview_.without_names().to_json_text(TimePoint(1s), {}),
      testing::AllOf(testing::HasSubstr("inode 7"), testing::Not(testing::HasSubstr("secret"))));
}

TEST_F(OverviewTest, ANameCannotEndAScriptElementOrSpoilTheEncoding) {
  stats::ClusterView view = two_live_mounts();
  view.clients[0].figures->contended.push_back({.path = "/</script><!--\xff", .conflicts = 1});
  overview_.saw_view(TimePoint(1s), view);
  EXPECT_THAT(text_at(1s), testing::Not(testing::HasSubstr("<")));
  EXPECT_EQ(state_at(1s)["contended"][0]["path"], "/</script><!--\\xff");
}

}  // namespace
}  // namespace plumeria::observe
