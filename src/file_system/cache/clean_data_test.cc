#include "file_system/cache/clean_data.h"

#include <gtest/gtest.h>

#include <random>
#include <string>

#include "runtime/base/buffer_pool.h"
#include "runtime/base/testing/heap_size.h"

namespace plumeria::cache::clean_data_test {
namespace {

constexpr std::uint64_t file = 7, other = 8, overhead = CleanData::extent_overhead;
constexpr Destination application = Destination::application, page_cache = Destination::page_cache;

SharedBytes text(std::string_view content) { return SharedBytes::copy_of(as_bytes(content)); }

// Gaps read as dots.
std::string read(CleanData& data, FileRange range, Destination destination = application) {
  Bytes bytes(range.size(), std::byte{'.'});
  data.read(range, bytes, destination);
  return std::string(as_text(bytes));
}

TEST(CleanData, NewerBytesReplaceOlderOnesOfTheSameFile) {
  CleanData data;
  data.insert(file, 0, text("aaaaaaaa"));
  data.insert(other, 0, text("oooo"));
  data.insert(file, 2, text("bbb"));
  EXPECT_EQ(read(data, {file, 0, 10}), "aabbbaaa..");
  EXPECT_EQ(read(data, {other, 0, 5}), "oooo.");
}

TEST(CleanData, AGapShowsNothingOfAReusedBuffer) {
  CleanData data;
  data.insert(other, 0, text(std::string(pooled_size_min, 's')));
  data.insert(file, 9, SharedBytes(Bytes(1)));
  recycle(data.over_zeros({other, 0, pooled_size_min}, application));
  EXPECT_TRUE(all_zero(data.over_zeros({file, 0, pooled_size_min}, application)));
}

TEST(CleanData, ThePageCacheGetsAWholeExtentWithoutACopy) {
  CleanData data;
  SharedBytes bytes = text("abc");
  const std::byte* const place = bytes.view().data();
  data.end_fill(data.begin_fill({file, 0, 3}, page_cache), std::move(bytes));
  EXPECT_EQ(data.over_zeros({file, 0, 3}, page_cache).data(), place);
  EXPECT_EQ(data.bytes(), 0u);
}

TEST(CleanData, GapsAreWhatIsNotThere) {
  CleanData data;
  data.insert(file, 2, text("aa"));
  data.insert(file, 4, text("bb"));
  data.insert(file, 8, text("cc"));
  data.insert(other, 0, text("oooooooooooo"));
  const std::vector<FileRange> expected{{file, 1, 2}, {file, 6, 8}, {file, 10, 12}};
  EXPECT_EQ(data.gaps({file, 1, 12}), expected);
  EXPECT_TRUE(data.gaps({file, 3, 6}).empty());
}

TEST(CleanData, ErasingAFileLeavesTheOthers) {
  CleanData data;
  for (const std::uint64_t each : {file - 1, file, other}) data.insert(each, 0, text("aa"));
  data.erase({.file = file});
  EXPECT_EQ(read(data, {file, 0, 2}), "..");
  EXPECT_EQ(data.bytes(), 2 * (2 + overhead));
}

TEST(CleanData, TheLeastRecentlyUsedExtentIsEvictedFirst) {
  CleanData data;
  data.insert(file, 0, text("a"));
  data.insert(file, 1, text("b"));
  data.insert(file, 2, text("c"));
  read(data, {file, 0, 1});
  data.shrink_to(data.bytes() - 1);
  EXPECT_EQ(read(data, {file, 0, 3}), "a.c");
}

TEST(CleanData, InsertingMakesNoCopy) {
  CleanData data;
  Bytes bytes = to_bytes(as_bytes("abc"));
  std::byte* const buffer = bytes.data();
  data.insert(file, 0, SharedBytes(std::move(bytes)));
  buffer[1] = std::byte{'X'};
  EXPECT_EQ(read(data, {file, 0, 3}), "aXc");
}

TEST(CleanData, ARemainderCountsWithItsWholeBufferUntilItIsCopied) {
  CleanData data;
  data.insert(file, 0, text("abcdefgh"));
  data.erase({file, 5, 8});
  EXPECT_EQ(data.bytes(), 8 + overhead);
  data.erase({file, 4, 8});
  EXPECT_EQ(data.bytes(), 4 + overhead);
}

TEST(CleanData, BytesCoverTheMemoryOfManySmallExtents) {
  const std::size_t before = heap_size();
  CleanData data;
  for (std::uint64_t i = 0; i < 10'000; ++i) data.insert(file, 100 * i, SharedBytes(Bytes(50)));
  EXPECT_LE(heap_size() - before, data.bytes());
}

TEST(CleanData, AFillCountsFromItsBeginningAndStoresAtItsEnd) {
  CleanData data;
  const auto fill = data.begin_fill({file, 2, 6}, application);
  EXPECT_EQ(data.bytes(), 4u);
  EXPECT_EQ(data.fills_of({file, 5, 9}), std::vector{fill});
  EXPECT_TRUE(data.fills_of({file, 6, 9}).empty());
  data.end_fill(fill, text("abcd"));
  EXPECT_FALSE(data.is_filling(fill));
  EXPECT_EQ(read(data, {file, 0, 7}), "..abcd.");
  EXPECT_EQ(data.bytes(), 4 + overhead);
}

TEST(CleanData, AFillThatFailsLeavesNothing) {
  CleanData data;
  data.end_fill(data.begin_fill({file, 2, 6}, application), {});
  EXPECT_EQ(data.bytes(), 0u);
}

TEST(CleanData, AFillStoresNothingIfItsRangeChangedMeanwhile) {
  using Change = void (*)(CleanData&);
  const std::pair<Change, const char*> rows[] = {
      {[](CleanData& data) { data.insert(file, 3, text("N")); }, "...N"},
      {[](CleanData& data) { data.erase({file, 0, 1}); }, "...."},
      {[](CleanData& data) { data.clear(); }, "...."},
      {[](CleanData& data) { data.erase({file, 4, 9}); }, "oooo"},
      {[](CleanData& data) { data.erase({.file = other}); }, "oooo"},
      {[](CleanData& data) { data.shrink_to(0); }, "oooo"},
  };
  for (const auto& [change, expected] : rows) {
    CleanData data;
    const auto fill = data.begin_fill({file, 0, 4}, application);
    change(data);
    EXPECT_EQ(data.is_filling(fill), expected[0] == 'o');
    data.end_fill(fill, text("oooo"));
    EXPECT_EQ(read(data, {file, 0, 4}), expected);
  }
}

TEST(CleanData, WhatWasFilledForThePageCacheIsDroppedWhenThatHasReadIt) {
  CleanData data;
  data.end_fill(data.begin_fill({file, 0, 4}, page_cache), text("abcd"));
  EXPECT_EQ(read(data, {file, 0, 2}, page_cache), "ab");
  EXPECT_EQ(read(data, {file, 2, 4}, page_cache), "cd");
  EXPECT_EQ(data.bytes(), 0u);
}

TEST(CleanData, WhatAnApplicationHasReadStaysWhenThePageCacheReadsItToo) {
  CleanData data;
  data.end_fill(data.begin_fill({file, 0, 4}, page_cache), text("abcd"));
  read(data, {file, 0, 1}, application);
  read(data, {file, 0, 4}, page_cache);
  EXPECT_EQ(read(data, {file, 0, 4}), "abcd");
}

TEST(CleanData, RandomChangesAgreeWithAString) {
  constexpr std::uint64_t size = 200;
  std::mt19937 random(1);
  CleanData data;
  std::string model(size, '.');
  for (int step = 0; step < 3000; ++step) {
    const std::uint64_t begin = random() % size, length = 1 + random() % (size - begin);
    const char value = random() % 3 == 0 ? '.' : static_cast<char>('a' + step % 26);
    model.replace(begin, length, length, value);
    if (value == '.') {
      data.erase({file, begin, begin + length});
    } else {
      data.insert(file, begin, text(std::string(length, value)));
    }
    ASSERT_EQ(read(data, {file, 0, size}), model) << "step " << step;
  }
  data.shrink_to(0);
  EXPECT_EQ(data.bytes(), 0u);
}

}  // namespace
}  // namespace plumeria::cache::clean_data_test
