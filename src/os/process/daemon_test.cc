#include "os/process/daemon.h"

#include <gtest/gtest.h>
#include <syslog.h>

#include <cstdlib>

#include "base/check.h"

namespace plumeria::os {
namespace {

TEST(DaemonDeathTest, FailedCheckReachesSyslog) {
  const auto fail_as_daemon = [] {
    ::setenv("PLUMERIA_ATTEMPTS", "1", 1);  // A next life neither forks nor closes descriptors.
    DaemonOptions options;
    options.log = "syslog";
    const Daemon daemon(options, [](std::string_view) {});
    ::openlog("daemon_test", LOG_PERROR, LOG_USER);  // Shows us what syslog gets.
    CHECK(false);
  };
  EXPECT_DEATH(fail_as_daemon(), "daemon_test: plumeria: CHECK failed");
}

}  // namespace
}  // namespace plumeria::os
