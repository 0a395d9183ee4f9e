#include "programs/csi/arguments.h"

#include <absl/strings/str_cat.h>
#include <gtest/gtest.h>
#include <sys/mount.h>

#include <vector>

namespace plumeria::csi {
namespace {

TEST(VolumeIdTest, IsOneOrdinaryName) {
  const std::vector<std::string> good = {"pvc-1", "a b", "a..", "ü", std::string(128, 'x')};
  const std::vector<std::string> bad = {
      "", ".", "..", "/", "a/b", "a\n", std::string("a\0b", 3), std::string(129, 'x')};
  for (const std::string& text : good) EXPECT_TRUE(VolumeId::parse(text)) << text;
  for (const std::string& text : bad) EXPECT_FALSE(VolumeId::parse(text)) << text;
}

TEST(VolumePathTest, AnIdLeadsToTheDataOfItsVolume) {
  const VolumePath path = VolumePath::parse("pvc-1").value();
  EXPECT_EQ(path.text(), "/volumes/pvc-1/data");
  EXPECT_FALSE(path.is_existing());
}

TEST(VolumePathTest, AnExistingDirectoryLiesBelowTheRootAndOutsideTheDriversOwn) {
  for (const char* handle : {"/a", "/a b/ü", "/.a/b..", "/volumes2", "/a/volumes/trash"}) {
    const VolumePath path = VolumePath::parse(handle).value();
    EXPECT_EQ(path.text(), handle);
    EXPECT_TRUE(path.is_existing()) << handle;
  }
  for (const char* handle : {"", "a/b", "/", "//a", "/a/", "/a/./b", "/a/../b", "/..", "/a^b",
                             "/a\n", "/volumes", "/volumes/v/data", "/trash/1", "/.snapshots/s"}) {
    EXPECT_FALSE(VolumePath::parse(handle)) << handle;
  }
  EXPECT_FALSE(VolumePath::parse(std::string("/a\0b", 4)));
  const std::string longest = absl::StrCat("/", std::string(255, 'x'));
  EXPECT_TRUE(VolumePath::parse(longest + longest));
  EXPECT_FALSE(VolumePath::parse(longest + longest + "/x"));
  EXPECT_FALSE(VolumePath::parse(longest + "x"));
}

TEST(CapacityRangeTest, ChoosesWholePagesWithinTheRange) {
  constexpr std::int64_t refused = -1;
  const std::pair<CapacityRange, std::int64_t> rows[] = {
      {{0, 0}, 1 << 30},   {{0, INT64_MAX}, 1 << 30}, {{0, 20000}, 16384},
      {{1, 0}, 12288},     {{16384, 16384}, 16384},   {{16385, 0}, 20480},
      {{0, 100}, refused}, {{16385, 20000}, refused}, {{20480, 16384}, refused},
      {{-1, 0}, refused},  {{0, -1}, refused},        {{INT64_MAX, 0}, refused}};
  for (const auto& [range, expected] : rows) {
    EXPECT_EQ(range.choose().value_or(refused), expected) << range.required << " " << range.limit;
  }
}

TEST(PublishOptionsTest, TakesOnlyWhatABindMountCanDo) {
  EXPECT_EQ(PublishOptions::parse("ro,noatime,noexec", "").value().flags, MS_RDONLY | MS_NOEXEC);
  EXPECT_EQ(PublishOptions::parse("", "12").value().group, 12u);
  for (const char* flags : {"sync", "subdir=/", "rbind", "ro=0"}) {
    EXPECT_FALSE(PublishOptions::parse(flags, "")) << flags;
  }
  EXPECT_FALSE(PublishOptions::parse("", "staff"));
}

}  // namespace
}  // namespace plumeria::csi
