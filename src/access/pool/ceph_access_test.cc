#include "access/pool/ceph_access.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>

#include "os/net/local_sockets.h"

namespace plumeria::cli::ceph_access_test {
namespace {

using testing::ElementsAre;

class CephAccessTest : public testing::Test {
 protected:
  ~CephAccessTest() override {
    for (const char* option : {"ceph_conf=", "ceph_user=", "ceph_keyring="}) {
      apply_ceph_mount_option(option);
    }
    adopt_ceph_access(before);
  }

  const nlohmann::json before = describe_ceph_access();
  const std::string here = std::filesystem::current_path() / "";
};

TEST(SocketDirectory, IsNotTrustedIfOthersCanHaveMadeItsSockets) {
  namespace files = std::filesystem;
  std::string directory = testing::TempDir() + "sockets-XXXXXX";
  ASSERT_NE(::mkdtemp(directory.data()), nullptr);
  const auto is_trusted = [](const std::string& path) {
    ::setenv("PLUMERIA_RUN", path.c_str(), 1);
    const bool answer = os::is_socket_directory_trusted();
    ::unsetenv("PLUMERIA_RUN");
    return answer;
  };
  EXPECT_TRUE(is_trusted(directory));
  files::create_directory_symlink(directory, directory + "/link");
  EXPECT_FALSE(is_trusted(directory + "/link"));
  files::permissions(directory, files::perms::all);
  EXPECT_FALSE(is_trusted(directory));
  files::remove_all(directory);
}

TEST_F(CephAccessTest, OptionsReachAnotherProcessWithAbsolutePaths) {
  CLI::App app;
  add_ceph_options(app);
  app.parse("--ceph-conf my.conf --ceph-user client.anna");
  EXPECT_TRUE(apply_ceph_mount_option("ceph_keyring=/etc/anna.keyring"));
  EXPECT_FALSE(apply_ceph_mount_option("ceph_key=secret"));
  EXPECT_THAT(ceph_arguments(), ElementsAre("--ceph-conf=" + here + "my.conf", "--ceph-user=anna",
                                            "--ceph-keyring=/etc/anna.keyring"));
}

TEST_F(CephAccessTest, ACommandReachesTheClusterAsTheMountDoes) {
  ::setenv("CEPH_ARGS", "--id another", 1);
  adopt_ceph_access({{"user", "anna"}, {"CEPH_CONF", "/mount.conf"}});
  EXPECT_EQ(ceph_options().user, "anna");
  EXPECT_STREQ(std::getenv("CEPH_CONF"), "/mount.conf");
  EXPECT_EQ(std::getenv("CEPH_ARGS"), nullptr);
}

TEST_F(CephAccessTest, OwnOptionsWinOverThoseOfTheMount) {
  apply_ceph_mount_option("ceph_user=admin");
  adopt_ceph_access({{"user", "anna"}, {"keyring", "/anna.keyring"}});
  EXPECT_THAT(ceph_arguments(), ElementsAre("--ceph-user=admin"));
}

}  // namespace
}  // namespace plumeria::cli::ceph_access_test
