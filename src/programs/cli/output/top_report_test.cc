#include "programs/cli/output/top_report.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "programs/admin/stats_json.h"
#include "programs/admin/test_figures.h"
#include "schema/lock/lease.h"

namespace plumeria::cli::top_report_test {
namespace {

using testing::HasSubstr;

stats::ClusterView view_of(std::uint64_t mounts) {
  stats::ClusterView view{.store = "disk1:7411"};
  stats::MountFigures figures;
  for (int i = 0; i < 10; ++i) figures.recent.of(stats::Operation::write).latency.add(100us);
  figures.recent.bytes_written = 2048;
  figures.recent_interval = 1s;
  figures.total = figures.recent;
  for (std::uint64_t lease = 1; lease <= mounts; ++lease) {
    view.clients.push_back({.lease = lock::LeaseNumber{lease},
                            .label = "node" + std::to_string(lease) + ":/mnt",
                            .state = "live",
                            .figures = figures});
  }
  return view;
}

TEST(TopReportTest, AStoreShowsTheSumsAndAMountItsOwnFigures) {
  stats::ClusterView view = view_of(3);
  EXPECT_THAT(top_text(view), HasSubstr("all mounts: 30 ops/s, 0 B/s read, 6.0 KiB/s written"));
  view.own_lease = lock::LeaseNumber{2};
  EXPECT_THAT(top_text(view), HasSubstr("this mount: 10 ops/s"));
  EXPECT_EQ(nlohmann::json::parse(top_json(view, json::Layout::line))["mounts"].size(), 3u);
}

TEST(TopReportTest, ManyMountsLeaveRoomForTheOtherTablesAndThoseInTroubleComeFirst) {
  stats::ClusterView view = view_of(100);
  view.clients[90].state = "silent";
  const std::string text = top_text(view, 23);
  EXPECT_EQ(std::ranges::count(text, '\n'), 23);
  EXPECT_THAT(text, HasSubstr("node91:/mnt"));
  EXPECT_THAT(text, HasSubstr(" of 100)"));
  EXPECT_THAT(text, HasSubstr("\nwrite "));
  EXPECT_EQ(std::ranges::count(top_text(view, 1), '\n'), 1);
}

TEST(TopReportTest, TheHolderIsShownAt80Columns) {
  stats::ClusterView view = view_of(30);
  const std::string path = "/" + std::string(200, 'd') + "/report";
  view.clients[0].label += path;
  view.clients[0].figures->waiting.assign(
      20, {.path = path, .holder = "the lock of " + path + ", held by node2:/mnt (lease 2)"});
  const std::string text = top_text(view, 23, 80);
  EXPECT_THAT(text, HasSubstr("held by node2:/mnt (lease 2)\n"));
  EXPECT_THAT(text, testing::Not(testing::ContainsRegex("[^\n]{81}")));
  EXPECT_THAT(top_text(view), HasSubstr(path + ", held by"));
}

TEST(TopReportTest, NoNameControlsTheTerminal) {
  stats::ClusterView view = view_of(1);
  const std::string name = "/\x1b[2J\n\u009b";
  view.clients[0].label = view.trouble = name;
  view.clients[0].figures->contended = {{7, name, 1, 1s}};
  view.clients[0].figures->lost_paths = {name};
  view.clients[0].figures->waiting = {{.path = name, .process = {.command = name}, .holder = name}};
  const std::string text = top_text(view);
  EXPECT_EQ(text.find_first_of("\x1b\x9b"), std::string::npos);
  EXPECT_THAT(text, HasSubstr(R"(/\x1b[2J\x0a\xc2\x9b)"));
}

// A mount with a read-only certificate can send anything as its figures.
TEST(StatsJsonTest, AnyValueInAnyPlaceOfTheFiguresCanBeShown) {
  const nlohmann::json flat = nlohmann::json::parse(json::encode(admin::some_figures())).flatten();
  const nlohmann::json strange =
      nlohmann::json::parse(R"([null, -1, 1e300, 18446744073709551615, "x:",
                                                     true, [[]], {"buckets": 1}])");
  for (const auto& place : flat.items()) {
    for (const nlohmann::json& value : strange) {
      nlohmann::json figures = nlohmann::json::parse(json::encode(admin::some_figures()));
      figures[nlohmann::json::json_pointer(place.key())] = value;
      stats::ClusterView view;
      view.clients.push_back(
          {.label = "node", .figures = json::decode<stats::MountFigures>(figures.dump())});
      EXPECT_NE(top_text(view).find("node"), std::string::npos) << place.key();
      EXPECT_EQ(nlohmann::json::parse(top_json(view, json::Layout::line))["mounts"].size(), 1u);
    }
  }
}

}  // namespace
}  // namespace plumeria::cli::top_report_test
