#include "runtime/json/json.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "runtime/base/testing/test_random.h"

namespace plumeria::json::json_test {
namespace {

struct Sample {
  std::uint32_t count = 7, slot = 9;
  Duration left{};
  std::vector<std::string> names;
  std::optional<std::optional<int>> owner;

  void json_fields(Coder coder) {
    coder.field("count", count);
    coder.sparse("slot", slot, 9u);
    coder.member("lease").whole("left_ms", left);
    coder.field("names", names);
    coder.sparse("owner", owner);
  }
};

TEST(Json, AbsentNullAndPresentMembersStayApart) {
  for (const std::string rest : {"", R"(,"owner":null)", R"(,"owner":-3,"slot":0)"}) {
    const std::string text = R"({"count":1,"lease":{"left_ms":-5},"names":["a"])" + rest + "}";
    EXPECT_EQ(encode(decode<Sample>(text).value()), text);
  }
}

TEST(Json, AMemberOfAnotherTypeKeepsItsDefault) {
  const auto sample = decode<Sample>(R"({"count": -1, "lease": [], "names": 3, "slot": "x"})");
  EXPECT_EQ(encode(sample.value()), encode(Sample()));
}

TEST(Json, AnyBytesComeBackAndStayText) {
  const std::vector<std::string> parts = {"a",    "x",    "ff",     "\\",     "\n",        "\x7f",
                                          "\xff", "\xc2", "\u009b", "\uFFFD", "\U000e0001"};
  SeededRandom random(1);
  for (int round = 0; round < 5000; ++round) {
    std::string name;
    while (random() % 6 != 0) name += parts[random() % parts.size()];
    const std::string text = encode(Sample{.names = {name}});
    ASSERT_TRUE(std::ranges::all_of(text, [](char c) { return c >= ' ' && c <= '~'; })) << text;
    ASSERT_EQ(decode<Sample>(text).value().names.front(), name) << text;
  }
}

TEST(Json, OnlyAnObjectIsADocument) {
  for (const char* text : {"", "{", "[]", "3", "\xff"}) EXPECT_FALSE(decode<Sample>(text)) << text;
}

}  // namespace
}  // namespace plumeria::json::json_test
