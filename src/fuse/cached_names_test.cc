#include "fuse/cached_names.h"

#include <gtest/gtest.h>

#include "fuse/kernel_names.h"

namespace plumeria::fuse::cached_names_test {
namespace {

constexpr fs::InodeNumber shared{2}, own{3};
constexpr TimePoint now{1h};

bool tell(CachedNames& names, fs::InodeNumber directory) {
  const bool is_cached = names.grant(now, directory, 1);
  if (is_cached) names.add(directory, "name");
  return is_cached;
}

// Until the first one that is cached.
std::uint32_t uncached_names(CachedNames& names, fs::InodeNumber directory) {
  std::uint32_t count = 0;
  while (!tell(names, directory)) ++count;
  return count;
}

void take_away(CachedNames& names, fs::InodeNumber directory) {
  if (names.lock_goes(now, directory)) names.epoch_raised({});
}

TEST(CachedNamesTest, OnlyADirectoryWithCachedNamesTakesAnEpoch) {
  CachedNames names(NameCache::always);
  EXPECT_TRUE(tell(names, own));
  EXPECT_FALSE(names.grant(now, shared, 0));
  EXPECT_FALSE(names.lock_goes(now, shared));
  EXPECT_TRUE(tell(names, shared));
  EXPECT_TRUE(names.lock_goes(now, shared));
  names.epoch_raised({});
  EXPECT_FALSE(names.any());
  EXPECT_FALSE(names.lock_goes(now, own));
}

TEST(CachedNamesTest, ADirectoryThatKeepsGoingTakesTwoEpochs) {
  CachedNames names(NameCache::automatic);
  for (int i = 0; i < 2; ++i) {
    EXPECT_TRUE(tell(names, shared));
    take_away(names, shared);
  }
  for (int i = 0; i < 100; ++i) {
    EXPECT_TRUE(tell(names, own));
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
  EXPECT_TRUE(tell(names, shared));
  names.epoch_raised({shared, own});
  EXPECT_TRUE(names.lock_goes(now, shared));
  EXPECT_FALSE(names.lock_goes(now, own));
}

TEST(CachedNamesTest, ANameThatIsMovedTakesOneEpochWhereItArrives) {
  CachedNames names(NameCache::automatic);
  take_away(names, shared);
  take_away(names, shared);
  EXPECT_TRUE(tell(names, own));
  names.moved(own, shared, "moved");
  EXPECT_TRUE(names.lock_goes(now, shared));
  names.epoch_raised({});
  EXPECT_FALSE(tell(names, own));
  names.moved(own, shared, "moved");
  EXPECT_FALSE(names.lock_goes(now, shared));
}

TEST(CachedNamesTest, NeverMeansNoEpoch) {
  CachedNames names(NameCache::never);
  EXPECT_FALSE(tell(names, shared));
  EXPECT_FALSE(names.lock_goes(now, shared));
}

TEST(CachedNamesTest, AListHasAllNamesUntilItIsTaken) {
  using namespace std::string_literals;
  CachedNames names(NameCache::always);
  names.add(own, "unlisted");
  names.keep_lists();
  for (const char* name : {"ab", "ab", "b"}) names.add(shared, name);
  names.moved(own, shared, "c");
  EXPECT_EQ(names.take(own), std::nullopt);
  names.epoch_raised({shared});
  EXPECT_EQ(names.take(shared), "ab\0b\0c\0"s);
  EXPECT_FALSE(names.any());
}

TEST(CachedNamesTest, NamesThatDoNotFitTakeAnEpoch) {
  CachedNames names(NameCache::always);
  names.keep_lists();
  const auto fill = [&](fs::InodeNumber directory, std::size_t bytes) {
    for (std::size_t i = 0; i < bytes / 256; ++i)
      names.add(directory, std::string(255, "ab"[i % 2]));
  };
  fill(own, CachedNames::list_max + 1024);
  EXPECT_EQ(names.take(own), std::nullopt);
  EXPECT_TRUE(names.lock_goes(now, own));
  for (std::uint64_t i = 1; i < CachedNames::lists_max / CachedNames::list_max; ++i) {
    fill(fs::InodeNumber{100 + i}, CachedNames::list_max);
  }
  fill(shared, CachedNames::list_max);
  EXPECT_EQ(names.take(shared), std::nullopt);
  names.forgotten(shared);
  names.forgotten(fs::InodeNumber{101});
  fill(shared, CachedNames::list_max);
  EXPECT_NE(names.take(shared), std::nullopt);
}

TEST(CachedNamesTest, KernelsThatMayKeepAbsentNamesAreKnown) {
  for (const char* release : {"6.16.0", "6.18.4-amd64", "7.3.0", "8.0"}) {
    EXPECT_TRUE(expires_absent_names(release)) << release;
  }
  for (const char* release : {"", "6.12.0-200.el10", "6.19.0", "7.0.0-14-generic", "7.2.1"}) {
    EXPECT_FALSE(expires_absent_names(release)) << release;
  }
}

}  // namespace
}  // namespace plumeria::fuse::cached_names_test
