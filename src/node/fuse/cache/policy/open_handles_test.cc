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

TEST(OpenHandlesTest, ALogIsChangingForAsLongAsTheKernelHasIt) {
  OpenHandles handles({.direct_may_map = true});
  open_and_close(handles, O_WRONLY | O_APPEND, /*creates=*/true);
  EXPECT_EQ(handles.is_changing(file), true);
  handles.forget(file);
  EXPECT_EQ(handles.is_changing(file), std::nullopt);
}

TEST(OpenHandlesTest, AFileIsYoungOnlyIfBothTimesAreRecent) {
  const auto at = [](Duration time) { return WallTime{time.count()}; };
  EXPECT_TRUE(is_being_written({.mtime = at(96s), .ctime = at(96s)}, at(100s)));
  EXPECT_FALSE(is_being_written({.mtime = at(95s), .ctime = at(99s)}, at(100s)));
  EXPECT_FALSE(is_being_written({.mtime = at(1h), .ctime = at(95s)}, at(100s)));
  fs::Attributes written{.size = 1, .mtime = at(99s), .ctime = at(99s), .btime = at(94s)};
  EXPECT_TRUE(is_being_written(written, at(100s)));
  written.btime = at(95s);
  EXPECT_FALSE(is_being_written(written, at(100s)));
  EXPECT_FALSE(is_being_written({.mtime = WallTime{INT64_MIN}, .ctime = at(99s)}, at(100s)));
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
  EXPECT_FALSE(is_direct({.is_alone = true, .direct_may_map = true}, O_RDONLY));
}

}  // namespace
}  // namespace plumeria::fuse::open_handles_test
