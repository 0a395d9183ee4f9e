#include "programs/admin/stats_json.h"

#include <gtest/gtest.h>

#include "programs/admin/questions.h"
#include "programs/admin/test_figures.h"

namespace plumeria::admin::stats_json_test {
namespace {

TEST(StatsJsonTest, AViewSurvivesTheWire) {
  stats::ClusterView sent;
  sent.clients.push_back({.lease = lock::LeaseNumber{3}, .figures = some_figures()});
  sent.clients.emplace_back();
  const auto view = with_figures(json::decode<stats::ClusterView>(json::encode(sent)).value());
  ASSERT_EQ(view.clients.size(), 2u);
  EXPECT_FALSE(view.clients[1].figures);
  const stats::MountFigures& figures = view.clients[0].figures.value();
  EXPECT_TRUE(figures.total == some_figures().total);
  EXPECT_TRUE(figures.contended == some_figures().contended);
  const stats::WaitingCall& call = figures.waiting.at(0);
  EXPECT_EQ(call.path, "/not UTF-8: \xff");
  EXPECT_TRUE(call.waited == 1500us && call.process.uid == 1000u);
  EXPECT_TRUE(call.lock == some_figures().waiting[0].lock);
}

TEST(StatsJsonTest, TheLockOfABroadcastKeepsItsClass) {
  const lock::LockName name{lock::LockClass::space, 2};
  EXPECT_TRUE(json::decode<AskParties>(json::encode(AskParties{name})).value().name == name);
}

}  // namespace
}  // namespace plumeria::admin::stats_json_test
