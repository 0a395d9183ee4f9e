#include <gtest/gtest.h>

#include "lock_service/lockd/table/lock_table.h"
#include "runtime/base/check.h"

namespace plumeria::lockd::retainers_test {
namespace {

constexpr LockName name{lock::LockClass::inode, 1};
constexpr LeaseNumber reader{1}, writer{2};

// The reader has released the lock, and retains the data.
class RetainersTest : public testing::Test {
 protected:
  RetainersTest() {
    table_.start_granting({}, out_);
    first_ = take(reader, Mode::shared);
    declare(first_, Mode::shared);
    release(first_);
  }

  Decision take(LeaseNumber by, Mode mode, std::optional<Range> range = {}) {
    table_.request({}, by, {name, Sequence{1}, mode, false, range}, out_);
    CHECK(out_.back().kind == Decision::Kind::grant && out_.back().lease == by);
    return out_.back();
  }
  void declare(const Decision& grant, Mode held) {
    table_.unchanged(grant.lease, {name, grant.sequence, held, grant.fence, /*retains=*/true});
  }
  void release(const Decision& grant, Mode keep = Mode::none) {
    table_.release({}, grant.lease, {name, grant.sequence, keep, grant.range}, out_);
  }
  bool is_intact(LeaseNumber lease = reader) { return take(lease, Mode::shared).is_intact; }

  LockTable table_{{}};
  Decisions out_;
  Decision first_;
};

TEST_F(RetainersTest, DataAreIntactIfEveryExclusiveHolderSaysSo) {
  for (const LeaseNumber lease : {writer, LeaseNumber{3}}) {
    const Decision grant = take(lease, Mode::exclusive);
    EXPECT_FALSE(grant.is_intact);
    declare(grant, Mode::exclusive);
    release(grant);
  }
  EXPECT_TRUE(is_intact());
}

TEST_F(RetainersTest, ALaterHolderDoesNotSpeakForASilentOne) {
  release(take(writer, Mode::exclusive));
  const Decision grant = take(writer, Mode::exclusive);
  declare(grant, Mode::exclusive);
  release(grant);
  EXPECT_FALSE(is_intact());
}

TEST_F(RetainersTest, AnExclusiveRangeCountsAsAChange) {
  release(take(writer, Mode::exclusive, Range{0, 4095}));
  EXPECT_FALSE(is_intact());
}

TEST_F(RetainersTest, AWriterThatHasDowngradedSpeaksOnlyForTheTimeSince) {
  const Decision grant = take(writer, Mode::exclusive);
  declare(grant, Mode::shared);  // overtakes the downgrade
  release(grant, Mode::shared);
  declare(grant, Mode::shared);
  release(grant);
  EXPECT_FALSE(is_intact());
  EXPECT_TRUE(is_intact(writer));
}

TEST_F(RetainersTest, LateDuplicatesOfARequestAndItsDeclarationProveNothing) {
  release(take(writer, Mode::exclusive));
  take(reader, Mode::shared);
  declare(first_, Mode::shared);
  release(first_);
  EXPECT_FALSE(is_intact());
}

TEST_F(RetainersTest, NothingIsKnownOfALockThatAnotherServerHasHad) {
  table_.forget(lock::GroupSet().set());
  table_.start_granting({}, out_);
  EXPECT_FALSE(is_intact());
}

}  // namespace
}  // namespace plumeria::lockd::retainers_test
