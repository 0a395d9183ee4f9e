#include "file_system/fs/directory/offsets.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <optional>
#include <set>
#include <string>

#include "schema/format/directory.h"

namespace plumeria::fs::offsets_test {
namespace {

using Cookies = std::set<std::uint64_t>;

std::uint64_t cookie_of(std::size_t number) {
  return format::cookie_base(std::to_string(number), /*hash_seed=*/7);
}

// Cookies that agree in their upper `bits`.
Cookies similar(std::size_t count, int bits) {
  const std::uint64_t lower = ~0ull >> (bits + 1);
  Cookies cookies;
  for (std::size_t i = 0; i < count; ++i) {
    cookies.insert((cookie_of(0) & ~lower) | (cookie_of(i) & lower));
  }
  return cookies;
}

// Returns one entry, as to a caller with the smallest buffer, and moves `offset` behind it.
std::optional<std::uint64_t> next(const Cookies& directory, std::uint64_t& offset) {
  const std::vector cookies(directory.lower_bound(first_cookie_at(offset)), directory.end());
  const std::vector<PlacedEntry> placed = place_entries(cookies, offset);
  if (placed.empty()) return std::nullopt;
  offset = placed.front().offset;
  return cookies[placed.front().index];
}

// Expects each entry once, and returns the greatest offset.
std::uint64_t list_one_by_one(const Cookies& directory) {
  Cookies listed;
  std::uint64_t offset = 0, greatest = 0;
  while (const auto cookie = next(directory, offset)) {
    if (!listed.insert(*cookie).second) break;
    greatest = std::max(greatest, offset);
  }
  EXPECT_EQ(listed, directory);
  EXPECT_FALSE(next(directory, offset));
  return greatest;
}

TEST(OffsetsTest, EntriesWithoutConflictKeepTheOrderOfTheirCookies) {
  Cookies directory;
  for (std::size_t i = 0; i < 100; ++i) directory.insert(cookie_of(i));
  std::uint64_t offset = 0;
  for (const std::uint64_t cookie : directory) EXPECT_EQ(next(directory, offset), cookie);
}

TEST(OffsetsTest, CookiesThatAgreeInTheirUpperBitsGetShortOffsets) {
  EXPECT_LE(list_one_by_one(similar(8, 40)), INT32_MAX);
}

TEST(OffsetsTest, NamesOfEqualHashGetShortOffsets) {
  Cookies directory;
  for (std::uint64_t i = 0; i < format::cookie_collisions; ++i) directory.insert(cookie_of(0) + i);
  EXPECT_LE(list_one_by_one(directory), INT32_MAX);
}

TEST(OffsetsTest, TheLowestAndTheHighestCookieAreListed) {
  EXPECT_LE(list_one_by_one({8, 9, INT64_MAX - 1, INT64_MAX}), INT32_MAX);
  std::uint64_t offset = reserved_offset_max;
  EXPECT_EQ(next({8}, offset), 8u);
}

TEST(OffsetsTest, ABucketWithMoreEntriesThanRanksGetsLongOffsets) {
  const std::uint64_t greatest = list_one_by_one(similar(300, 20));
  EXPECT_GT(greatest, INT32_MAX);
  EXPECT_LE(greatest, INT64_MAX);
}

TEST(OffsetsTest, RemovingWhatWasListedSkipsNothing) {
  Cookies directory = similar(8, 40);
  std::uint64_t offset = 0;
  while (const auto cookie = next(directory, offset)) directory.erase(*cookie);
  EXPECT_TRUE(directory.empty());
}

TEST(OffsetsTest, EntriesThatComeAndGoMakeNoOtherSkippedOrRepeated) {
  const Cookies lasting = similar(10, 24), all = similar(200, 24);
  std::multiset<std::uint64_t> listed;
  std::uint64_t offset = 0;
  for (std::size_t step = 0;; ++step) {
    const auto cookie = next(step % 3 == 1 ? all : lasting, offset);
    if (!cookie) break;
    listed.insert(*cookie);
  }
  for (const std::uint64_t cookie : lasting) EXPECT_EQ(listed.count(cookie), 1u);
  for (const std::uint64_t cookie : all) EXPECT_LE(listed.count(cookie), 1u);
}

TEST(OffsetsTest, AnOffsetThatWasNeverHandedOutDoesNotRestartTheListing) {
  for (std::uint64_t offset : {1ull << 31, 1ull << 50, ~0ull >> 1, ~0ull}) {
    EXPECT_FALSE(next(similar(8, 0), offset));
  }
}

TEST(OffsetsTest, ALargeDirectoryGetsAscendingShortOffsets) {
  std::vector<std::uint64_t> cookies;
  for (std::size_t i = 0; i < 200'000; ++i) cookies.push_back(cookie_of(i));
  std::ranges::sort(cookies);
  const std::vector<PlacedEntry> placed = place_entries(cookies, 0);
  ASSERT_EQ(placed.size(), cookies.size());
  EXPECT_EQ(std::ranges::adjacent_find(placed, std::greater_equal(), &PlacedEntry::offset),
            placed.end());
  EXPECT_LE(placed.back().offset, INT32_MAX);
}

}  // namespace
}  // namespace plumeria::fs::offsets_test
