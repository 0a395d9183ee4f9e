#include "programs/csi/call.h"

#include <gtest/gtest.h>

namespace plumeria::csi {
namespace {

// A call inside the body of another stands for one that arrives while the other waits.
class CallTest : public testing::Test {
 protected:
  using Kind = Call::Kind;

  bool runs(Kind kind, const std::function<void(const Call&)>& body = nullptr,
            const std::string& subject = "target") {
    const auto run_body = [&](const Call& call) -> Status {
      if (body) body(call);
      return {};
    };
    return calls_.run(subject, kind, [this] { return time_left_; }, run_body).has_value();
  }

  static bool commits(const Call& call) {
    bool has_changed = false;
    const Status done = call.commit([&]() -> Status {
      has_changed = true;
      return {};
    });
    EXPECT_EQ(done.has_value(), has_changed);
    return has_changed;
  }

  Calls calls_;
  Duration time_left_ = 1min;
};

TEST_F(CallTest, ASubjectHasOneCallOfEachKind) {
  const auto body = [this](const Call&) {
    EXPECT_FALSE(runs(Kind::ordinary));
    EXPECT_TRUE(runs(Kind::ordinary, nullptr, "other"));
    EXPECT_TRUE(runs(Kind::statistics));
    EXPECT_FALSE(runs(Kind::ordinary));
  };
  EXPECT_TRUE(runs(Kind::ordinary, body));
  EXPECT_TRUE(runs(Kind::ordinary));
}

TEST_F(CallTest, NothingIsCommittedAfterTheDeadline) {
  const auto body = [this](const Call& call) {
    EXPECT_TRUE(commits(call));
    time_left_ = Duration::zero();
    EXPECT_FALSE(commits(call));
  };
  EXPECT_TRUE(runs(Kind::ordinary, body));
}

TEST_F(CallTest, AnUnpublishStopsOnlyEarlierCallsFromCommitting) {
  const auto later = [](const Call& call) { EXPECT_TRUE(commits(call)); };
  const auto earlier = [&](const Call& call) {
    EXPECT_TRUE(runs(Kind::unpublish));
    EXPECT_FALSE(commits(call));
    EXPECT_TRUE(runs(Kind::ordinary, later));
  };
  EXPECT_TRUE(runs(Kind::statistics, earlier));
}

TEST_F(CallTest, NoCallBeginsDuringAnUnpublish) {
  const auto body = [this](const Call&) {
    for (const Kind kind : {Kind::ordinary, Kind::statistics, Kind::unpublish}) {
      EXPECT_FALSE(runs(kind));
    }
  };
  EXPECT_TRUE(runs(Kind::unpublish, body));
}

TEST_F(CallTest, AStepGetsHalfOfTheTimeThatIsLeft) {
  const auto body = [this](const Call& call) {
    const std::pair<Duration, Duration> rows[] = {{1min, 10s}, {4s, 2s}, {-1s, 1ms}};
    for (const auto& [left, expected] : rows) {
      time_left_ = left;
      EXPECT_EQ(call.timeout(10s).count(), expected.count());
    }
  };
  EXPECT_TRUE(runs(Kind::ordinary, body));
}

}  // namespace
}  // namespace plumeria::csi
