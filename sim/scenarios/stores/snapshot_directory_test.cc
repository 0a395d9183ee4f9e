// The directory .snapshots of a simulated mount, while another mount changes files and snapshots.
#include <absl/strings/str_split.h>
#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "node/snapdir/in_process_snapshots.h"
#include "node/snapdir/router.h"
#include "sim/cluster/cluster.h"
#include "sim/scenarios/test_write_file.h"

namespace plumeria::sim::snapshot_directory_test {
namespace {

using fs::InodeNumber;
using testing::ElementsAre;

constexpr std::uint32_t file_size = 150'000;

class SnapshotDirectoryTest : public testing::Test {
 protected:
  SnapshotDirectoryTest() {
    cluster_.start();
    const auto world = cluster_.node(0).world();
    disk_ = cluster_.disk().open(cluster_.node(0), Attachment::outside);
    store_.emplace(world, *disk_, snapdir::InProcessSnapshots::Options{"reader", 8u << 20});
    directory_.emplace(world.clock, world.executor, *store_, snapdir::Directory::Options());
    router_.emplace(cluster_.mount(0).operations(), *directory_);
  }
  ~SnapshotDirectoryTest() override { cluster_.crash_mount(0); }

  static Bytes filled(char letter) { return Bytes(file_size, static_cast<std::byte>(letter)); }
  // These three act on the other mount.
  void write(std::string path, char letter) {
    ASSERT_TRUE(cluster_.run(1, write_file(&cluster_.kernel(1), path, filled(letter))));
  }
  void create(std::string name) {
    ASSERT_TRUE(cluster_.run(1, cluster_.mount(1).create_snapshot(name)));
  }
  void remove(std::string name) {
    ASSERT_TRUE(cluster_.run(1, cluster_.mount(1).delete_snapshot(name)));
  }

  template <class T>
  T run(Task<T> task) {
    return cluster_.run(0, std::move(task));
  }
  template <class T>
  std::optional<Errc> error_of(Task<Result<T>> task) {
    const Result<T> result = run(std::move(task));
    return result ? std::nullopt : std::optional(result.error().code);
  }
  // Returns 0 if there is no such file.
  InodeNumber find(const std::string& path) {
    InodeNumber inode = fs::root_inode;
    for (const auto name : absl::StrSplit(path, '/')) {
      const auto found = run(router_->lookup(inode, std::string(name))).value();
      if (!found.attributes) return {};
      inode = found.attributes->inode;
      EXPECT_EQ(found.pins.empty(), snapdir::is_in_snapshots(inode));
    }
    return inode;
  }
  Bytes read(InodeNumber file) { return run(router_->read_direct(file, 0, file_size)).value(); }
  std::vector<std::string> list(InodeNumber directory, std::size_t max = 100) {
    const auto listing = run(router_->readdir(directory, 0, max, true)).value();
    std::vector<std::string> names;
    for (const fs::DirectoryEntry& entry : listing.value) names.push_back(entry.name);
    return names;
  }
  bool all_close() {
    const auto are_closed = [this] { return directory_->open_snapshots() == 0; };
    return cluster_.simulation().run_until(are_closed, 2 * snapdir::OpenSnapshots::idle_timeout);
  }

  Cluster cluster_{{.seed = 1, .mounts = 2}};
  std::unique_ptr<disk::VirtualDisk> disk_;
  std::optional<snapdir::InProcessSnapshots> store_;
  std::optional<snapdir::Directory> directory_;
  std::optional<snapdir::Router> router_;
};

TEST_F(SnapshotDirectoryTest, EachSnapshotShowsItsTimeBesideTheLiveFiles) {
  write("f", 'a');
  create("monday");
  write("f", 'b');
  create("tuesday");
  write("f", 'c');
  EXPECT_EQ(read(find(".snapshots/monday/f")), filled('a'));
  EXPECT_EQ(read(find(".snapshots/monday/../tuesday/f")), filled('b'));
  EXPECT_EQ(read(find("f")), filled('c'));
  EXPECT_THAT(list(fs::root_inode), ElementsAre(".", "..", "f"));
  EXPECT_THAT(list(find(".snapshots/monday")), ElementsAre(".", "..", "f"));
  EXPECT_THAT(list(find(".snapshots")), ElementsAre(".", "..", "monday", "tuesday"));
  EXPECT_THAT(list(find(".snapshots"), 3), ElementsAre(".", "..", "monday"));
}

TEST_F(SnapshotDirectoryTest, ItsAbsenceIsNeverCachedAndARealEntryWins) {
  EXPECT_EQ(find(".snapshots"), InodeNumber{});
  EXPECT_TRUE(run(router_->lookup(fs::root_inode, ".snapshots")).value().pins.empty());
  create("monday");
  EXPECT_EQ(find(".snapshots"), snapdir::snapshot_directory);
  write(".snapshots", 'r');
  EXPECT_EQ(read(find(".snapshots")), filled('r'));
}

TEST_F(SnapshotDirectoryTest, ANumberOutlastsTheClosingOfItsSnapshotButNotItsDeletion) {
  write("f", 'a');
  create("monday");
  const InodeNumber old = find(".snapshots/monday/f");
  EXPECT_EQ(directory_->open_snapshots(), 1u);
  ASSERT_TRUE(all_close());
  EXPECT_EQ(read(old), filled('a'));
  ASSERT_TRUE(all_close());
  remove("monday");
  write("f", 'b');
  create("monday");
  EXPECT_EQ(error_of(router_->getattr(old)), Errc::stale);
  EXPECT_EQ(read(find(".snapshots/monday/f")), filled('b'));
}

TEST_F(SnapshotDirectoryTest, NothingCanBeChangedOrRunWithPrivileges) {
  write("f", 'a');
  ASSERT_TRUE(run(router_->setattr(find("f"), {.mode = 04755}, {}, fs::Access::normal)));
  create("monday");
  const InodeNumber monday = find(".snapshots/monday"), old = find(".snapshots/monday/f");
  EXPECT_EQ(error_of(router_->open(old, O_RDWR)), Errc::read_only);
  EXPECT_EQ(error_of(router_->unlink(monday, "f", {})), Errc::read_only);
  EXPECT_EQ(error_of(router_->rename(fs::root_inode, "f", monday, "g", 0, {})), Errc::read_only);
  EXPECT_EQ(error_of(router_->link(old, fs::root_inode, "g", {})), Errc::cross_device);
  EXPECT_EQ(error_of(router_->open(old, fs::open_for_execution)), Errc::access);
}

TEST_F(SnapshotDirectoryTest, ClosingAnOldFileLeavesTheLiveOneOpen) {
  write("f", 'a');
  create("monday");
  ASSERT_TRUE(run(router_->open(find("f"), O_RDONLY)));
  const fs::HandleId old = run(router_->open(find(".snapshots/monday/f"), O_RDONLY)).value();
  EXPECT_TRUE(run(router_->release(old)));
  EXPECT_EQ(cluster_.mount(0).status().open_files, 1u);
}

}  // namespace
}  // namespace plumeria::sim::snapshot_directory_test
