// What mounts learn of each other's reads and running programs, under seeded faults
// (docs/design/access-times.md, and "Running programs" in docs/design/namespace.md).
#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <gtest/gtest.h>

#include <array>
#include <memory>
#include <optional>
#include <tuple>
#include <vector>

#include "sim/cluster/runs/run.h"
#include "sim/scenarios/test_write_file.h"
#include "sim/world/by_tier.h"

namespace plumeria::sim::uses_test {
namespace {

constexpr std::size_t mounts = 3;
constexpr Duration limit = 300s;

class UsesTest : public testing::TestWithParam<std::tuple<StoreKind, std::size_t>> {
 protected:
  static ClusterOptions options(std::uint64_t seed) {
    return {.seed = seed,
            .store = std::get<0>(GetParam()),
            .mounts = mounts,
            .lock_servers = std::get<1>(GetParam()),
            .simulation = {.wall_offset_max = lock::clock_difference_max / 3}};
  }
};
INSTANTIATE_TEST_SUITE_P(Stores, UsesTest,
                         testing::Combine(testing::Values(StoreKind::disk, StoreKind::pool),
                                          testing::Values(0, 2)));

InodeNumber make(Cluster& cluster, std::size_t mount, const std::string& name) {
  Kernel& kernel = cluster.kernel(mount);
  CHECK(cluster.run(mount, write_file(&kernel, name, Bytes(1))));
  CHECK(cluster.run(mount, kernel.chmod(name, 0755)));
  CHECK(cluster.run(mount, kernel.sync()));
  return cluster.run(mount, kernel.stat(name)).value().inode;
}

using Nemeses = std::vector<std::unique_ptr<Nemesis>>;  // Their timers outlast the healing.

// Returns when all is well again.
void suffer(Cluster& cluster, Trouble trouble, RandomStream& random, Nemeses& nemeses) {
  Nemesis* const nemesis = nemeses.emplace_back(make_nemesis(cluster, nullptr, trouble)).get();
  nemesis->reseed(random.next());
  for (std::uint64_t strikes = random.between(1, 3); strikes > 0; --strikes) {
    cluster.simulation().run_for(random.between(Duration(), Duration(1500ms)));
    nemesis->strike();
    cluster.simulation().run_for(random.between(Duration(1ms), Duration(3s)));
    nemesis->watch();
  }
  nemesis->heal();
  cluster.wait_until_all_up(limit);
  cluster.simulation().run_for(5s);
  cluster.wait_until_all_up(limit);
}

// ---- Access times ----

// Returns the access time that the mount shows afterwards.
Task<WallTime> look(fs::Operations* files, InodeNumber inode, bool reads) {
  const WallTime before = (co_await files->getattr(inode)).value().value.atime;
  if (!reads) co_return before;
  EXPECT_TRUE(files->note_read(inode));
  co_return (co_await files->getattr(inode)).value().value.atime;
}

TEST_P(UsesTest, AllMountsShowAReadUnlessItsMountHasLostItsLeaseFirst) {
  constexpr std::size_t files = 9;
  for (std::uint64_t seed = 1; seed <= by_tier({4, 12, 100}); ++seed) {
    Cluster cluster(options(seed));
    cluster.start();
    Nemeses nemeses;
    RandomStream random(seed);
    const auto time_at = [&](std::size_t mount, InodeNumber inode, bool reads = false) {
      return cluster.run(mount, look(&cluster.mount(mount).operations(), inode, reads));
    };
    std::vector<InodeNumber> inodes;
    for (std::size_t i = 0; i < files; ++i) {
      inodes.push_back(make(cluster, i % mounts, absl::StrCat(i)));
    }
    for (std::int64_t round = 1; round <= 4; ++round) {
      const std::size_t setter = random.below(mounts), reader = random.below(mounts);
      const WallTime long_ago{round};
      Kernel& kernel = cluster.kernel(setter);
      for (std::size_t i = 0; i < files; ++i) {
        ASSERT_TRUE(cluster.run(setter, kernel.utimens(absl::StrCat(i), long_ago, {})));
      }
      ASSERT_TRUE(cluster.run(setter, kernel.sync()));
      std::vector<WallTime> shown;
      for (const InodeNumber inode : inodes) {
        ASSERT_EQ(time_at(random.below(mounts), inode), long_ago) << "seed " << seed;
        const bool reads = random.with_probability(2, 3);
        shown.push_back(time_at(reader, inode, reads));
        ASSERT_EQ(shown.back() > long_ago, reads) << "seed " << seed;
      }
      const bool is_synced = random.with_probability(1, 2);
      if (is_synced) {
        ASSERT_TRUE(cluster.run(reader, cluster.kernel(reader).sync()));
      }
      const LeaseNumber lease = cluster.lease_of(reader);
      suffer(cluster, Trouble::all, random, nemeses);
      for (std::size_t i = 0; i < files; ++i) {
        const bool may_be_lost = !is_synced && cluster.lease_of(reader) != lease;
        const bool is_lost = may_be_lost && time_at(0, inodes[i]) == long_ago;
        for (std::size_t mount = 0; mount < mounts; ++mount) {
          ASSERT_EQ(time_at(mount, inodes[i]), is_lost ? long_ago : shown[i])
              << "seed " << seed << ", round " << round << ", mount " << mount;
        }
      }
    }
  }
}

TEST(AccessTimeTest, AReadCountsThoughTheFileWasMadeWhileTheClockWasFarAhead) {
  Cluster cluster({.mounts = 1});
  cluster.start();
  cluster.server_node().step_wall_clock(24h);
  cluster.simulation().run_for(cluster.options().lease);
  const InodeNumber inode = make(cluster, 0, "file");
  cluster.server_node().step_wall_clock(-24h);
  cluster.simulation().run_for(cluster.options().lease);
  ASSERT_TRUE(cluster.run(0, cluster.kernel(0).utimens("file", WallTime{1}, {})));
  const WallTime shown = cluster.run(0, look(&cluster.mount(0).operations(), inode, true));
  EXPECT_GT(shown, WallTime{1});
  EXPECT_LT(shown, cluster.run(0, cluster.kernel(0).stat("file")).value().btime);
}

// ---- Running programs ----

// Each mount runs one file or writes it, again and again.
struct Users {
  struct User {
    bool writes = false;
    bool has_it = false, may_have_it = false;  // The second includes its open and its close.
    bool has_met_rival = false;                // since its open began
  };
  std::array<User, mounts> all;
  std::size_t opened = 0, refused = 0, ended = 0;
  bool must_end = false;

  void begin(User& user, bool writes) {
    user = {.writes = writes, .may_have_it = true};
    for (User& other : all) {
      if (!other.may_have_it || other.writes == writes) continue;
      user.has_met_rival = other.has_met_rival = true;
    }
  }

  Task<void> use(std::size_t mount, fs::Operations* files, World world, InodeNumber inode,
                 RandomStream random) {
    const auto pause = [&] {
      return sleep_for(world, random.between(Duration(), Duration(1ms * (1 << random.below(9)))));
    };
    for (User& user = all[mount]; !must_end;) {
      begin(user, random.with_probability(1, 2));
      const std::uint32_t flags = user.writes ? O_WRONLY : fs::open_for_execution;
      const Result<fs::HandleId> handle = co_await files->open(inode, flags);
      if (handle) {
        ++opened;
        for (const User& other : all) EXPECT_FALSE(other.has_it && other.writes != user.writes);
        user.has_it = true;
        co_await pause();
        user.has_it = false;
        EXPECT_TRUE(co_await files->release(*handle));
      } else {
        ++refused;
        EXPECT_EQ(handle.error().code, Errc::text_busy) << handle.error().message();
        EXPECT_TRUE(user.has_met_rival);
      }
      user.may_have_it = false;
      co_await pause();
    }
    ++ended;
  }
};

TEST_P(UsesTest, AFileIsBusyExactlyWhileAnotherMountUsesItTheOtherWay) {
  for (std::uint64_t seed = 1; seed <= by_tier({4, 12, 100}) && !HasFailure(); ++seed) {
    SCOPED_TRACE(absl::StrCat("seed ", seed));
    Users users;
    Cluster cluster(options(seed));
    cluster.start();
    Nemeses nemeses;
    RandomStream random(seed);
    const InodeNumber inode = make(cluster, 0, "program");
    for (std::size_t mount = 0; mount < mounts; ++mount) {
      cluster.spawn(
          mount, users.use(mount, &cluster.mount(mount).operations(), cluster.node(mount).world(),
                           inode, RandomStream(random.next())));
    }
    for (int round = 0; round < 3; ++round) suffer(cluster, Trouble::calm, random, nemeses);
    users.must_end = true;
    ASSERT_TRUE(cluster.simulation().run_until([&] { return users.ended == mounts; }, limit));
    EXPECT_GT(users.opened, 50u);
    EXPECT_GT(users.refused, 10u);
  }
}

}  // namespace
}  // namespace plumeria::sim::uses_test
