#include "programs/admin/status.h"

#include <gtest/gtest.h>

#include "programs/admin/test_views.h"

namespace plumeria::admin::status_test {
namespace {

TEST(PoolReport, TheCoordinatorIsNamedWithHostAndProcess) {
  const auto report = coordinator_in(view_with_coordinator(coordinator_label("node3", 4711)));
  EXPECT_EQ(report.value().address, "192.0.2.1:7412");
  EXPECT_EQ(report.value().host, "node3");
  EXPECT_EQ(report.value().pid, 4711);
  EXPECT_EQ(report.value().epoch, lock::Epoch{7});
  EXPECT_EQ(report.value().is_provisional, true);
}

TEST(PoolReport, ALongHostNameDoesNotPushTheProcessOutOfTheLabel) {
  const std::string label = coordinator_label(std::string(200, 'h'), 4194304);
  EXPECT_LE(label.size(), lock::label_size_max);
  EXPECT_EQ(coordinator_in(view_with_coordinator(label)).value().pid, 4194304);
}

TEST(PoolReport, ALabelWithoutAProcessNamesNone) {
  EXPECT_FALSE(coordinator_in(view_with_coordinator("fsck --repair")).value().pid);
}

TEST(PoolReport, ACoordinatorThatHasResignedIsNull) {
  lock::View view = view_with_coordinator("node3:1 lockd");
  view.coordinator.lease = {};
  EXPECT_FALSE(coordinator_in(view));
  EXPECT_FALSE(coordinator_in(lock::View()));
}

TEST(StatusReport, WhatIsDerivedOrHiddenSurvivesTheWire) {
  StatusReport sent{.mount = mount::MountStatus{.losses_of_changes = 3,
                                                .lost_paths = {"/secret"},
                                                .lost_open_paths = {"/secret"}}};
  sent.mount->clerk.suspended = true;
  sent.coordinator.emplace();
  for (const bool hides : {false, true}) {
    sent.hides_lost_paths = hides;
    const std::string text = json::encode(sent);
    EXPECT_EQ(text.find("secret") == text.npos, hides);
    EXPECT_EQ(json::encode(json::decode<StatusReport>(text).value()), text);
  }
}

}  // namespace
}  // namespace plumeria::admin::status_test
