#include "node/fuse/cache/policy/contended_files.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <linux/fuse.h>

#include "node/fuse/cache/policy/open_handles.h"

namespace plumeria::fuse::contended_files_test {
namespace {

constexpr fs::InodeNumber file{7}, other_file{8};

class ContendedFilesTest : public testing::Test {
 protected:
  void revoke_after(Duration time, std::uint64_t cached_bytes = 1u << 20) {
    PageGate gate;
    gate.stored({0, cached_bytes});
    now_ += time;
    files_.revoked(now_, file, gate);
  }

  ContendedFiles files_;
  TimePoint now_{1h};
};

TEST_F(ContendedFilesTest, TwoRevokesWithinASecondCountForTenSeconds) {
  revoke_after(0s);
  EXPECT_FALSE(files_.contains(now_, file));
  revoke_after(900ms);
  EXPECT_TRUE(files_.contains(now_ + 9s, file));
  EXPECT_FALSE(files_.contains(now_ + 10s, file));
  EXPECT_FALSE(files_.contains(now_, other_file));
}

TEST_F(ContendedFilesTest, RareRevokesDoNotCount) {
  for (int i = 0; i < 3; ++i) revoke_after(1s);
  EXPECT_FALSE(files_.contains(now_, file));
}

TEST_F(ContendedFilesTest, RevokesOfAFewPagesDoNotCount) {
  for (int i = 0; i < 3; ++i) revoke_after(1ms, 64u << 10);
  EXPECT_FALSE(files_.contains(now_, file));
}

TEST_F(ContendedFilesTest, OnlyAReadOnlyHandleThatCouldStillBeMappedBecomesDirect) {
  const auto is_direct = [](OpenHandles::Options options, std::uint32_t flags) {
    return (OpenHandles(options).reply_flags(flags, /*is_contended=*/true) & FOPEN_DIRECT_IO) != 0;
  };
  EXPECT_TRUE(is_direct({.direct_may_map = true}, O_RDONLY));
  EXPECT_FALSE(is_direct({.direct_may_map = false}, O_RDONLY));
  EXPECT_FALSE(is_direct({.direct_may_map = false}, O_RDWR));
  const OpenHandles::Options alone{.is_alone = true, .direct_may_map = true};
  EXPECT_FALSE(is_direct(alone, O_RDONLY));
}

}  // namespace
}  // namespace plumeria::fuse::contended_files_test
