#include "virtual_disk/disk/retained.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace plumeria::disk {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;

constexpr std::uint64_t no_incarnation = 0;

void acknowledge(Retained& retained, std::uint64_t order, std::uint64_t segment,
                 std::uint64_t incarnation = 1) {
  wire::Request request;
  request.address.segment = Segment{segment};
  retained.acknowledged(order, request, SharedBytes(Bytes(10)), incarnation);
}

TEST(RetainedTest, AFlushCoversOnlyItsSegmentsAndWhatWasAcknowledgedBefore) {
  Retained retained;
  for (std::uint64_t order = 1; order <= 3; ++order) acknowledge(retained, order, 6 + order);
  const std::uint64_t sent = retained.last_acknowledgement();
  acknowledge(retained, 4, 8);
  acknowledge(retained, 5, 7);
  retained.covered(sent, 1, {Segment{8}, Segment{6}});
  EXPECT_THAT(retained.unknown_to(no_incarnation), ElementsAre(1, 3, 4, 5));
  retained.covered(sent, 1, {});
  EXPECT_THAT(retained.unknown_to(no_incarnation), ElementsAre(4, 5));
  retained.covered(retained.last_acknowledgement(), 1, {});
  EXPECT_THAT(retained.unknown_to(no_incarnation), IsEmpty());
  EXPECT_EQ(retained.bytes(), 0);
}

TEST(RetainedTest, AFlushDoesNotCoverWhatOnlyAnEarlierServerHad) {
  Retained retained;
  acknowledge(retained, 1, 7);
  acknowledge(retained, 2, 7);
  acknowledge(retained, 2, 7, 2);
  retained.covered(retained.last_acknowledgement(), 2, {Segment{7}});
  EXPECT_THAT(retained.unknown_to(no_incarnation), ElementsAre(1));
}

}  // namespace
}  // namespace plumeria::disk
