#include "programs/access/location.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>

namespace plumeria::access::location_test {
namespace {

using testing::HasSubstr;

class LocationTest : public testing::Test {
 protected:
  LocationTest() {
    std::string pattern = testing::TempDir() + "plumeria-cli-XXXXXX";
    directory = ::mkdtemp(pattern.data());
  }
  ~LocationTest() override { std::filesystem::remove_all(directory); }

  Result<Location> resolve(const std::string& text) {
    return locate(text, Naming::server, context);
  }

  Context context;
  std::string directory;
};

TEST_F(LocationTest, AnExistingDirectoryIsAStoreAndTheRestAnAddress) {
  const auto store = resolve(directory);
  ASSERT_TRUE(store);
  EXPECT_EQ(store->kind, Location::Kind::directory);
  EXPECT_EQ(store->name, std::filesystem::canonical(directory));

  for (const char* address :
       {"127.0.0.1:7411", "host:1", "localhost", "[::1]:7411", "unix:/run/x.sock"}) {
    const auto target = resolve(address);
    ASSERT_TRUE(target) << address;
    EXPECT_EQ(target->kind, Location::Kind::served);
    EXPECT_EQ(target->name, address);
  }
  const auto unknown = resolve("host.invalid");
  ASSERT_FALSE(unknown);
  EXPECT_THAT(unknown.error().message(),
              HasSubstr("cannot find host host.invalid, and there is no directory"));
  for (const std::string& wrong : {directory + "/missing", std::string("./missing")}) {
    const auto target = resolve(wrong);
    ASSERT_FALSE(target);
    EXPECT_THAT(target.error().message(), HasSubstr("mkfs makes a store"));
  }
}

TEST_F(LocationTest, AUrlIsAStoreOnAPoolOrAMistakeButNeverAnAddress) {
  const auto target = resolve("rados://pool/home");
  ASSERT_TRUE(target);
  EXPECT_EQ(target->kind, Location::Kind::pool);
  EXPECT_EQ(target->name, "rados://pool/home");
  for (const char* wrong : {"rados://pool", "rados:pool/home", "rados:///home"}) {
    const auto refused = resolve(wrong);
    ASSERT_FALSE(refused) << wrong;
    EXPECT_THAT(refused.error().message(), HasSubstr("rados://POOL/NAME"));
  }
}

TEST_F(LocationTest, AFileIsNoDirectory) {
  std::ofstream(directory + "/file") << "x";
  const auto path = directory_path(directory + "/file");
  ASSERT_FALSE(path);
  EXPECT_EQ(path.error().code, Errc::not_directory);
}

}  // namespace
}  // namespace plumeria::access::location_test
