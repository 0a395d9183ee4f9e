#include "node/fuse/protocol/encode.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include "node/fuse/protocol/errno.h"
#include "node/fuse/timeouts.h"
#include "runtime/base/number.h"

namespace plumeria::fuse::encode_test {
namespace {

TEST(EncodeTest, TimesBeforeTheEpochKeepTheirNanoseconds) {
  fs::Attributes attributes;
  attributes.mtime = WallTime{-1};
  const fuse_attr out = encode(attributes);
  EXPECT_EQ(static_cast<std::int64_t>(out.mtime), -1);
  EXPECT_EQ(out.mtimensec, 999'999'999u);
}

TEST(EncodeTest, StatxTellsTheBirthTimeToo) {
  fs::Attributes attributes;
  attributes.btime = WallTime{-1};
  attributes.mode = S_IFCHR | 0600;
  attributes.rdev = 0x12345678;
  const StatxOut out = encode_statx(attributes, 1s);
  EXPECT_EQ(out.attr_valid, 1u);
  EXPECT_EQ(out.mask & STATX_BTIME, STATX_BTIME);
  EXPECT_EQ(out.btime.seconds, -1);
  EXPECT_EQ(out.btime.nanoseconds, 999'999'999u);
  EXPECT_EQ(out.mode, S_IFCHR | 0600);
  EXPECT_EQ(makedev(out.rdev_major, out.rdev_minor), attributes.rdev);
}

TEST(EncodeTest, TimesThatCannotBeSaidAreTheNearest) {
  fuse_setattr_in in{};
  in.valid = FATTR_ATIME | FATTR_MTIME;
  in.atime = 1ull << 40;
  in.mtime = static_cast<std::uint64_t>(-(1ll << 40));
  const fs::Changes changes = decode_changes(in);
  EXPECT_EQ(raw(*changes.atime) / 1'000'000'000, 9'223'372'035);
  EXPECT_EQ(raw(*changes.mtime) / 1'000'000'000, -9'223'372'035);
}

TEST(EncodeTest, NameAndAttributesHaveTimeoutsOfTheirOwn) {
  fs::Attributes attributes;
  attributes.inode = fs::InodeNumber{7};
  const fuse_entry_out out = encode_entry(attributes, {.name = 1400ms});
  EXPECT_EQ(out.nodeid, 7u);
  EXPECT_EQ(out.entry_valid, 1u);
  EXPECT_EQ(out.entry_valid_nsec, 400'000'000u);
  EXPECT_EQ(out.attr_valid, 0u);
  EXPECT_EQ(out.attr_valid_nsec, 0u);
}

TEST(EncodeTest, TheLongestTimeoutDoesNotWrapAround) {
  constexpr std::uint64_t century_seconds = 100ull * 365 * 24 * 3600;
  const fuse_entry_out out = encode_absence(for_ever);
  EXPECT_EQ(out.nodeid, 0u);
  EXPECT_GT(out.entry_valid, century_seconds);
  EXPECT_LT(out.entry_valid, 10 * century_seconds);
  EXPECT_LT(out.entry_valid_nsec, 1'000'000'000u);
}

TEST(EncodeTest, EntriesAreAligned) {
  fs::DirectoryEntry entry;
  entry.name = "abc";
  entry.inode = fs::InodeNumber{9};
  entry.type = S_IFDIR;
  entry.cookie = 5;
  Bytes out;
  append_entry(out, entry);
  EXPECT_EQ(out.size(), 32u);
  EXPECT_EQ(entry_size(3, /*is_plus=*/false), 32u);
  const auto head = load<fuse_dirent>(out.data());
  EXPECT_EQ(head.ino, 9u);
  EXPECT_EQ(head.off, 5u);
  EXPECT_EQ(head.namelen, 3u);
  EXPECT_EQ(head.type, 4u);  // DT_DIR
  append_entry_plus(out, entry, {});
  EXPECT_EQ(out.size(), 32 + sizeof(fuse_entry_out) + 32);
  EXPECT_EQ(entry_size(3, /*is_plus=*/true), sizeof(fuse_entry_out) + 32);
}

TEST(EncodeTest, LocksToTheEnd) {
  fuse_lk_in in{};
  in.lk.start = 5;
  in.lk.end = INT64_MAX;
  in.lk.type = F_WRLCK;
  in.lk_flags = FUSE_LK_FLOCK;
  in.fh = 7;
  const clerk::FileLock lock = decode_lock(3, in);
  EXPECT_EQ(lock.owner, 7u);
  EXPECT_EQ(lock.end, ~0ull);
  EXPECT_EQ(lock.mode, lock::Mode::exclusive);
  EXPECT_TRUE(lock.is_flock);
  const fuse_lk_out out = encode_lock(lock);
  EXPECT_EQ(out.lk.end, static_cast<std::uint64_t>(INT64_MAX));
  EXPECT_EQ(out.lk.type, static_cast<std::uint32_t>(F_WRLCK));
}

TEST(ErrnoTest, TroublesOfTheWorldAreInputOutputErrors) {
  EXPECT_EQ(errno_of(Errc::lost), EIO);
  EXPECT_TRUE(worth_a_log_line(Errc::corrupt));
  EXPECT_EQ(errno_of(Errc::not_empty), ENOTEMPTY);
  EXPECT_FALSE(worth_a_log_line(Errc::no_entry));
}

}  // namespace
}  // namespace plumeria::fuse::encode_test
