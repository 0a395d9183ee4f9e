#include "runtime/os/process/daemon.h"

#include <gtest/gtest.h>
#include <syslog.h>

#include <cstdlib>
#include <future>
#include <thread>
#include <vector>

#include "runtime/base/check.h"
#include "runtime/os/loop/try_thread.h"
#include "runtime/os/process/log_writer.h"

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

// The test below begins this program anew, which then has nothing to do.
[[gnu::constructor]] void end_next_life() {
  if (Daemon::is_next_life()) std::_Exit(EXIT_SUCCESS);
}

TEST(DaemonDeathTest, OtherThreadsCanStartThreadsWhileItBeginsAnew) {
  const auto begin_again = [] {
    ::setenv("PLUMERIA_ATTEMPTS", "1", 1);
    DaemonOptions options;
    options.foreground = true;
    Daemon daemon(options, [](std::string_view) {});
    std::promise<void> is_running;
    std::thread([&is_running] {
      is_running.set_value();
      while (try_thread([] {}).transform(&std::thread::join)) continue;
      std::_Exit(EXIT_FAILURE);
    }).detach();
    is_running.get_future().wait();
    daemon.begin_again(Error(Errc::stale, "a test"));
  };
  for (int i = 0; i < 3; ++i) EXPECT_EXIT(begin_again(), testing::ExitedWithCode(0), "anew");
}

TEST(LogWriter, ABlockedLogDropsLinesAndSaysSo) {
  std::promise<void> unblocked, has_counted;
  const std::shared_future<void> may_write = unblocked.get_future();
  std::vector<std::string> lines;
  const auto writer = LogWriter::start([&](const LogWriter::Line& line) {
                        may_write.wait();
                        lines.push_back(line.text);
                        if (line.text != "x") has_counted.set_value();
                      }).value();
  for (std::size_t i = 0; i < LogWriter::queued_lines_max + 7; ++i) writer->add({.text = "x"});
  unblocked.set_value();
  has_counted.get_future().wait();
  EXPECT_EQ(lines.size(), LogWriter::queued_lines_max + 1);
  EXPECT_EQ(lines.back(), "7 messages were dropped, because this log was blocked");
}

}  // namespace
}  // namespace plumeria::os
