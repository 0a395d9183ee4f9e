// Every question, its answer and a mount's figures still have the members in admin.json. Readers
// skip what they do not know, so members may be added.
#include <absl/strings/str_split.h>
#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

#include "programs/admin/questions.h"
#include "tests/protocol/test_files.h"

namespace plumeria::protocol_test {
namespace {

using namespace admin;

class StoredJson : public testing::Test {
 protected:
  // Each value must survive being decoded and encoded.
  template <class T>
  void expect(const std::string& name) {
    ASSERT_TRUE(stored_.contains(name)) << "add \"" << name << "\" to admin.json";
    const T decoded = json::decode<T>(stored_[name].dump()).value();
    const auto again = nlohmann::json::parse(json::encode(decoded));
    for (const auto& change : nlohmann::json::diff(stored_[name], again)) {
      EXPECT_TRUE(change["op"] == "add") << name << ": " << change.dump();
    }
    stored_.erase(name);
  }
  template <class... Questions>
  std::size_t expect_questions() {
    (expect<Questions>(Questions::kind.name), ...);
    (expect<typename Questions::Answer>(std::string("answer to ") + Questions::kind.name), ...);
    return sizeof...(Questions);
  }

  nlohmann::json stored_ =
      nlohmann::json::parse(text_of_file(PLUMERIA_TREE "tests/protocol/admin.json"));
};

TEST_F(StoredJson, NoMemberIsLostOrRenamed) {
  expect<Envelope>("envelope");
  expect<stats::MountFigures>("figures");
  expect<AskCluster>("cluster with quotas");
  expect<stats::ClusterView>("answer to cluster with quotas");
  const std::size_t questions =
      expect_questions<AskStatus, AskEnd, AskLocks, AskParties, AskCluster, AskEvict, AskRevoke,
                       AskUpgrade, AskHandOver, AskSync, AskSyncfs, AskCeph, AskEntry, AskChain,
                       AskCreateSnapshot, AskDeleteSnapshot, AskRecordScrub, AskSetQuota,
                       AskRecordScrubPosition, AskRemoveQuota, AskWalk, AskStopWalk, AskQuota,
                       AskQuotas, AskLosses>();
  const std::vector<std::string> parts = absl::StrSplit(
      text_of_file(PLUMERIA_TREE "src/programs/admin/questions.h"), "QuestionKind kind{");
  EXPECT_EQ(questions, parts.size() - 1) << "a question is not listed above";
  EXPECT_EQ(stored_.dump(), "{}") << "these are no longer spoken";
}

}  // namespace
}  // namespace plumeria::protocol_test
