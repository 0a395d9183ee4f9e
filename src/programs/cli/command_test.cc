#include "programs/cli/command.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace plumeria::cli::command_test {
namespace {

using testing::HasSubstr;

TEST(Durations, TakeUnitsAndAreSecondsWithoutOne) {
  const std::pair<std::string, Duration> rows[] = {
      {"3", 3s},     {"0.25", 250ms}, {"1.001", 1001ms}, {"3s", 3s}, {"500ms", 500ms},
      {"1.5m", 90s}, {"2min", 120s},  {"1m30s", 90s},    {"2h", 2h}, {"1d", 24h}};
  for (auto [text, expected] : rows) {
    ASSERT_EQ(seconds_between(0, 86400)(text), "");
    EXPECT_EQ(duration_of(text), expected) << text;
  }
}

TEST(Durations, AreRefusedIfMalformedOrOutOfRange) {
  for (std::string text : {"", "s", "3x", "3S", "1m30", "1..5s", "-3s", "3 s", "3sm"}) {
    EXPECT_THAT(seconds_between(0, 86400)(text), HasSubstr("is not a duration")) << text;
  }
  for (std::string text : {"999ms", "61m", "-1", "nan", "inf"}) {
    EXPECT_THAT(seconds_between(1, 3600)(text), HasSubstr("between 1 and 3600 seconds")) << text;
  }
}

}  // namespace
}  // namespace plumeria::cli::command_test
