#include "fuse/new_files.h"

#include <gtest/gtest.h>

namespace plumeria::fuse::new_files_test {
namespace {

constexpr fs::InodeNumber file{7};

class NewFilesTest : public testing::Test {
 protected:
  NewFilesTest() { files.made(file); }
  void write(std::uint64_t offset, std::size_t length, char with = 'a') {
    files.written(file, offset, as_bytes(std::string(length, with)));
  }
  NewFiles files;
};

TEST_F(NewFilesTest, TheTailBeginsAtTheFirstPageThatWasWrittenInPart) {
  write(0, 1u << 20);
  write(1u << 20, 4100, 'b');
  write((1u << 20) + 4100, 5000, 'c');
  const auto tail = files.closed(file);
  ASSERT_TRUE(tail);
  EXPECT_EQ(tail->offset, (1u << 20) + 4096);
  EXPECT_EQ(as_text(tail->bytes), "bbbb" + std::string(5000, 'c'));
  EXPECT_FALSE(files.closed(file));
}

TEST_F(NewFilesTest, WholePagesLeaveNone) {
  write(0, 8192);
  EXPECT_FALSE(files.closed(file));
}

TEST_F(NewFilesTest, AWriteElsewhereEndsIt) {
  write(0, 10);
  write(5, 1);
  write(10, 1);
  EXPECT_FALSE(files.closed(file));
}

TEST_F(NewFilesTest, ALongTailIsNotKept) {
  write(0, 1);
  write(1, NewFiles::bytes_max);
  EXPECT_FALSE(files.closed(file));
}

TEST_F(NewFilesTest, TheOldestFileMakesRoom) {
  write(0, 1);
  for (std::uint64_t i = 0; i < NewFiles::files_max; ++i) files.made(fs::InodeNumber{100 + i});
  EXPECT_FALSE(files.closed(file));
}

}  // namespace
}  // namespace plumeria::fuse::new_files_test
