#include "node/fuse/cache/policy/open_handles.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <linux/fuse.h>

namespace plumeria::fuse::open_handles_test {
namespace {

constexpr fs::InodeNumber file{7};

void open_and_close(OpenHandles& handles, std::uint32_t flags, bool creates = false) {
  handles.opening(file);
  handles.opened(file, fs::HandleId{1}, flags);
  if (creates) handles.created(file);
  EXPECT_EQ(handles.is_changing(file) == true, (flags & O_ACCMODE) != O_RDONLY);
  handles.closed(file, fs::HandleId{1});
}

TEST(OpenHandlesTest, ANewFileIsQuietUntilSomebodyElseMayHaveWrittenIt) {
  OpenHandles handles({.direct_may_map = true});
  open_and_close(handles, O_WRONLY, /*creates=*/true);
  open_and_close(handles, O_RDONLY);
  EXPECT_EQ(handles.is_changing(file), false);
  open_and_close(handles, O_WRONLY);
  EXPECT_EQ(handles.is_changing(file), std::nullopt);
  handles.created(file);
  handles.revoked(file);
  EXPECT_EQ(handles.is_changing(file), std::nullopt);
}

WallTime at(Duration time) { return WallTime{time.count()}; }

TEST(OpenHandlesTest, ALogIsChangingUntilItIsClosedAndQuiet) {
  OpenHandles handles({.direct_may_map = true});
  open_and_close(handles, O_WRONLY | O_APPEND, /*creates=*/true);
  EXPECT_EQ(handles.is_changing(file), std::nullopt);
  const fs::Attributes log{
      .inode = file, .size = 1, .mtime = at(99s), .ctime = at(99s), .btime = at(99s)};
  EXPECT_TRUE(handles.is_being_written(log, at(100s)));
  EXPECT_FALSE(handles.is_being_written(log, at(104s)));
  handles.forget(file);
  EXPECT_FALSE(handles.is_being_written(log, at(100s)));
}

TEST(OpenHandlesTest, AFileIsYoungOnlyIfBothTimesAreRecent) {
  const OpenHandles handles({});
  const auto is_written = [&](const fs::Attributes& one) {
    return handles.is_being_written(one, at(100s));
  };
  EXPECT_TRUE(is_written({.mtime = at(96s), .ctime = at(96s)}));
  EXPECT_FALSE(is_written({.mtime = at(95s), .ctime = at(99s)}));
  EXPECT_FALSE(is_written({.mtime = at(1h), .ctime = at(95s)}));
  fs::Attributes written{.size = 1, .mtime = at(99s), .ctime = at(99s), .btime = at(94s)};
  EXPECT_TRUE(is_written(written));
  written.btime = at(95s);
  EXPECT_FALSE(is_written(written));
  EXPECT_FALSE(is_written({.mtime = WallTime{INT64_MIN}, .ctime = at(99s)}));
}

TEST(OpenHandlesTest, OnlyAReadOnlyHandleThatCouldStillBeMappedBecomesDirect) {
  const auto is_direct = [](OpenHandles::Options options, std::uint32_t flags) {
    return (OpenHandles(options).reply_flags(flags, /*is_changing=*/true) & FOPEN_DIRECT_IO) != 0;
  };
  constexpr std::uint32_t of_execve = 0x20;
  EXPECT_TRUE(is_direct({.direct_may_map = true}, O_RDONLY));
  EXPECT_FALSE(is_direct({.direct_may_map = true}, O_RDONLY | of_execve));
  EXPECT_FALSE(is_direct({.direct_may_map = false}, O_RDONLY));
  EXPECT_FALSE(is_direct({.direct_may_map = false}, O_RDWR));
  EXPECT_TRUE(is_direct({.is_alone = true, .direct_may_map = true}, O_RDONLY));
  const OpenHandles::Options repeating{.direct_may_map = true, .repeats_short_reads = true};
  EXPECT_FALSE(is_direct(repeating, O_RDONLY | O_DIRECT));
  EXPECT_FALSE(is_direct(repeating, O_RDWR | O_DIRECT));
  EXPECT_TRUE(is_direct(repeating, O_WRONLY | O_DIRECT));
}

}  // namespace
}  // namespace plumeria::fuse::open_handles_test
