// The only mount reads under exclusive locks, and two share them (docs/design/locks.md,
// "Single-mount mode").
#include <absl/strings/str_cat.h>
#include <gtest/gtest.h>

#include "sim/cluster/cluster.h"
#include "sim/scenarios/test_write_file.h"

namespace plumeria::sim::alone_test {
namespace {

constexpr int files = 50;

// Files of before, and one mount that knows nothing of them.
class AloneTest : public testing::Test {
 protected:
  AloneTest() {
    cluster_.start();
    for (int i = 0; i < files; ++i) {
      EXPECT_TRUE(cluster_.run(0, write_file(&cluster_.kernel(0), absl::StrCat(i), Bytes(1))));
    }
    EXPECT_TRUE(cluster_.stop_mount(0));
    EXPECT_TRUE(cluster_.stop_mount(1));
    start(0);
  }

  void start(std::size_t mount) {
    cluster_.start_mount(mount);
    CHECK(cluster_.simulation().run_until([&] { return cluster_.is_up(mount); }, 10s));
    cluster_.simulation().run_for(100ms);
  }
  void look_at_all(std::size_t mount) {
    for (int i = 0; i < files; ++i) {
      EXPECT_TRUE(cluster_.run(mount, cluster_.kernel(mount).stat(absl::StrCat(i))));
    }
  }
  clerk::ClerkStatus clerk(std::size_t mount) { return cluster_.mount(mount).status().clerk; }

  Cluster cluster_{{.mounts = 2}};
};

TEST_F(AloneTest, TheOnlyMountGivesNothingUpToChangeWhatItHasRead) {
  look_at_all(0);
  const std::uint64_t requests = clerk(0).requests;
  for (int i = 0; i < files; ++i) {
    ASSERT_TRUE(cluster_.run(0, cluster_.kernel(0).truncate(absl::StrCat(i), 2)));
  }
  EXPECT_LT(clerk(0).requests - requests, 5u);
  EXPECT_EQ(clerk(0).revokes, 0u);
}

TEST_F(AloneTest, AMountThatComesLaterSharesWhatTheFirstHasRead) {
  look_at_all(0);
  start(1);
  look_at_all(1);
  EXPECT_GE(clerk(0).locks_shared, std::uint64_t{files});
  EXPECT_EQ(clerk(0).revokes, 0u);
}

TEST_F(AloneTest, OnceThereAreTwoReadersDoNotWaitForEachOther) {
  start(1);
  ASSERT_TRUE(cluster_.run(1, cluster_.kernel(1).stat("")));
  look_at_all(0);
  cluster_.pause_mount(0);
  const Duration before = cluster_.simulation().now();
  look_at_all(1);
  EXPECT_LT(cluster_.simulation().now() - before, 500ms);
}

}  // namespace
}  // namespace plumeria::sim::alone_test
