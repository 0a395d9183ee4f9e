#include "file_system/cache/read_ahead.h"

#include <gtest/gtest.h>

#include <string>

namespace plumeria::cache::read_ahead_test {
namespace {

constexpr std::uint64_t kibibyte = 1024;

// All offsets and sizes are in KiB.
class ReadAheadTest : public testing::Test {
 protected:
  // These return the requests as "begin-end begin-end".
  std::string miss(std::uint64_t begin, std::uint64_t end) { return read(begin, end, true); }
  std::string hit(std::uint64_t begin, std::uint64_t end) { return read(begin, end, false); }

  std::string read(std::uint64_t begin, std::uint64_t end, bool is_miss) {
    const FileRange range{file_, begin * kibibyte, end * kibibyte};
    std::string text;
    for (const FileRange request :
         streams_.follow({range, size_ * kibibyte, is_miss, now_}, window_max_ * kibibyte)) {
      if (!text.empty()) text += ' ';
      text += std::to_string(request.begin / kibibyte) + '-';
      text += std::to_string(request.end / kibibyte);
    }
    return text;
  }

  void revoke() {
    streams_.revoked(now_, {file_});
    streams_.forget(file_);
  }

  ReadAhead streams_;
  TimePoint now_{1h};
  std::uint64_t file_ = 7, size_ = 1'000'000, window_max_ = 4096;
};

TEST_F(ReadAheadTest, TheSecondReadOfAStreamOpensAWindowThatGrows) {
  EXPECT_EQ(miss(0, 128), "");
  EXPECT_EQ(miss(128, 256), "256-512 512-1024");
  EXPECT_EQ(hit(256, 384), "1024-1536");
  EXPECT_EQ(hit(384, 512), "1536-2048");
  EXPECT_EQ(hit(512, 640), "2048-3072");
}

TEST_F(ReadAheadTest, AFullWindowMovesOnByWholeRequests) {
  miss(0, 1024);
  EXPECT_EQ(miss(1024, 2048), "2048-3072 3072-4096 4096-5120 5120-6144");
  EXPECT_EQ(hit(2048, 2560), "");
  EXPECT_EQ(hit(2560, 3072), "6144-7168");
}

TEST_F(ReadAheadTest, NothingIsRequestedBeyondTheEnd) {
  size_ = 300;
  miss(0, 128);
  EXPECT_EQ(miss(128, 256), "256-300");
  EXPECT_EQ(hit(256, 300), "");
}

TEST_F(ReadAheadTest, RandomReadsRequestNothing) {
  for (const std::uint64_t at : {800, 80, 8000, 400, 40}) EXPECT_EQ(miss(at, at + 8), "");
}

TEST_F(ReadAheadTest, ReadingTheSameBytesAgainOrBackwardsRequestsNothing) {
  for (const std::uint64_t at : {80, 80, 72, 64, 56, 48}) EXPECT_EQ(miss(at, at + 8), "");
}

TEST_F(ReadAheadTest, ReadsFromMemoryBeginNoStream) {
  for (const std::uint64_t at : {0, 8, 16, 24}) EXPECT_EQ(hit(at, at + 8), "");
}

TEST_F(ReadAheadTest, TwoReadsInTheWrongOrderContinueTheStream) {
  miss(0, 128);
  miss(128, 256);
  EXPECT_EQ(hit(384, 512), "1024-1536 1536-2048");
  EXPECT_EQ(hit(256, 384), "");
  EXPECT_EQ(hit(512, 640), "");
  EXPECT_EQ(hit(640, 768), "2048-3072");
}

TEST_F(ReadAheadTest, TwoReadersOfOneFileHaveAStreamEach) {
  miss(0, 4);
  miss(1024, 1028);
  EXPECT_EQ(miss(4, 8), "8-16 16-32");
  EXPECT_EQ(miss(1028, 1032), "1032-1040 1040-1056");
}

TEST_F(ReadAheadTest, TheWindowStartsSmallAgainIfItsDataWereEvicted) {
  miss(0, 1024);
  miss(1024, 2048);
  EXPECT_EQ(miss(2048, 2056), "2056-2064 2064-2080");
}

TEST_F(ReadAheadTest, WithoutMemoryNothingIsRequested) {
  window_max_ = 16;
  miss(0, 128);
  EXPECT_EQ(miss(128, 256), "");
}

TEST_F(ReadAheadTest, AStreamEndsWhenItsFileIsForgotten) {
  miss(0, 128);
  streams_.forget(file_);
  EXPECT_EQ(miss(128, 256), "");
}

TEST_F(ReadAheadTest, ARevokeOfUnreadDataClosesTheWindowUntilASecondHasPassedWithoutOne) {
  miss(0, 128);
  ASSERT_NE(miss(128, 256), "");
  for (int i = 0; i < 3; ++i) {
    revoke();
    now_ += 900ms;
    miss(0, 128);
    EXPECT_EQ(miss(128, 256), "");
  }
  now_ += 100ms;
  EXPECT_NE(miss(256, 384), "");
}

TEST_F(ReadAheadTest, ARevokeThatWastesNothingLeavesTheWindowOpen) {
  size_ = 300;
  miss(0, 128);
  miss(128, 256);
  hit(256, 300);
  revoke();
  miss(0, 128);
  EXPECT_EQ(miss(128, 256), "256-300");
}

TEST_F(ReadAheadTest, ARevokeOfARangeClosesTheWindowOnlyIfItTakesUnreadData) {
  miss(0, 128);
  miss(128, 256);
  streams_.revoked(now_, {file_, 0, 256 * kibibyte});
  EXPECT_NE(hit(256, 384), "");
  streams_.revoked(now_, {file_, 400 * kibibyte, 404 * kibibyte});
  EXPECT_EQ(hit(384, 512), "");
}

TEST_F(ReadAheadTest, ARevokeLeavesTheWindowsOfOtherFilesOpen) {
  miss(0, 128);
  miss(128, 256);
  revoke();
  ++file_;
  miss(0, 128);
  EXPECT_NE(miss(128, 256), "");
}

TEST_F(ReadAheadTest, TheLeastRecentlyUsedStreamGivesWay) {
  for (file_ = 0; file_ <= ReadAhead::streams_max; ++file_) miss(0, 4);
  file_ = 1;
  EXPECT_NE(miss(4, 8), "");
  file_ = 0;
  EXPECT_EQ(miss(4, 8), "");
}

}  // namespace
}  // namespace plumeria::cache::read_ahead_test
