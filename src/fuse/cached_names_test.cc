#include "fuse/cached_names.h"

#include <gtest/gtest.h>

namespace plumeria::fuse::cached_names_test {
namespace {

constexpr fs::InodeNumber shared{2}, own{3};
constexpr TimePoint now{1h};

// Until the first one that is cached.
std::uint32_t uncached_names(CachedNames& names, fs::InodeNumber directory) {
  std::uint32_t count = 0;
  while (!names.grant(now, directory, 1)) ++count;
  return count;
}

void take_away(CachedNames& names, fs::InodeNumber directory) {
  if (names.lock_goes(now, directory)) names.epoch_raised({});
}

TEST(CachedNamesTest, OnlyADirectoryWithCachedNamesTakesAnEpoch) {
  CachedNames names(NameCache::always);
  EXPECT_TRUE(names.grant(now, own, 1));
  EXPECT_FALSE(names.grant(now, shared, 0));
  EXPECT_FALSE(names.lock_goes(now, shared));
  EXPECT_TRUE(names.grant(now, shared, 1));
  EXPECT_TRUE(names.lock_goes(now, shared));
  names.epoch_raised({});
  EXPECT_FALSE(names.any());
  EXPECT_FALSE(names.lock_goes(now, own));
}

TEST(CachedNamesTest, ADirectoryThatKeepsGoingTakesTwoEpochs) {
  CachedNames names(NameCache::automatic);
  for (int i = 0; i < 2; ++i) {
    EXPECT_TRUE(names.grant(now, shared, 1));
    take_away(names, shared);
  }
  for (int i = 0; i < 100; ++i) {
    EXPECT_TRUE(names.grant(now, own, 1));
    EXPECT_FALSE(names.grant(now, shared, 200));
    EXPECT_FALSE(names.lock_goes(now, shared));
  }
}

TEST(CachedNamesTest, EachEpochMakesTheWaitLongerUpToALimit) {
  CachedNames names(NameCache::automatic);
  for (const std::uint32_t expected : {0, 0, 256, 1024, 4096, 16384, 16384}) {
    EXPECT_EQ(uncached_names(names, shared), expected);
    take_away(names, shared);
    names.forgotten(shared);
  }
  for (std::uint64_t i = 0; i < CachedNames::directories_max; ++i) {
    take_away(names, fs::InodeNumber{100 + i});
  }
  EXPECT_EQ(uncached_names(names, shared), 0u);
}

TEST(CachedNamesTest, ADirectoryThatGoesNowAndThenHasTheShortestWait) {
  CachedNames names(NameCache::automatic);
  for (int i = 0; i < 4; ++i) {
    uncached_names(names, shared);
    take_away(names, shared);
  }
  EXPECT_EQ(uncached_names(names, shared), 4096u);
  EXPECT_TRUE(names.lock_goes(now + CachedNames::soon, shared));
  EXPECT_EQ(uncached_names(names, shared), 256u);
}

TEST(CachedNamesTest, AListingUnderWayOutlastsAnEpoch) {
  CachedNames names(NameCache::automatic);
  EXPECT_TRUE(names.grant(now, shared, 10));
  names.epoch_raised({shared, own});
  EXPECT_TRUE(names.lock_goes(now, shared));
  EXPECT_FALSE(names.lock_goes(now, own));
}

TEST(CachedNamesTest, ANameThatIsMovedTakesOneEpochWhereItArrives) {
  CachedNames names(NameCache::automatic);
  take_away(names, shared);
  take_away(names, shared);
  EXPECT_TRUE(names.grant(now, own, 1));
  names.moved(own, shared);
  EXPECT_TRUE(names.lock_goes(now, shared));
  names.epoch_raised({});
  EXPECT_FALSE(names.grant(now, own, 1));
  names.moved(own, shared);
  EXPECT_FALSE(names.lock_goes(now, shared));
}

TEST(CachedNamesTest, NeverMeansNoEpoch) {
  CachedNames names(NameCache::never);
  EXPECT_FALSE(names.grant(now, shared, 1));
  EXPECT_FALSE(names.lock_goes(now, shared));
}

}  // namespace
}  // namespace plumeria::fuse::cached_names_test
