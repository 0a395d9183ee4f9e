#include "programs/csi/health.h"

#include <gtest/gtest.h>

#include <vector>

namespace plumeria::csi {
namespace {

TEST(HealthTest, ALostFileCountsForTheVolumeInWhichItLiesOrMayLie) {
  struct Row {
    std::string subdirectory, shown;
    std::uint64_t count;
    std::vector<std::string> paths;
    std::string verdict;
  };
  const Row rows[] = {{"", "/a", 0, {}, "healthy"},
                      {"", "/a", 1, {"/a/b/f"}, "lost"},
                      {"", "/a", 1, {"/a"}, "lost"},
                      {"", "/a", 2, {"/ab/f", "/b/a/f"}, "healthy"},
                      {"", "/.plumeria/a", 1, {"/a/f"}, "lost"},
                      {"", "/.plumerias", 1, {"/.plumerias/f"}, "lost"},
                      {"/part", "/.plumeria/a", 1, {"/part/a/f"}, "lost"},
                      {"/part", "/a", 1, {"/part/b/f"}, "healthy"},
                      {"", "/a", 1, {"inode 7/f"}, "perhaps"},
                      {"", "/a", 2, {"inode 7", "/a/f"}, "lost"},
                      {"", "/a", 2, {"/b/f"}, "perhaps"},
                      {"", "/a", 1, {}, "perhaps"}};
  for (const Row& row : rows) {
    admin::StatusReport status;
    status.subdirectory = row.subdirectory;
    status.mount = mount::MountStatus();
    status.mount->lost_files = row.count;
    status.mount->lost_open_paths = row.paths;
    const std::string problem = problem_of_lost_files(status, row.shown);
    std::string verdict = problem.empty() ? "healthy" : "lost";
    if (problem.contains("perhaps")) verdict = "perhaps";
    EXPECT_EQ(verdict, row.verdict) << "row " << (&row - rows);
  }
}

}  // namespace
}  // namespace plumeria::csi
