#include "programs/access/pool/ceph_access.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>

#include "runtime/os/net/local_sockets.h"

namespace plumeria::access::ceph_access_test {
namespace {

using testing::ElementsAre;

class CephAccessTest : public testing::Test {
 protected:
  ~CephAccessTest() override {
    options = {};
    adopt_ceph_access(before, options);
  }

  stores::CephOptions options;
  const admin::AskCeph::Answer before = describe_ceph_access(options);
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
  set_ceph_option("conf", "my.conf", options);
  set_ceph_option("user", "client.anna", options);
  EXPECT_TRUE(set_ceph_option("keyring", "/etc/anna.keyring", options));
  EXPECT_FALSE(set_ceph_option("key", "secret", options));
  EXPECT_THAT(ceph_arguments(options),
              ElementsAre("--ceph-conf=" + here + "my.conf", "--ceph-user=anna",
                          "--ceph-keyring=/etc/anna.keyring"));
}

TEST_F(CephAccessTest, ACommandReachesTheClusterAsTheMountDoes) {
  ::setenv("CEPH_ARGS", "--id another", 1);
  adopt_ceph_access({.user = "anna", .environment = {"/mount.conf"}}, options);
  EXPECT_EQ(options.user, "anna");
  EXPECT_STREQ(std::getenv("CEPH_CONF"), "/mount.conf");
  EXPECT_EQ(std::getenv("CEPH_ARGS"), nullptr);
}

TEST_F(CephAccessTest, ASuccessorInheritsOnlyWhatItLacks) {
  ::unsetenv("CEPH_CONF");
  ::setenv("CEPH_ARGS", "-m new", 1);
  set_ceph_option("keyring", "/new", options);
  inherit_ceph_access(
      {.user = "anna", .keyring = "/old", .environment = {"/mount.conf", std::nullopt, "-m old"}},
      true, options);
  EXPECT_THAT(ceph_arguments(options), ElementsAre("--ceph-user=anna", "--ceph-keyring=/new"));
  EXPECT_STREQ(std::getenv("CEPH_CONF"), "/mount.conf");
  EXPECT_STREQ(std::getenv("CEPH_ARGS"), "-m new");
}

TEST_F(CephAccessTest, OwnOptionsWinOverThoseOfTheMount) {
  set_ceph_option("user", "admin", options);
  adopt_ceph_access({.user = "anna", .keyring = "/anna.keyring"}, options);
  EXPECT_THAT(ceph_arguments(options), ElementsAre("--ceph-user=admin"));
}

}  // namespace
}  // namespace plumeria::access::ceph_access_test
