#include "programs/cli/output/status_report.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "node/mount/mount.h"
#include "node/serve/server.h"
#include "programs/admin/test_views.h"
#include "runtime/json/json.h"
#include "virtual_disk/disk/remote_disk.h"
#include "virtual_disk/disk/space.h"

namespace plumeria::cli::status_report_test {
namespace {

using testing::HasSubstr;

std::string to_text(const admin::StatusReport& sent) {
  return status_text(json::decode<admin::StatusReport>(json::encode(sent)).value());
}

TEST(StatusReport, EveryReportCanBeReadByPeople) {
  serve::ServerStatus server;
  server.last_replay_error = "log 3: damaged";
  server.locks.leases.push_back({.state = "live", .label = "host:/mnt"});
  server.locks.leases.push_back({.state = "live", .label = "host:7 sh", .slot = lock::no_slot});
  const admin::StatusReport whole{.what = "a test",
                                  .pid = 1,
                                  .connection = "host:1, connected",
                                  .mount = mount::MountStatus(),
                                  .disk = disk::RemoteDisk::Counters(),
                                  .server = server};
  const std::string text = to_text(whole);
  for (const char* word :
       {"a test", "host:1", "live", "host:/mnt", "program      host:7 sh: lease 0 live, 0 locks",
        "log 3: damaged", "epoch"}) {
    EXPECT_THAT(text, HasSubstr(word));
  }
}

TEST(PoolReport, ItCanBeReadByPeople) {
  const lock::View view = admin::view_with_coordinator("node3:1 lockd");
  admin::StatusReport status{.what = "a test",
                             .space = disk::Space{8u << 20, 3u << 20},
                             .store = admin::StoreReport{"rados://pool/home"},
                             .leases = admin::leases_in(view)};
  status.coordinator.emplace(admin::coordinator_in(view));
  EXPECT_EQ(status.leases->size(), 2u);
  for (const char* line : {"rados://pool/home", "space        3.0 MiB of 8.0 MiB available\n",
                           "coordinator  node3:1 lockd at 192.0.2.1:7412, provisional, epoch 7\n",
                           "mount        node1:/mnt: lease 1 live, slot 2\n",
                           "program      node2:9 backup: lease 3 expired\n"}) {
    EXPECT_THAT(to_text(status), HasSubstr(line));
  }
  status.coordinator->reset();
  EXPECT_THAT(to_text(status), HasSubstr("coordinator  none\n"));
}

}  // namespace
}  // namespace plumeria::cli::status_report_test
