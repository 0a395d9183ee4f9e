// Who is told that a change was lost, and what a mount with onloss=fail does then.
#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <random>
#include <set>

#include "sim/scenarios/crashes/test_losses.h"

namespace plumeria::sim::authors_test {
namespace {

using namespace losing;
using testing::ElementsAre;

// The number of a request stands for its process.
struct Processes final : mount::Callers {
  Result<fs::Author> begin_change(std::uint64_t request, fs::ChangeKind) override {
    return fs::Author{.process = static_cast<std::uint32_t>(request)};
  }
  fs::Author author_of(std::uint64_t request) override { return *begin_change(request, {}); }
  std::vector<fs::Author> mappers_of(fs::InodeNumber) const override { return {}; }
  void changes_lost(const std::vector<fs::Author>& authors) override {
    for (const fs::Author& author : authors) told.insert(author.process);
  }
  std::set<std::uint32_t> told;
};

enum class Step { append, truncate, chmod, rename };
constexpr std::uint32_t process_count = 8, first_size = 100'000;

// Each process changes a file of its own on the first mount, once.
struct Scene {
  explicit Scene(std::uint64_t seed, bool fails_after_loss = false)
      : cluster(options(seed, fails_after_loss)) {
    cluster.start();
    for (std::uint32_t process = 1; process <= process_count; ++process) {
      const std::string name = absl::StrCat(process);
      CHECK(cluster.run(0, write_file(&cluster.kernel(0), name, 0, filled(first_size, 'a'))));
    }
  }
  ClusterOptions options(std::uint64_t seed, bool fails_after_loss) {
    ClusterOptions all = two_mounts();
    all.seed = seed;
    all.callers = &processes;
    all.fails_after_loss = fails_after_loss;
    return all;
  }

  Task<Status> change(std::uint32_t process, Step step) {
    fs::Operations& calls = cluster.mount(0).operations();
    const std::string name = absl::StrCat(process), new_name = name + ".new";
    const fs::Caller caller{.request = process};
    if (step == Step::rename) {
      co_return co_await calls.rename(fs::root_inode, name, fs::root_inode, new_name, 0, caller);
    }
    CO_TRY(const auto entry, co_await cluster.mount(0).find_entry(fs::root_inode, name));
    if (step == Step::append) {
      const SharedBytes bytes(filled(10, 'b'));
      CO_TRY_STATUS(co_await calls.write(entry->inode, 0, bytes, /*append=*/true, nullptr,
                                         /*durable=*/false, fs::Access::normal, process));
      co_return Status();
    }
    fs::Changes changes;
    if (step == Step::chmod) changes.mode = 0600;
    if (step == Step::truncate) changes.size = process % 2 == 0 ? 1 : 2 * first_size;
    CO_TRY_STATUS(co_await calls.setattr(entry->inode, changes, caller, fs::Access::normal));
    co_return Status();
  }
  bool makes(std::uint32_t process, Step step) {
    for (;; cluster.simulation().run_for(1ms)) {
      const Status made = cluster.run(0, change(process, step));
      if (made || made.error().code != Errc::again) return made.has_value();
    }
  }
  bool is_seen_elsewhere(std::uint32_t process) {
    const auto file = cluster.run(1, cluster.kernel(1).stat(absl::StrCat(process)));
    return !file || file->size != first_size || (file->mode & 0777) == 0600;
  }
  void lose_lease() {
    const LeaseNumber lease = cluster.lease_of(0);
    cluster.network().cut_both("mount0", "server");
    cluster.simulation().run_for(10s);
    want_root(cluster, 1);
    EXPECT_TRUE(cluster.backend().has_recovered(lease));
    cluster.network().heal();
    cluster.simulation().run_for(20s);
  }

  Processes processes;
  Cluster cluster;
};

TEST(AuthorsTest, WhoeverHasLostAChangeIsToldAndNobodyWhoseChangeWasDurable) {
  std::size_t losses = 0;
  for (std::uint64_t seed = 1; seed <= 30; ++seed) {
    Scene scene(seed);
    std::mt19937 random(seed);
    const std::uint32_t last_durable = random() % process_count;
    for (std::uint32_t process = 1; process <= process_count; ++process) {
      ASSERT_TRUE(scene.makes(process, static_cast<Step>(random() % 4)));
      // Reading the change on another mount makes an append travel there with its lock.
      if (random() % 4 == 0) CHECK(scene.is_seen_elsewhere(process));
      scene.cluster.simulation().run_for(process == last_durable ? 4s : 1ms * int(random() % 200));
    }
    scene.lose_lease();
    ASSERT_TRUE(has_joined_again(scene.cluster, 0));
    for (std::uint32_t process = 1; process <= process_count; ++process) {
      SCOPED_TRACE(absl::StrCat("seed ", seed, ", process ", process));
      const bool is_lost = !scene.is_seen_elsewhere(process);
      const bool is_told = scene.processes.told.contains(process);
      losses += is_lost;
      EXPECT_FALSE(is_lost && !is_told);
      EXPECT_FALSE(process <= last_durable && is_told);
    }
  }
  EXPECT_GT(losses, 20u);
}

TEST(AuthorsTest, AnEarlierWriterOfALostFileIsNotTold) {
  Scene scene(1);  // The process 0 has written and synced all files.
  ASSERT_TRUE(scene.makes(1, Step::append));
  scene.lose_lease();
  EXPECT_THAT(scene.processes.told, ElementsAre(1));
}

TEST(AuthorsTest, DataThatTheDiskRefusesForGoodAreALossToo) {
  for (const bool fails_after_loss : {false, true}) {
    Scene scene(1, fails_after_loss);
    ASSERT_TRUE(scene.makes(1, Step::append));
    ASSERT_TRUE(scene.makes(2, Step::chmod));
    scene.cluster.disk().refuse_file_data(Errc::io);
    scene.cluster.simulation().run_for(40s);
    EXPECT_THAT(scene.processes.told, ElementsAre(1));
    EXPECT_EQ(scene.makes(3, Step::chmod), !fails_after_loss);
    EXPECT_TRUE(scene.is_seen_elsewhere(2));
  }
}

TEST(AuthorsTest, AMountThatFailsAfterALossJoinsAgainOnlyIfItHasLostNothing) {
  Scene scene(1, /*fails_after_loss=*/true);
  scene.lose_lease();
  ASSERT_TRUE(has_joined_again(scene.cluster, 0));
  ASSERT_TRUE(scene.makes(1, Step::rename));
  scene.lose_lease();
  EXPECT_TRUE(scene.cluster.mount(0).status().failed_after_loss);
  EXPECT_EQ(scene.cluster.run(0, scene.cluster.kernel(0).stat("2")).error().code, Errc::io);
  EXPECT_FALSE(scene.cluster.stop_mount(0));
  EXPECT_TRUE(scene.cluster.stop_mount(1));
  EXPECT_THAT(scene.cluster.check(), testing::IsEmpty());
}

}  // namespace
}  // namespace plumeria::sim::authors_test
