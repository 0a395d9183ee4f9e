#include "runtime/os/net/pending_connections.h"

#include <gtest/gtest.h>

namespace plumeria::os::pending_connections_test {
namespace {

using net::PeerId;

TEST(PendingConnectionsTest, TheOldestOfTheBusiestSourceGivesWay) {
  PendingConnections pending;
  pending.add(PeerId{1}, "mount");
  pending.add(PeerId{2}, "flood");
  pending.add(PeerId{3}, "flood");
  EXPECT_EQ(pending.first_to_give_way(), PeerId{2});
  pending.remove(PeerId{2});
  EXPECT_EQ(pending.first_to_give_way(), PeerId{1}) << "among equals, the oldest";
  pending.remove(PeerId{1});
  pending.remove(PeerId{1});
  EXPECT_EQ(pending.first_to_give_way(), PeerId{3});
  EXPECT_EQ(pending.size(), 1u);
}

}  // namespace
}  // namespace plumeria::os::pending_connections_test
