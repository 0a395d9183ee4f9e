#include "runtime/base/log/limited_log.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace plumeria::limited_log_test {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;

std::vector<std::string> written;

class LimitedLogTest : public testing::Test {
 protected:
  LimitedLogTest() { written.clear(); }
  ~LimitedLogTest() override { set_log_sink(previous_); }

  void write(int lines, Duration since_start) {
    for (int i = 0; i < lines; ++i) log_.line(TimePoint(since_start), Severity::warning, "x");
  }

  const LogSink previous_ =
      set_log_sink([](Severity, std::string_view text) { written.emplace_back(text); });
  LimitedLog log_;
};

TEST_F(LimitedLogTest, AfterABurstOneLineAnIntervalCountsTheOthers) {
  write(LimitedLog::burst + 7, 0s);
  ASSERT_EQ(written.size(), std::size_t{LimitedLog::burst});
  EXPECT_EQ(written.front(), "x");
  EXPECT_THAT(written.back(), HasSubstr("are limited"));
  written.clear();
  write(1, LimitedLog::interval - 1ms);
  write(5, LimitedLog::interval);
  EXPECT_THAT(written, ElementsAre("x (8 lines of this kind were left out)"));
}

TEST_F(LimitedLogTest, SilenceEarnsNoMoreThanOneBurst) {
  write(1, 0s);
  write(1000, 1000 * LimitedLog::interval);
  EXPECT_EQ(written.size(), std::size_t{1 + LimitedLog::burst});
}

}  // namespace
}  // namespace plumeria::limited_log_test
