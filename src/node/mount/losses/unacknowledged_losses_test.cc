#include "node/mount/losses/unacknowledged_losses.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace plumeria::mount {
namespace {

using testing::HasSubstr;
using testing::Not;

fs::Author caller(std::uint32_t uid, std::uint32_t session) {
  return {.process = 7, .uid = uid, .group = group_and_session(8, session)};
}

class UnacknowledgedLossesTest : public testing::Test {
 protected:
  void lose(const std::vector<std::string>& paths, const std::vector<fs::Author>& authors) {
    for (const std::string& path : paths) losses_.name(path, {});
    losses_.add(authors, [](std::uint32_t) { return std::uint64_t{1}; });
  }
  std::string report(const fs::Author& to) const {
    const Status status = losses_.report(to);
    return status ? "" : status.error().message();
  }

  UnacknowledgedLosses losses_;
};

TEST_F(UnacknowledgedLossesTest, AnotherUserOfTheSessionIsStoppedButCannotAcknowledge) {
  lose({"/secret"}, {caller(1, 10)});
  losses_.acknowledge(2);
  EXPECT_TRUE(losses_.stops(caller(2, 10)));
  EXPECT_THAT(report(caller(2, 10)), testing::AllOf(HasSubstr("lost"), Not(HasSubstr("/secret"))));
  EXPECT_EQ(report(caller(2, 11)), "");
  EXPECT_FALSE(losses_.stops(caller(1, 11)));
  losses_.acknowledge(1);
  EXPECT_TRUE(losses_.save().empty());
}

TEST_F(UnacknowledgedLossesTest, TheLossOutlastsItsSession) {
  lose({"/file"}, {caller(1, 10)});
  losses_.session_ended(losses_.sessions().at(0));
  EXPECT_FALSE(losses_.stops(caller(1, 10)));
  EXPECT_THAT(report(caller(1, 11)), HasSubstr("/file"));
}

TEST_F(UnacknowledgedLossesTest, OnlyRootLearnsPathsThatMayBeOfAnotherUser) {
  lose({"/one", "/two"}, {caller(1, 10), caller(2, 20)});
  EXPECT_THAT(report(caller(1, 10)), testing::AllOf(HasSubstr("lost"), Not(HasSubstr("/"))));
  EXPECT_THAT(report(caller(0, 30)), HasSubstr("/two"));
}

TEST_F(UnacknowledgedLossesTest, BeyondTheBoundsEveryAuthorIsStillStopped) {
  for (std::uint32_t i = 1; i <= 3000; ++i) {
    lose({std::string(100, 'x') + std::to_string(i)}, {caller(i % 600 + 1, i)});
  }
  const Bytes saved = losses_.save();
  EXPECT_LT(saved.size(), 60'000u);
  losses_.restore(saved);
  for (std::uint32_t i = 1; i <= 3000; ++i) EXPECT_TRUE(losses_.stops(caller(i % 600 + 1, i)));
  EXPECT_LE(report(caller(0, 0)).size(), UnacknowledgedLosses::report_max);
}

TEST_F(UnacknowledgedLossesTest, BytesThatMakeNoSenseAreALoss) {
  losses_.restore(as_bytes("nonsense"));
  EXPECT_THAT(report(caller(0, 0)), HasSubstr("lost"));
  losses_.restore({});
  EXPECT_TRUE(losses_.empty());
}

}  // namespace
}  // namespace plumeria::mount
