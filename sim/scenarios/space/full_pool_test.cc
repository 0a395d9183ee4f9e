// What may change on a full pool, where each inode that a snapshot has must be copied first.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <optional>
#include <string>
#include <utility>

#include "sim/cluster/backends/pool_backend.h"
#include "sim/cluster/cluster.h"
#include "sim/scenarios/test_write_file.h"

namespace plumeria::sim::full_pool_test {
namespace {

constexpr int files = 800;

std::optional<Errc> error_of(const Status& done) {
  return done ? std::nullopt : std::optional(done.error().code);
}

class FullPoolTest : public testing::Test {
 protected:
  FullPoolTest() {
    cluster_.start();
    for (int i = 0; i < files; ++i) write(std::to_string(i));
    EXPECT_TRUE(run(kernel().setxattr("0", "user.old", Bytes(1), 0)));
  }
  void TearDown() override {
    EXPECT_EQ(cluster_.mount(0).status().rejoins, 0U);
    EXPECT_TRUE(cluster_.stop_mount(0));
    EXPECT_THAT(cluster_.check(), testing::IsEmpty());
  }

  Kernel& kernel() { return cluster_.kernel(0); }
  Status run(Task<Status> task) { return cluster_.run(0, std::move(task)); }
  void write(const std::string& name) { EXPECT_TRUE(run(write_file(&kernel(), name, Bytes(9)))); }
  void make_snapshot() {
    cluster_.simulation().run_for(5s);
    ASSERT_TRUE(cluster_.run(0, cluster_.mount(0).create_snapshot("old")));
    cluster_.simulation().run_for(5s);
  }
  void delete_snapshot() { ASSERT_TRUE(run(cluster_.mount(0).delete_snapshot("old"))); }
  void set_full(bool is_full) {
    cluster_.pool_backend().pool().set_quota(is_full ? 1 : 1U << 30U);
    cluster_.simulation().run_for(20s);  // A pool reports its free space late.
  }
  // Removes the files from `first` on, and returns the number of the one that was refused.
  int remove_from(int first) {
    while (first < files && run(kernel().unlink(std::to_string(first)))) ++first;
    return first;
  }

 private:
  Cluster cluster_{{.store = StoreKind::pool, .mounts = 1}};
};

TEST_F(FullPoolTest, WithoutASnapshotInodesAreChangedAndRemoved) {
  set_full(true);
  EXPECT_TRUE(run(kernel().chmod("0", 0600)));
  EXPECT_TRUE(run(kernel().removexattr("0", "user.old")));
  EXPECT_EQ(remove_from(0), files);
}

TEST_F(FullPoolTest, AnInodeOfASnapshotIsChangedOnlyWhenThereIsSpace) {
  make_snapshot();
  set_full(true);
  EXPECT_EQ(error_of(run(kernel().chmod("0", 0600))), Errc::no_space);
  EXPECT_EQ(error_of(run(kernel().chown("0", 7, 7))), Errc::no_space);
  EXPECT_EQ(error_of(run(kernel().utimens("0", WallTime{1}, WallTime{1}))), Errc::no_space);
  EXPECT_EQ(error_of(run(kernel().truncate("0", 99))), Errc::no_space);
  EXPECT_EQ(error_of(run(kernel().removexattr("0", "user.old"))), Errc::no_space);
  set_full(false);
  EXPECT_TRUE(run(kernel().chmod("0", 0600)));
}

TEST_F(FullPoolTest, RemovalsUnderASnapshotOverdrawItOnlyByALittle) {
  make_snapshot();
  write("new");
  set_full(true);
  EXPECT_TRUE(run(kernel().truncate("0", 0)));
  const int refused = remove_from(0);
  EXPECT_GT(refused, 500);
  EXPECT_EQ(error_of(run(kernel().unlink(std::to_string(refused)))), Errc::no_space);
  EXPECT_TRUE(run(kernel().chmod("new", 0600)));
  EXPECT_TRUE(run(kernel().unlink("new")));
  delete_snapshot();
  EXPECT_EQ(remove_from(refused), files);
}

}  // namespace
}  // namespace plumeria::sim::full_pool_test
