#include "file_system/cache/dirty_data.h"

#include <gtest/gtest.h>

#include <random>
#include <string>

#include "runtime/base/buffer_pool.h"

namespace plumeria::cache {
namespace {

SharedBytes text(std::string_view t) { return SharedBytes::copy_of(as_bytes(t)); }

std::string read(const DirtyData& data, std::uint64_t offset, std::size_t size) {
  Bytes bytes(size, std::byte{'.'});
  data.overlay(offset, bytes);
  return std::string(as_text(bytes));
}

TEST(DirtyData, NewerBytesReplaceOlderOnes) {
  DirtyData data;
  data.insert(0, text("aaaaaaaa"));
  data.insert(2, text("bbb"));
  EXPECT_EQ(read(data, 0, 10), "aabbbaaa..");
  EXPECT_EQ(data.bytes(), 8u);
}

TEST(DirtyData, ASmallRestDoesNotKeepItsRun) {
  DirtyData data;
  const SharedBytes run = text("abcdefgh");
  data.insert(0, run);
  data.erase(1, 7);
  EXPECT_EQ(read(data, 0, 8), "a......h");
  for (const auto& [at, rest] : data.runs()) EXPECT_NE(rest.view().data(), &run.view()[at]);
}

TEST(DirtyData, NorDoesARestThatHasShrunkInSmallSteps) {
  DirtyData data;
  const SharedBytes run = text("abcdefgh");
  data.insert(0, run);
  for (std::uint64_t size = 7; size >= 4; --size) data.truncate(size);
  EXPECT_EQ(read(data, 0, 8), "abcd....");
  EXPECT_NE(data.runs().at(0).view().data(), run.view().data());
}

TEST(DirtyData, OverZerosSharesARunThatHasItAll) {
  DirtyData data;
  const SharedBytes run = text("abcd");
  data.insert(2, run);
  EXPECT_EQ(data.over_zeros(3, 3).view().data(), run.view().data() + 1);
  EXPECT_EQ(as_text(data.over_zeros(1, 3).view()), std::string("\0ab", 3));
  EXPECT_EQ(as_text(data.over_zeros(4, 3).view()), std::string("cd\0", 3));
}

TEST(DirtyData, InsertBelowFillsOnlyGaps) {
  DirtyData data;
  data.insert(2, text("bbb"));
  data.insert_below(0, text("aaaaaaaa"));
  EXPECT_EQ(read(data, 0, 8), "aabbbaaa");
}

TEST(DirtyData, TruncateCutsARunInTwo) {
  DirtyData data;
  data.insert(0, text("abcdef"));
  data.truncate(3);
  EXPECT_EQ(read(data, 0, 6), "abc...");
  EXPECT_EQ(data.bytes(), 3u);
}

TEST(DirtyData, KnowsWhatItCovers) {
  DirtyData data;
  data.insert(0, text("ab"));
  data.insert(5, text("cd"));
  EXPECT_TRUE(data.covers(0, 2));
  EXPECT_TRUE(data.covers(5, 7));
  EXPECT_FALSE(data.covers(1, 6));
}

TEST(DirtyData, FindsTheRunsThatOverlapARange) {
  DirtyData data;
  for (const std::uint64_t at : {0, 10, 20, 30}) data.insert(at, text("xxxx"));
  EXPECT_EQ(data.overlapping(13, 21).bytes(), 8u);
  EXPECT_EQ(read(data.overlapping(13, 21), 8, 18), "..xxxx......xxxx..");
  EXPECT_TRUE(data.overlapping(14, 20).empty());
  EXPECT_TRUE(DirtyData().overlapping(0, 100).empty());
}

TEST(DirtyData, AdjacentRunsAreJoinedUpToASize) {
  DirtyData data;
  for (const std::uint64_t page : {0, 1, 2, 4}) {
    data.insert(page * 4096, text(std::string(4096, static_cast<char>('a' + page))));
  }
  std::vector<std::pair<std::uint64_t, std::string>> found;
  for (const auto& [offset, bytes] : data.joined(8192)) {
    found.emplace_back(offset, as_text(bytes.view()));
  }
  const decltype(found) expected{{0, std::string(4096, 'a') + std::string(4096, 'b')},
                                 {8192, std::string(4096, 'c')},
                                 {16384, std::string(4096, 'e')}};
  EXPECT_EQ(found, expected);
}

TEST(DirtyData, AGapShowsNothingOfAReusedBuffer) {
  Bytes used = uncleared_buffer(pooled_size_min);
  used.back() = std::byte{1};
  recycle(std::move(used));
  EXPECT_TRUE(all_zero(DirtyData().over_zeros(0, pooled_size_min).view()));
}

// So the kernel splits a MiB whose buffer is not aligned.
TEST(DirtyData, OfALargeRunOnlyASharedPageIsCopied) {
  constexpr std::size_t size = 1u << 20;
  const SharedBytes large = text(std::string(size - 2, 'a'));
  DirtyData data;
  data.insert(0, large);
  data.insert(size - 2, text("bb"));
  const auto writes = data.joined(size);
  ASSERT_EQ(writes.size(), 2u);
  EXPECT_EQ(writes[0].second.view().data(), large.view().data());
  EXPECT_EQ(writes[0].second.size(), size - 4096);
  EXPECT_EQ(as_text(writes[1].second.view()), std::string(4094, 'a') + "bb");
}

TEST(DirtyData, BehavesLikeAnArray) {
  std::mt19937_64 random(3);
  DirtyData data;
  std::string model(300, '.');
  for (int step = 0; step < 20000; ++step) {
    const std::uint64_t from = random() % 280;
    const std::size_t size = 1 + random() % 20;
    if (random() % 4 == 0) {
      data.erase(from, from + size);
      model.replace(from, size, std::string(size, '.'));
    } else {
      const std::string bytes(size, static_cast<char>('a' + random() % 26));
      data.insert(from, text(bytes));
      model.replace(from, size, bytes);
    }
    ASSERT_EQ(read(data, 0, 300), model);
    ASSERT_EQ(data.bytes(), 300u - std::count(model.begin(), model.end(), '.'));
  }
}

}  // namespace
}  // namespace plumeria::cache
