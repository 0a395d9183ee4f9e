#include "admin/stats_json.h"

#include <gtest/gtest.h>

#include "cli/output/top_report.h"

namespace plumeria::cli::stats_json_test {
namespace {

stats::MountFigures some_figures() {
  stats::MountFigures figures;
  figures.total.of(stats::Operation::rename).latency.add(3ms);
  figures.total.bytes_read = ~0ull;
  figures.recent_interval = 1s;
  figures.waiting.push_back({.operation = stats::Operation::open,
                             .path = "/not UTF-8: \xff",
                             .process = {7, 1000, "cat", {6}},
                             .waited = 1500us,
                             .lock = lock::LockName{lock::LockClass::alloc_group, 3}});
  figures.contended = {{7, "/hot", 2, 1s}};
  return figures;
}

TEST(StatsJsonTest, AViewSurvivesTheWire) {
  stats::ClusterView sent;
  sent.clients.push_back({.lease = lock::LeaseNumber{3}, .figures = some_figures()});
  sent.clients.emplace_back();
  const auto view =
      codec::decode<stats::ClusterView>(codec::Json::parse(codec::to_line(codec::encode(sent))));
  ASSERT_EQ(view.clients.size(), 2u);
  EXPECT_FALSE(view.clients[1].figures);
  const stats::MountFigures& figures = view.clients[0].figures.value();
  EXPECT_TRUE(figures.total == some_figures().total);
  EXPECT_TRUE(figures.contended == some_figures().contended);
  const stats::WaitingCall& call = figures.waiting.at(0);
  EXPECT_EQ(call.path, "/not UTF-8: \uFFFD");
  EXPECT_TRUE(call.waited == 1500us && call.process.uid == 1000u);
  EXPECT_TRUE(call.lock == some_figures().waiting[0].lock);
}

TEST(StatsJsonTest, TheLockOfABroadcastKeepsItsClass) {
  const lock::LockName name{lock::LockClass::space, 2};
  EXPECT_TRUE(codec::decode<lock::LockName>(codec::encode(name)) == name);
}

// A mount with a read-only certificate can send anything as its figures.
TEST(StatsJsonTest, AnyValueInAnyPlaceOfTheFiguresCanBeShown) {
  const codec::Json flat = codec::encode(some_figures()).flatten();
  const codec::Json strange = codec::Json::parse(R"([null, -1, 1e300, 18446744073709551615, "x:",
                                                     true, [[]], {"buckets": 1}])");
  for (const auto& place : flat.items()) {
    for (const codec::Json& value : strange) {
      codec::Json figures = codec::encode(some_figures());
      figures[codec::Json::json_pointer(place.key())] = value;
      stats::ClusterView view;
      view.clients.push_back(
          {.label = "node", .figures = codec::decode<stats::MountFigures>(figures)});
      EXPECT_NE(top_text(view).find("node"), std::string::npos) << place.key();
      EXPECT_EQ(top_json(view)["mounts"].size(), 1u);
    }
  }
}

}  // namespace
}  // namespace plumeria::cli::stats_json_test
