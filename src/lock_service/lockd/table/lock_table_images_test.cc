#include <gtest/gtest.h>

#include <cstdint>
#include <optional>

#include "lock_service/lockd/table/lock_table.h"
#include "runtime/base/testing/fault.h"

namespace plumeria::lockd::lock_table_images_test {
namespace {

constexpr LeaseNumber sender{1}, other{2};

class AttachedImagesTest : public ::testing::Test {
 protected:
  AttachedImagesTest() { table_.start_granting({}, out_); }
  ~AttachedImagesTest() override { plant(Fault::none); }

  Decision take(LeaseNumber lease, std::optional<Range> range = {}) {
    table_.request({}, lease, {name_, Sequence{++sequence_}, Mode::exclusive, false, range}, out_);
    EXPECT_EQ(out_.back().kind, Decision::Kind::grant);
    return out_.back();
  }
  void release(const Decision& grant) {
    table_.release({}, grant.lease, {name_, grant.sequence, Mode::none, grant.range}, out_);
  }
  void attach(const Decision& grant) {
    table_.attach(grant.lease, {name_, grant.fence, {lock::BlockImage()}});
  }
  Decision leave_images() {
    const Decision grant = take(sender);
    attach(grant);
    release(grant);
    return grant;
  }
  bool next_grant_has_images(std::optional<Range> range = {}) {
    const Decision grant = take(other, range);
    release(grant);
    return !grant.images.empty();
  }

  LockName name_{lock::LockClass::inode, 0};
  LockTable table_{{}};
  Decisions out_;
  std::uint64_t sequence_ = 0;
};

TEST_F(AttachedImagesTest, TheyGoWithOneGrant) {
  leave_images();
  EXPECT_TRUE(next_grant_has_images());
  EXPECT_FALSE(next_grant_has_images());
}

TEST_F(AttachedImagesTest, TheGrantOfARangeDropsThem) {
  leave_images();
  EXPECT_FALSE(next_grant_has_images(Range{0, 4095}));
  EXPECT_FALSE(next_grant_has_images());
}

TEST_F(AttachedImagesTest, ALateDuplicateIsIgnoredWhoeverHasTheLock) {
  for (const Fault fault : {Fault::none, Fault::images_fence_not_checked}) {
    plant(fault);
    for (const LeaseNumber holder : {other, sender}) {
      const Decision former = leave_images();
      const Decision present = take(holder);
      attach(former);
      release(present);
      EXPECT_EQ(next_grant_has_images(), fault != Fault::none && holder == sender);
    }
  }
}

TEST_F(AttachedImagesTest, ThoseOfAReadOnlyLeaseAreIgnored) {
  table_.set_read_only(sender);
  leave_images();
  EXPECT_FALSE(next_grant_has_images());
}

TEST_F(AttachedImagesTest, TheyEndWithTheirSendersLease) {
  leave_images();
  table_.gone({}, sender, out_);
  EXPECT_FALSE(next_grant_has_images());
}

TEST_F(AttachedImagesTest, TheyEndWhenAnotherServerHasHadTheLock) {
  leave_images();
  table_.forget(lock::GroupSet().set());
  table_.start_granting({}, out_);
  EXPECT_FALSE(next_grant_has_images());
}

TEST_F(AttachedImagesTest, TheOldestMakeWay) {
  for (; name_.number <= AttachedImages::locks_max; ++name_.number) leave_images();
  while (name_.number-- > 0) EXPECT_EQ(next_grant_has_images(), name_.number > 0);
}

}  // namespace
}  // namespace plumeria::lockd::lock_table_images_test
