#include "node/fuse/watchdog/cache_register.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>
#include <random>

#include "node/fuse/protocol/encode.h"

namespace plumeria::fuse::cache_register_test {
namespace {

ByteView view_of(const auto& value) { return std::as_bytes(std::span(&value, 1)); }

TEST(CacheRegisterTest, OpenFilesComeFirstUnlessTheyMayBeDirtyAndClosedOnesShowNoPages) {
  CacheRegister shared = CacheRegister::map().value();
  shared.replying(FUSE_CREATE, 1, view_of(fuse_entry_out{.nodeid = 2}));
  shared.replying(FUSE_SYMLINK, 1, view_of(fuse_entry_out{.nodeid = 3}));
  shared.replying(FUSE_TMPFILE, 1, view_of(fuse_entry_out{.nodeid = 4}));
  shared.replying(FUSE_OPEN, 4, view_of(fuse_open_out{}));
  for (const std::uint64_t node : {2, 4}) shared.heard(FUSE_RELEASE, node, Arguments(ByteView()));
  shared.replying(FUSE_LOOKUP, 1, view_of(fuse_entry_out{.nodeid = 5}));
  shared.heard(FUSE_OPEN, 5, Arguments(view_of(fuse_open_in{})));
  shared.replying(FUSE_OPEN, 5, view_of(fuse_open_out{}));
  EXPECT_EQ(shared.nodes().front().node, 5u);
  EXPECT_EQ(shared.nodes().back().node, 4u);
  EXPECT_THAT(shared.nodes(),
              testing::UnorderedElementsAre(CachedNode{2, false}, CachedNode{3, true},
                                            CachedNode{4, true}, CachedNode{5, true}));
}

TEST(CacheRegisterTest, ItHasTheInodesThatHaveLookups) {
  CacheRegister shared = CacheRegister::map().value();
  std::map<std::uint64_t, std::uint64_t> lookups;
  std::mt19937 random(1);
  for (int step = 0; step < 5000; ++step) {
    const std::uint64_t node = random() % 100;
    if (lookups.contains(node) && random() % 4 != 0) {
      const std::uint64_t count = 1 + random() % lookups[node];
      const struct {
        fuse_batch_forget_in in;
        fuse_forget_one one;
      } batch{{.count = 1}, {node, count}};
      if (step % 2 == 0) shared.heard(FUSE_BATCH_FORGET, 0, Arguments(view_of(batch)));
      if (step % 2 == 1) shared.heard(FUSE_FORGET, node, Arguments(view_of(count)));
      if ((lookups[node] -= count) == 0) lookups.erase(node);
    } else if (step % 2 == 0) {
      shared.replying(FUSE_LOOKUP, 1, view_of(fuse_entry_out{.nodeid = node}));
      ++lookups[node];
    } else {
      Bytes listing;
      append_entry_plus(listing, {.name = ".."}, {.nodeid = 1000});
      for (const std::uint64_t named : {node, node / 2}) {
        append_entry_plus(listing, {.name = std::string(1 + random() % 20, 'n')},
                          {.nodeid = named});
        ++lookups[named];
      }
      shared.replying(FUSE_READDIRPLUS, 1, listing);
    }
    lookups.erase(0);
    ASSERT_EQ(shared.nodes().size(), lookups.size());
    for (const CachedNode& one : shared.nodes()) ASSERT_TRUE(lookups.contains(one.node));
  }
}

}  // namespace
}  // namespace plumeria::fuse::cache_register_test
