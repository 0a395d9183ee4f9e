#include "virtual_disk/store/rados/ceph_arguments.h"

#include <gtest/gtest.h>

#include "runtime/os/file/host_path.h"

namespace plumeria::stores {
namespace {

TEST(CephArguments, UserIsNamedInAnyOfCephsWays) {
  for (const char* text : {"--id a", "--id=a", "--user a", "-i a", "--name client.a", "-n client.a",
                           "--no-mon-config  --id b --keyring /k --name=client.a"}) {
    EXPECT_EQ(parse_ceph_arguments(text).name, "client.a") << text;
  }
  for (const char* text : {"", "--id", "--identity a", "id a"}) {
    EXPECT_EQ(parse_ceph_arguments(text).name, "") << text;
  }
}

TEST(CephArguments, ConfigurationAndClusterAreFound) {
  const CephArguments found = parse_ceph_arguments("-c /etc/x.conf --cluster=backup");
  EXPECT_EQ(found.config, "/etc/x.conf");
  EXPECT_EQ(found.cluster, "backup");
}

TEST(CephArguments, OnlyRelativePathsAreChanged) {
  EXPECT_EQ(with_absolute_paths("--id a -c c --keyring=k,/k,$home/k --key=AQ=="),
            "--id a -c " + os::absolute_path("c") + " --keyring=" + os::absolute_path("k") +
                ",/k,$home/k --key=AQ==");
}

TEST(CephKeyring, TheKeyIsThatOfTheUsersSection) {
  const std::string text =
      "[client.a]\n\tkey = AQ/a==\n#key = old\n[client.ab]\r\nkey=\"AQ+b==\" ; new\r\n";
  EXPECT_EQ(key_in_keyring(text, "client.a"), "AQ/a==");
  EXPECT_EQ(key_in_keyring(text, "client.ab"), "AQ+b==");
  EXPECT_EQ(key_in_keyring(text, "client.b"), "");
}

TEST(CephKeyring, OnlyAWholeKeyHasAType) {
  EXPECT_EQ(type_of_key("AQAAAAAAAAAAABAAAAAAAAAAAAAAAAAAAAAAAA=="), KeyType::aes);
  const std::string key = "AgAAAAAAAAAAACAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=";
  EXPECT_EQ(type_of_key(key), KeyType::aes256k);
  for (const std::size_t size : {0, 4, 16, 17, 56}) EXPECT_FALSE(type_of_key(key.substr(0, size)));
}

TEST(CephArguments, FindsTheCharactersAtWhichCephAborts) {
  for (const char* line : {"# é", "a = b ; é", "a = \"x é\"", "a='é' #é", ""}) {
    EXPECT_EQ(line_with_bare_non_ascii(std::string("[global]\n") + line), std::nullopt) << line;
  }
  for (const char* line : {"[é]", "é = b", "a = é", "a = \"b\"é", "a = b \"é\"", "a = \\#é"}) {
    EXPECT_EQ(line_with_bare_non_ascii(std::string("[global]\n") + line), 2) << line;
  }
  EXPECT_EQ(line_with_bare_non_ascii("\xef\xbb\xbf# a comment\n"), 1);
}

}  // namespace
}  // namespace plumeria::stores
