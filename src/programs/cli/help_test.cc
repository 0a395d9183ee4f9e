#include "programs/cli/help.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace plumeria::cli::help_test {
namespace {

using testing::ElementsAre;

TEST(Wrapping, CountsCharactersAndBreaksNoWord) {
  EXPECT_THAT(wrap("ab … c\nd unbreakable e", 6), ElementsAre("ab … c", "d", "unbreakable", "e"));
}

TEST(HelpText, HasTablesAndFilledParagraphsAndLeavesExamplesAlone) {
  const std::string word(40, 'x');
  const Help help{"Do it",
                  {"do A", "do B"},
                  {{"Arguments", "A", word + " " + word},
                   {"Options", "-v", "loud"},
                   {"Options", "--a-very-long-option VALUE", "long"}},
                  "One\nline:\n  do  this\n\nEnd."};
  EXPECT_EQ(help_text(help), "Do it\n\nUsage: do A\n       do B\n\nArguments:\n  A   " + word +
                                 "\n      " + word +
                                 "\n\nOptions:\n  -v  loud\n  --a-very-long-option VALUE\n"
                                 "      long\n\nOne line:\n  do  this\n\nEnd.\n");
}

TEST(Suggestions, AreNearOrAbsent) {
  const std::vector<std::string> names{"list", "mount", "umount",   "status",
                                       "lock", "locks", "snapshot", "--cache-size"};
  const std::pair<const char*, const char*> rows[] = {
      {"ls", "list"},       {"LIST", "list"},
      {"stauts", "status"}, {"unmount", "umount"},
      {"snap", "snapshot"}, {"--cachesize", "--cache-size"},
      {"locko", ""},        {"rm", ""},
      {"nonsense", ""},     {"", ""}};
  for (const auto& [word, expected] : rows) EXPECT_EQ(nearest_name(word, names), expected) << word;
}

}  // namespace
}  // namespace plumeria::cli::help_test
