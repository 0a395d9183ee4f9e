#include "programs/observe/metrics/daemon_metrics.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "schema/lock/lease.h"

namespace plumeria::observe {
namespace {

using testing::AllOf;
using testing::ContainsRegex;
using testing::HasSubstr;
using testing::Not;

auto has_line(const std::string& line) { return HasSubstr("\nplumeria_" + line + "\n"); }

stats::ClientView client_with_calls(std::string label, std::string state, int calls) {
  stats::ClientView client{.label = std::move(label), .state = std::move(state)};
  client.figures.emplace();
  for (int i = 0; i < calls; ++i) client.figures->total.of(stats::Operation::read).latency.add(1ms);
  return client;
}

TEST(DaemonMetrics, HistogramsAreCumulativeAndInSeconds) {
  DaemonSample sample{.mount = MountSample()};
  stats::Histogram& fsyncs = sample.mount->activity.of(stats::Operation::fsync).latency;
  for (const Duration latency : {Duration(250ms), Duration(750ms), Duration(1min)}) {
    fsyncs.add(latency);
  }
  const std::string bucket = R"(_bucket\{operation="fsync",le=")";
  EXPECT_THAT(to_metrics_text(sample),
              AllOf(has_line(R"(operations_total{operation="fsync"} 3)"),
                    has_line(R"(operation_duration_seconds_sum{operation="fsync"} 61)"),
                    ContainsRegex(bucket + "0\\.131[0-9]*\"\\} 0\n"),
                    ContainsRegex(bucket + "0\\.262[0-9]*\"\\} 1\n"),
                    ContainsRegex(bucket + "33\\.5[0-9]*\"\\} 2\n"),
                    ContainsRegex(bucket + "\\+Inf\"\\} 3\n")));
}

TEST(DaemonMetrics, ALeaseIsInOneStateAtATime) {
  DaemonSample sample{.mount = MountSample()};
  sample.mount->status.clerk.suspended = true;
  EXPECT_THAT(to_metrics_text(sample), AllOf(has_line(R"(lease_state{state="live"} 0)"),
                                             has_line(R"(lease_state{state="suspended"} 1)")));
  sample.mount->status.clerk.lost = true;
  EXPECT_THAT(to_metrics_text(sample), AllOf(has_line(R"(lease_state{state="suspended"} 0)"),
                                             has_line(R"(lease_state{state="lost"} 1)")));
}

TEST(DaemonMetrics, NoLabelCanBreakTheFormat) {
  DaemonSample sample{.mount = MountSample()};
  sample.mount->status.label = "host:/\"\n\xff";
  EXPECT_THAT(to_metrics_text(sample),
              has_line(R"(mount_info{mount="host:/\"\\x0a\\xff",store=""} 1)"));
}

TEST(DaemonMetrics, AMountThatHasComeBackHasTwoLeasesAndOneSeries) {
  DaemonSample sample{.coordinator = CoordinatorSample()};
  sample.coordinator->clients = {client_with_calls("a:/mnt", "recovering", 7),
                                 client_with_calls("a:/mnt", "live", 2)};
  EXPECT_THAT(to_metrics_text(sample),
              AllOf(has_line(R"(leases{holder="mount",state="live"} 1)"),
                    has_line(R"(leases{holder="mount",state="recovering"} 1)"),
                    has_line(R"(cluster_operations_total{mount="a:/mnt"} 2)"),
                    Not(has_line(R"(cluster_operations_total{mount="a:/mnt"} 7)"))));
}

TEST(DaemonMetrics, MountsWithOneLabelHaveASeriesEach) {
  DaemonSample sample{.coordinator = CoordinatorSample()};
  auto& clients = sample.coordinator->clients;
  clients = {client_with_calls("a:/mnt", "live", 7), client_with_calls("a:/mnt", "live", 2)};
  clients[0].lease = lock::LeaseNumber{4};
  clients[1].lease = lock::LeaseNumber{5};
  EXPECT_THAT(to_metrics_text(sample),
              AllOf(has_line(R"(cluster_operations_total{mount="a:/mnt",lease="4"} 7)"),
                    has_line(R"(cluster_operations_total{mount="a:/mnt",lease="5"} 2)")));
}

TEST(DaemonMetrics, AQuotaHasOnlyTheLimitsThatAreSet) {
  const stats::Quota quota{.id = 3, .path = "/a", .bytes = {4096, 8192}, .inodes = {1}};
  EXPECT_THAT(
      to_metrics_text({.quotas = {quota}}),
      AllOf(has_line(R"(quota_used_bytes{id="3"} 4096)"),
            has_line(R"(quota_limit_bytes{id="3"} 8192)"),
            has_line(R"(quota_used_inodes{id="3"} 1)"), Not(HasSubstr("quota_limit_inodes"))));
  EXPECT_THAT(to_metrics_text({.quotas = {quota}, .has_paths = true}),
              has_line(R"(quota_used_bytes{id="3",path="/a"} 4096)"));
}

TEST(DaemonMetrics, WhatIsNotKnownIsLeftOutAndNotZero) {
  EXPECT_THAT(to_metrics_text({}),
              AllOf(has_line("coordinator 0"), Not(HasSubstr("space")), Not(HasSubstr("leases{"))));
}

TEST(DaemonMetrics, AStandbyCountsRecoveriesFromZero) {
  EXPECT_THAT(to_metrics_text({}), has_line("recoveries_total 0"));
  EXPECT_THAT(to_metrics_text({.member = lockd::MemberStatus()}), has_line("recoveries_total 0"));
}

}  // namespace
}  // namespace plumeria::observe
