#include "node/fuse/events/watches.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/inotify.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include "runtime/os/file/host_file.h"

namespace plumeria::fuse::events::watches_test {
namespace {

using testing::Pair;

TEST(WatchesTest, TheMasksOfOneInodeAddUpAndOtherDevicesDoNotCount) {
  Watches watches;
  for (const char* line :
       {"flags:\t02000000", "inotify wd:1 ino:1a sdev:2d mask:100 ignored_mask:0",
        "inotify wd:a ino:1a sdev:2d mask:2 ignored_mask:0",
        "inotify wd:2 ino:1b sdev:2e mask:2 ignored_mask:0"}) {
    add_watch(line, 0x2d, watches);
  }
  EXPECT_THAT(watches, testing::ElementsAre(Pair(0x1a, 0x102)));
}

TEST(WatchesTest, AScanFindsAWatchOfThisProcess) {
  struct stat watched{};
  ASSERT_EQ(::stat("/dev/null", &watched), 0);
  const os::FileDescriptor inotify(::inotify_init1(IN_CLOEXEC));
  ASSERT_GE(::inotify_add_watch(inotify.get(), "/dev/null", IN_ATTRIB), 0);
  Scan scan;
  scan_watches(major(watched.st_dev) << 20 | minor(watched.st_dev), scan);
  EXPECT_NE(scan.watches[watched.st_ino] & IN_ATTRIB, 0u);
}

}  // namespace
}  // namespace plumeria::fuse::events::watches_test
