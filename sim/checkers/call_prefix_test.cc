#include "sim/checkers/call_prefix.h"

#include <gtest/gtest.h>

namespace plumeria::sim {
namespace {

class CallPrefixTest : public testing::Test {
 protected:
  static CallPrefix::Directory files(const std::map<std::string, std::string>& contents) {
    CallPrefix::Directory all;
    for (const auto& [name, text] : contents) all[name] = {all.size(), 0, to_bytes(as_bytes(text))};
    return all;
  }
  void put(const std::string& name, const std::string& text) {
    calls_.change(name, [&text](Bytes& data) { data = to_bytes(as_bytes(text)); });
  }
  bool may_leave(const std::map<std::string, std::string>& contents) const {
    return calls_.judge(files(contents)).empty();
  }

  CallPrefix calls_{files({{"f", "aa"}})};
};

TEST_F(CallPrefixTest, AFinishedFileIsWholeIfALaterChangeSurvives) {
  put("f", "bbb");
  calls_.finished("f");
  calls_.create("done", 0);
  EXPECT_TRUE(may_leave({{"f", "ab"}}));
  EXPECT_TRUE(may_leave({{"f", "bbb"}, {"done", ""}}));
  EXPECT_FALSE(may_leave({{"f", "abb"}, {"done", ""}}));
  EXPECT_FALSE(may_leave({{"f", "bb"}, {"done", ""}}));
}

TEST_F(CallPrefixTest, AFileThatIsWrittenAgainKeepsWhatItHadWhenItWasFinished) {
  put("f", "aab");
  calls_.finished("f");
  calls_.create("done", 0);
  put("f", "aabc");
  EXPECT_TRUE(may_leave({{"f", "aab"}, {"done", ""}}));
  EXPECT_FALSE(may_leave({{"f", "aa"}, {"done", ""}}));
  EXPECT_FALSE(may_leave({{"f", "aabc"}}));
}

TEST_F(CallPrefixTest, NothingIsLostThatWasSynced) {
  calls_.rename("f", "g");
  EXPECT_TRUE(may_leave({{"f", "aa"}}));
  calls_.synced();
  EXPECT_FALSE(may_leave({{"f", "aa"}}));
  EXPECT_TRUE(may_leave({{"g", "aa"}}));
}

}  // namespace
}  // namespace plumeria::sim
