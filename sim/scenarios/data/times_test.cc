// Time stamps when the store's clock is set back (docs/design/leases.md, "Time").
#include <gtest/gtest.h>

#include <cstdlib>
#include <functional>
#include <vector>

#include "runtime/base/number.h"
#include "sim/cluster/backends/pool_backend.h"
#include "sim/cluster/cluster.h"

namespace plumeria::sim::times_test {
namespace {

constexpr Duration month = 30 * 24h;

// The parameter says whether the mount is embedded.
class TimesTest : public testing::TestWithParam<bool> {
 protected:
  struct Change {
    const char* name;
    fs::InodeNumber inode;
    bool sets_mtime;
    std::function<void()> make;
  };

  TimesTest() {
    cluster_.start();
    file_ = run(kernel().open("file", {.writable = true, .create = true}, 0644)).value();
    inode_ = run(kernel().stat("file")).value().inode;
  }

  Kernel& kernel() { return cluster_.kernel(0); }
  fs::Operations& operations() { return cluster_.mount(0).operations(); }
  template <class T>
  T run(Task<T> task) {
    return cluster_.run(0, std::move(task));
  }
  template <class T>
  void succeed(Task<T> task) {
    EXPECT_TRUE(run(std::move(task)));
  }
  fs::Attributes attributes(fs::InodeNumber of) {
    return run(operations().getattr(of)).value().value;
  }
  void write() { succeed(kernel().pwrite(file_, 0, Bytes(1))); }
  void set(fs::Changes changes) {
    succeed(operations().setattr(inode_, changes, {}, fs::Access::normal));
  }
  void touch_root() {
    succeed(kernel().mkdir("directory", 0755));
    succeed(kernel().rmdir("directory"));
  }

  Node& store_node() { return GetParam() ? cluster_.node(0) : cluster_.server_node(); }
  WallTime store_time() { return store_node().world().clock.wall(); }
  // A served mount learns of the step with the next renewal of its lease.
  void step_clock(Duration ahead) {
    store_node().step_wall_clock(ahead);
    if (!GetParam()) cluster_.simulation().run_for(600ms);
  }
  bool is_present(WallTime time) { return std::abs(raw(time) - raw(store_time())) < 100'000'000; }

  // In this order each of them succeeds.
  std::vector<Change> changes() {
    const fs::InodeNumber root = fs::root_inode;
    const auto rename = [this](const char* from, const char* to) {
      return [=, this] { succeed(kernel().rename(from, to, 0)); };
    };
    return {
        {"write", inode_, true, [this] { write(); }},
        {"truncate", inode_, true, [this] { succeed(kernel().ftruncate(file_, ++size_)); }},
        {"fallocate", inode_, true, [this] { succeed(kernel().fallocate(file_, 0, ++size_, 0)); }},
        {"touch", inode_, true, [this] { set({.mtime_now = true}); }},
        {"chmod", inode_, false, [this] { set({.mode = 0600}); }},
        {"setxattr", inode_, false,
         [this] { succeed(kernel().setxattr("file", "user.a", {}, 0)); }},
        {"removexattr", inode_, false, [this] { succeed(kernel().removexattr("file", "user.a")); }},
        {"link", inode_, false, [this] { succeed(kernel().link("file", "a")); }},
        {"rename", inode_, false, rename("a", "b")},
        {"unlink", inode_, false, [this] { succeed(kernel().unlink("b")); }},
        {"create in directory", root, true, [this] { succeed(kernel().symlink("file", "a")); }},
        {"rename in directory", root, true, rename("a", "b")},
        {"unlink in directory", root, true, [this] { succeed(kernel().unlink("b")); }},
    };
  }

  Cluster cluster_{{.mounts = 1, .embedded = GetParam()}};
  Descriptor file_{};
  fs::InodeNumber inode_{};
  std::uint64_t size_ = 1;
};

// Else make misses edits for as long as the clock was ahead.
TEST_P(TimesTest, EachChangeBringsATimeBackFromTheFuture) {
  for (const bool is_written_back : {true, false}) {
    for (const Change& change : changes()) {
      SCOPED_TRACE(testing::Message() << change.name << ", written back: " << is_written_back);
      step_clock(month);
      touch_root();
      write();
      if (is_written_back) succeed(kernel().fsync(file_));
      step_clock(-month);
      const fs::Attributes before = attributes(change.inode);
      ASSERT_FALSE(is_present(before.mtime) || is_present(before.ctime));
      change.make();
      const fs::Attributes after = attributes(change.inode);
      EXPECT_TRUE(is_present(after.ctime));
      EXPECT_TRUE(change.sets_mtime ? is_present(after.mtime) : after.mtime == before.mtime);
      succeed(kernel().fsync(file_));
      EXPECT_EQ(attributes(change.inode).mtime, after.mtime);
      EXPECT_EQ(attributes(change.inode).ctime, after.ctime);
    }
  }
}

// Else rsync, git and backups take a changed file for the old one when two mounts disagree a
// little.
TEST_P(TimesTest, ATimeThatIsALittleAheadGrowsWithEachChange) {
  for (const Change& change : changes()) {
    SCOPED_TRACE(change.name);
    step_clock(900ms);
    touch_root();
    write();
    step_clock(-900ms);
    const fs::Attributes before = attributes(change.inode);
    ASSERT_GT(before.ctime, store_time());
    change.make();
    const fs::Attributes after = attributes(change.inode);
    EXPECT_GT(after.ctime, before.ctime);
    EXPECT_TRUE(change.sets_mtime ? after.mtime > before.mtime : after.mtime == before.mtime);
  }
}

TEST_P(TimesTest, ATimeThatAUserHasSetStaysUntilTheFileIsModified) {
  for (const Duration ahead : {month, Duration(500ms), -month}) {
    const WallTime chosen{raw(store_time()) + ahead.count()};
    write();
    set({.mtime = chosen});
    set({.mode = 0600});
    succeed(kernel().fsync(file_));
    EXPECT_EQ(attributes(inode_).mtime, chosen);
    EXPECT_TRUE(is_present(attributes(inode_).ctime));
    write();
    EXPECT_TRUE(is_present(attributes(inode_).mtime));
  }
}

INSTANTIATE_TEST_SUITE_P(Mounts, TimesTest, testing::Bool(),
                         [](const auto& mount) { return mount.param ? "embedded" : "served"; });

class SuccessorTimesTest : public testing::TestWithParam<StoreKind> {
 protected:
  SuccessorTimesTest() { cluster_.start(); }

  // The time of a new inode, which no earlier stamp of its own holds up.
  WallTime stamp(std::size_t mount) {
    const std::string name = std::to_string(++made_);
    EXPECT_TRUE(cluster_.run(mount, cluster_.kernel(mount).mkdir(name, 0755)));
    return cluster_.run(mount, cluster_.kernel(mount).stat(name)).value().mtime;
  }
  void replace_coordinator(Duration ahead) {
    Node& node = GetParam() == StoreKind::pool ? *cluster_.pool_backend().coordinator()
                                               : cluster_.server_node();
    node.crash();
    node.step_wall_clock(ahead);
    cluster_.start();
    cluster_.simulation().run_for(3s);
  }

  Cluster cluster_{
      {.store = GetParam(), .lock_servers = 1, .simulation = {.wall_offset_max = 1ms}}};
  int made_ = 0;
};

TEST_P(SuccessorTimesTest, TimeGoesOnIfItsClockIsSecondsBehind) {
  const WallTime before = stamp(0);
  ASSERT_TRUE(cluster_.stop_mount(1));
  if (GetParam() == StoreKind::pool) {  // There the view has the time, so no mount need remain.
    ASSERT_TRUE(cluster_.stop_mount(0));
  }
  replace_coordinator(-40s);
  const WallTime after = stamp(1);
  EXPECT_GT(raw(after) - raw(before), Duration(2s).count());
  cluster_.simulation().run_for(100ms);
  EXPECT_GT(stamp(0), after);
}

TEST_P(SuccessorTimesTest, AStepOfAMountsOwnClockMovesNoStamp) {
  const WallTime before = stamp(0);
  cluster_.node(0).step_wall_clock(1min);
  EXPECT_LT(raw(stamp(0)) - raw(before), Duration(1s).count());
}

TEST_P(SuccessorTimesTest, ATimeThatWasFarAheadIsNotInherited) {
  const WallTime before = stamp(0);
  replace_coordinator(-1h);
  EXPECT_GT(raw(before) - raw(stamp(0)), Duration(59min).count());
}

INSTANTIATE_TEST_SUITE_P(Stores, SuccessorTimesTest,
                         testing::Values(StoreKind::disk, StoreKind::pool));

}  // namespace
}  // namespace plumeria::sim::times_test
