#include "runtime/os/process/daemon.h"

#include <gtest/gtest.h>
#include <syslog.h>
#include <unistd.h>

#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <future>
#include <thread>
#include <vector>

#include "runtime/base/check.h"
#include "runtime/os/loop/try_thread.h"
#include "runtime/os/process/log_writer.h"

namespace plumeria::os {
namespace {

[[gnu::noinline]] void break_a_promise() { CHECK(false); }
constexpr int line_of_broken_promise = __LINE__ - 1;

TEST(DaemonDeathTest, FailedCheckReachesSyslogWithItsStackTrace) {
  const auto fail_as_daemon = [] {
    ::setenv("PLUMERIA_ATTEMPTS", "1", 1);  // A next life neither forks nor closes descriptors.
    DaemonOptions options;
    options.log = "syslog";
    const Daemon daemon(options, [](std::string_view) {});
    ::openlog("daemon_test", LOG_PERROR, LOG_USER);  // Shows us what syslog gets.
    break_a_promise();
  };
  // Each frame is a message of its own: the function with the CHECK, and then its caller.
  EXPECT_EXIT(fail_as_daemon(), testing::KilledBySignal(SIGABRT),
              "daemon_test: plumeria: CHECK failed.*\n"
              "daemon_test: [^\n]*break_a_promise[^\n]*daemon_test.cc:" +
                  std::to_string(line_of_broken_promise) +
                  "[^\n]*\ndaemon_test: [^\n]*daemon_test.cc:[0-9]+");
}

TEST(DaemonDeathTest, FailedCheckEndsTheProcessAlthoughItsStackTraceHangs) {
  const auto fail_and_hang = [] {
    cookie_io_functions_t functions{};
    functions.write = [](void*, const char* text, std::size_t size) {
      if (std::string_view(text, size).contains("break_a_promise")) {
        if (::alarm(1) == 0) std::_Exit(EXIT_SUCCESS);  // It only shortens an alarm that is set.
        ::pause();
      }
      return static_cast<ssize_t>(size);
    };
    stderr = ::fopencookie(nullptr, "w", functions);
    std::signal(SIGALRM, SIG_IGN);
    break_a_promise();
  };
  EXPECT_EXIT(fail_and_hang(), testing::KilledBySignal(SIGALRM), "");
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
