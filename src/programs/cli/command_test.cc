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

constexpr std::uint64_t kibi = 1024, gibi = kibi << 20, pebi = gibi << 20, exbi = pebi << 10;

TEST(Sizes, TakeUnitsAndFractionsExactly) {
  const std::pair<std::string, std::uint64_t> rows[] = {
      {"0", 0},
      {"010", 10},
      {"512B", 512},
      {"4k", 4 * kibi},
      {"1.5G", 3 * gibi / 2},
      {".5GiB", gibi / 2},
      {"2Gi", 2 * gibi},
      {"2.0 GiB", 2 * gibi},
      {"2GB", 2 * gibi},
      {"1P", pebi},
      {"1.1K", 1126},
      {"15.5E", 31 * (exbi / 2)},
      // A double would make both of these a whole exbibyte.
      {"0.99999999999999999999999E", exbi - 1},
      {"1.000000000000000001E", exbi + 1}};
  for (auto [text, expected] : rows) {
    ASSERT_EQ(size_between(0, UINT64_MAX - 1, 1)(text), "");
    EXPECT_EQ(text, std::to_string(expected));
  }
}

TEST(Sizes, AreRefusedWithTheReason) {
  const Conversion convert = size_between(8 * kibi, pebi, 4096);
  for (std::string text : {"", "G", "B", "1.5", "1.G", "1..5G", "1,5G", "-1G", "+1G", "1 G", "1X",
                           "1iB", "1e9", "1GG", "0.0001K"}) {
    EXPECT_THAT(convert(text), HasSubstr("is not a size")) << text;
  }
  for (std::string text : {"1.1P", "16E", "16384.5P", "18446744073709551616"}) {
    EXPECT_THAT(convert(text), HasSubstr("too large; the most is 1.0 PiB")) << text;
  }
  std::string small = "4K", odd = "1.1M";
  EXPECT_THAT(convert(small), HasSubstr("too small; the least is 8.0 KiB"));
  EXPECT_THAT(convert(odd), HasSubstr("not a multiple of 4096"));
}

TEST(Counts, HaveDecimalUnits) { EXPECT_EQ(parse_amount("1.5M", 1000), 1'500'000u); }

}  // namespace
}  // namespace plumeria::cli::command_test
