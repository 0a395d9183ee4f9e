// The choice of the directory in which the data of WRITEs wait.
#include "node/fuse/connection/spill_file.h"

#include <gtest/gtest.h>
#include <stdlib.h>

#include <filesystem>

namespace plumeria::fuse {
namespace {

TEST(SpillFile, PassesOverALinkAndADirectoryThatIsMissing) {
  namespace files = std::filesystem;
  std::string top = (files::canonical(testing::TempDir()) / "spill-XXXXXX").string();
  ASSERT_NE(::mkdtemp(top.data()), nullptr);
  files::create_directory(top + "/linked");
  files::create_directory(top + "/plain");
  files::create_directory_symlink("linked", top + "/link");

  SpillFile spill({top + "/link", top + "/missing", top + "/plain"});
  ASSERT_TRUE(spill.put(1, as_bytes("data")));
  EXPECT_EQ(files::read_symlink("/proc/self/fd/" + std::to_string(spill.fd())).parent_path(),
            top + "/plain");
  EXPECT_EQ(as_text(spill.get(1).value().view()), "data");
  EXPECT_FALSE(SpillFile({top + "/link"}).put(1, as_bytes("data")));
  files::remove_all(top);
}

}  // namespace
}  // namespace plumeria::fuse
