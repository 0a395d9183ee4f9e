#include "node/fuse/cache/policy/new_files.h"

#include <gtest/gtest.h>

namespace plumeria::fuse::new_files_test {
namespace {

constexpr fs::InodeNumber file{7};

class NewFilesTest : public testing::Test {
 protected:
  NewFilesTest() { files.made(file); }
  void write(std::uint64_t offset, std::size_t length, char with = 'a') {
    files.written(file, offset, SharedBytes::copy_of(as_bytes(std::string(length, with))));
  }
  NewFiles files;
};

TEST_F(NewFilesTest, WhatWasWrittenInARowIsToldOnce) {
  write(0, 4100, 'b');
  write(4100, 5000, 'c');
  std::string all;
  for (const SharedBytes& write : files.closed(file)) all += as_text(write.view());
  EXPECT_EQ(all, std::string(4100, 'b') + std::string(5000, 'c'));
  EXPECT_TRUE(files.closed(file).empty());
}

TEST_F(NewFilesTest, AWriteElsewhereEndsIt) {
  write(0, 10);
  write(5, 1);
  write(10, 1);
  EXPECT_TRUE(files.closed(file).empty());
}

TEST_F(NewFilesTest, ALongFileIsNotKept) {
  write(0, 1);
  write(1, NewFiles::bytes_max);
  EXPECT_TRUE(files.closed(file).empty());
}

TEST_F(NewFilesTest, NorIsOneOfMoreWritesThanOneMessageTakes) {
  for (std::size_t i = 0; i <= NewFiles::writes_max; ++i) write(i, 1);
  EXPECT_TRUE(files.closed(file).empty());
}

TEST_F(NewFilesTest, TheOldestFileMakesRoom) {
  write(0, 1);
  for (std::uint64_t i = 0; i < NewFiles::files_max; ++i) files.made(fs::InodeNumber{100 + i});
  EXPECT_TRUE(files.closed(file).empty());
}

}  // namespace
}  // namespace plumeria::fuse::new_files_test
