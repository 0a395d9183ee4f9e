#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <set>

#include "file_system/fsck/scan/test_store.h"
#include "virtual_disk/disk/forwarding_disk.h"

namespace plumeria::fsck::test_store {
namespace {

class FailingPages final : public disk::ForwardingDisk {
 public:
  using ForwardingDisk::ForwardingDisk;

  Task<Result<Bytes>> read(disk::Address from, std::uint64_t length) override {
    const bool is_hit = std::ranges::any_of(pages, [&](format::BlockId page) {
      return disk::Segment{page.segment} == from.segment && page.offset() - from.offset < length;
    });
    if (!is_hit || failures_left-- <= 0) return below().read(from, length);
    return Task<Result<Bytes>>::ready(fail(code, "the medium"));
  }

  std::set<format::BlockId> pages;
  Errc code = Errc::io;
  int failures_left = 1000;
};

class ScrubTest : public ::testing::Test, public TestStore {
 protected:
  ScrubTest() { medium.poke({disk::Segment{segment}, 0}, Bytes(1 << 20, std::byte{1})); }

  Result<Report> scrub(std::uint64_t rate = 0) {
    return wait_for(run(world, failing, {.scrub = ScrubOptions{.rate = rate}}));
  }
  std::string unreadable() {
    const Report report = scrub().value();
    std::string text;
    for (const auto& [inode, one] : report.unreadable) {
      absl::StrAppend(&text, text.empty() ? "" : ", ", one.path);
      for (const disk::Extent& at : one.ranges)
        absl::StrAppend(&text, " ", at.offset, "+", at.length);
    }
    return text;
  }

  FailingPages failing{disk};
};

TEST_F(ScrubTest, NamesEachFileOnceWithItsRanges) {
  failing.pages = {format::small_block(10), {segment, 1}, {segment, 2}, {segment, 10}};
  EXPECT_EQ(unreadable(), "/small 0+4096, /large 4096+8192 40960+4096");
  EXPECT_EQ(scrub().value().problem_count, 0u);
}

TEST_F(ScrubTest, CountsOnlyWhatBelongsToAFile) {
  edit_inode(large_file, [](auto& inode) { inode.size(5000); });
  failing.pages = {format::small_block(11), {segment, 1}, {segment, 2}};
  EXPECT_EQ(unreadable(), "/large 4096+904");
}

TEST_F(ScrubTest, GoesOnPastMetadataThatCannotBeRead) {
  failing.pages = {format::inode_block(small_file), left_leaf, {segment, 0}};
  flip(format::inode_block(symlink), 9000);
  EXPECT_EQ(unreadable(), "/directory, /symlink, /small, /large 0+4096");
}

TEST_F(ScrubTest, BlamesNoFileForAPassingErrorOrAnOutage) {
  failing.pages = {format::small_block(10)};
  failing.failures_left = 1;
  EXPECT_EQ(unreadable(), "");
  failing.failures_left = 1;
  failing.code = Errc::unavailable;
  EXPECT_FALSE(scrub());
}

TEST_F(ScrubTest, KeepsToItsRate) {
  const TimePoint begun = world.clock.now();
  EXPECT_EQ(scrub(128 << 10).value().data_bytes, (1u << 20) + 4096);
  EXPECT_GT(world.clock.now() - begun, 8s);
  EXPECT_LT(world.clock.now() - begun, 10s);
}

}  // namespace
}  // namespace plumeria::fsck::test_store
