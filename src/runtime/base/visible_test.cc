#include "runtime/base/visible.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <utility>

#include "runtime/base/testing/test_random.h"

namespace plumeria::visible_test {
namespace {

std::string inverse(const std::string& shown) {
  std::string bytes;
  for (std::size_t at = 0; at < shown.size(); ++at) {
    const bool is_escape = shown[at] == '\\';
    if (is_escape) ++at;
    if (!is_escape || shown.at(at) == '\\') {
      bytes += shown[at];
    } else {
      bytes += static_cast<char>(std::stoi(shown.substr(at + 1, 2), nullptr, 16));
      at += 2;
    }
  }
  return bytes;
}

TEST(Visible, OnlyWhatHasAShapeOfItsOwnStays) {
  const std::pair<const char*, const char*> rows[] = {
      {"a b<\"é日本🌸", "a b<\"é日本🌸"},
      {"\\x0a\n\x7f ", R"(\\x0a\x0a\x7f\x20)"},
      {"\u009b\x9b", R"(\xc2\x9b\x9b)"},
      {"e\u0301\u00a0\u200b", R"(e\xcc\x81\xc2\xa0\xe2\x80\x8b)"},
      {"\u202e\u202c\U000e0041", R"(\xe2\x80\xae\xe2\x80\xac\xf3\xa0\x81\x81)"},
      {"\xc0\xaf\xe0\x83\xa9", R"(\xc0\xaf\xe0\x83\xa9)"},                  // too long
      {"\xed\xa0\x80\xf4\x90\x80\x80", R"(\xed\xa0\x80\xf4\x90\x80\x80)"},  // no code points
      {"\xe6\x97é\xe6", R"(\xe6\x97é\xe6)"}};                               // cut short
  for (const auto& [bytes, shown] : rows) EXPECT_EQ(visible(bytes), shown);
}

TEST(Visible, NoTwoNamesGiveTheSameText) {
  constexpr std::array parts = {"\\", "x", "5c", "\\x", " ", "é", "\xe2\x80", "\xf0\x9f", "\xc2"};
  SeededRandom random(1);
  for (int round = 0; round < 20'000; ++round) {
    std::string name;
    while (random() % 8 != 0) {
      name += random() % 2 == 0 ? parts.at(random() % parts.size())
                                : std::string(1, static_cast<char>(random()));
    }
    const std::string shown = visible(name);
    ASSERT_EQ(inverse(shown), name) << shown;
    ASSERT_TRUE(std::ranges::none_of(shown, [](unsigned char c) { return c < ' '; })) << shown;
  }
}

}  // namespace
}  // namespace plumeria::visible_test
