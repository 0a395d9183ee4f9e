#include "node/fuse/mounting/syncfs_route.h"

#include <gtest/gtest.h>

#include "node/fuse/protocol/encode.h"

namespace plumeria::fuse::syncfs_route_test {
namespace {

fuse_init_in init_of(std::uint32_t minor, std::uint32_t flags2) {
  return {.major = 7, .minor = minor, .flags = FUSE_INIT_EXT, .flags2 = flags2};
}

TEST(SyncfsRouteTest, TheFlagIsPreferredAndOldKernelsGetTheSyncPage) {
  EXPECT_EQ(syncfs_route_of(init_of(44, 0)), SyncfsRoute::sync_page);
  EXPECT_EQ(syncfs_route_of(init_of(45, 0)), SyncfsRoute::block_device);
  EXPECT_EQ(syncfs_route_of(init_of(46, has_syncfs_2)), SyncfsRoute::block_device);
  EXPECT_EQ(syncfs_route_of(init_of(47, 0)), SyncfsRoute::block_device);
  EXPECT_EQ(syncfs_route_of(init_of(47, has_syncfs_2)), SyncfsRoute::init_flag);
}

TEST(SyncfsRouteTest, TheReplyToInitHasTheFlagOnlyIfItIsWanted) {
  const fuse_init_in offer = init_of(47, has_syncfs_2);
  EXPECT_EQ(encode_init(offer, false, /*asks_for_syncfs=*/true).flags2, has_syncfs_2);
  EXPECT_EQ(encode_init(offer, false, /*asks_for_syncfs=*/false).flags2, 0u);
}

}  // namespace
}  // namespace plumeria::fuse::syncfs_route_test
