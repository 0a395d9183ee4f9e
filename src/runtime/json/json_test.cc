#include "runtime/json/json.h"

#include <gtest/gtest.h>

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

TEST(Json, OnlyAnObjectIsADocument) {
  for (const char* text : {"", "{", "[]", "3", "\xff"}) EXPECT_FALSE(decode<Sample>(text)) << text;
}

}  // namespace
}  // namespace plumeria::json::json_test
