// A subscriber learns of every change of other mounts, by its record or by the listing after a gap.
#include <absl/strings/str_cat.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <set>
#include <string>
#include <vector>

#include "node/mount/changes/change_listing.h"
#include "node/mount/changes/change_queue.h"
#include "runtime/base/number.h"
#include "sim/cluster/cluster.h"
#include "sim/scenarios/test_write_file.h"

namespace plumeria::sim::events_test {
namespace {

using mount::ChangeQueue;
using testing::ElementsAre;
using testing::IsEmpty;
using Lines = std::vector<std::string>;

std::string line_of(const lock::ChangeRecord& record) {
  constexpr const char* kinds[] = {"",         "created",    "removed", "moved",
                                   "modified", "attributes", "closed"};
  return absl::StrCat(kinds[raw(record.kind)], " ", record.name.text,
                      record.new_name.empty() ? "" : " ", record.new_name.text);
}

Task<Status> list_into(Lines* lines, fs::Operations* operations, InodeNumber inode,
                       WallTime since) {
  for (mount::ChangeListing listing(*operations, inode, since); !listing.is_done();) {
    const std::vector<lock::ChangeRecord> records = co_await listing.next();
    for (const lock::ChangeRecord& record : records) lines->push_back(line_of(record));
  }
  co_return Status();
}

// Mount 0 subscribes, and watches the directory "w". Mounts 1 and 2 write.
class Watcher {
 public:
  explicit Watcher(ClusterOptions options = {}) : cluster(with_three_mounts(options)) {
    cluster.start();
    CHECK(cluster.run(1, cluster.kernel(1).mkdir("w", 0755)).has_value());
    CHECK(cluster.run(1, cluster.kernel(1).mkdir("other", 0755)).has_value());
    watched_ = cluster.run(0, cluster.kernel(0).open_path("w")).value();
    queue.emplace(cluster.kernel(0), std::nullopt, [] {});
    cluster.simulation().run_for(3s);
    cluster.mount(0).subscribe(*queue);
    cluster.simulation().run_for(3s);
    heard();
  }
  ~Watcher() { watched_ = {}; }

  Status write(std::size_t mount, const std::string& path) {
    return cluster.run(mount, write_file(&cluster.kernel(mount), path, Bytes(1)));
  }
  // Returns the records that are waiting, and then what the listing of a gap finds.
  Lines heard() {
    Lines lines;
    for (; queue->front() != nullptr; queue->done()) lines.push_back(line_of(queue->take()));
    for (const auto& [inode, since] : queue->take_gaps()) {
      if (inode != ChangeQueue::every_inode && inode != raw(watched_.number)) continue;
      (void)cluster.run(0, list_into(&lines, &cluster.mount(0).operations(), watched_, since));
    }
    queue->close_gaps();
    return lines;
  }
  Lines heard_after(Duration time) {
    cluster.simulation().run_for(time);
    return heard();
  }

  std::optional<ChangeQueue> queue;  // It outlives the mount.
  Cluster cluster;

 private:
  static ClusterOptions with_three_mounts(ClusterOptions options) {
    options.mounts = 3;
    return options;
  }

  Kernel::Used watched_;
};

TEST(ChangeRecordsTest, TheRecordsOfTwoWritersComeInTheOrderOfTheirChanges) {
  for (const StoreKind store : {StoreKind::disk, StoreKind::pool}) {
    // A coordinator that mount 1 had started would leave with it, and that does cause a gap.
    Watcher watcher({.store = store, .lock_servers = store == StoreKind::pool ? 1u : 0u});
    Cluster& cluster = watcher.cluster;
    const std::uint64_t gaps = watcher.queue->gaps_so_far();
    ASSERT_TRUE(watcher.write(1, "w/a"));
    ASSERT_TRUE(cluster.run(2, cluster.kernel(2).rename("w/a", "w/b", 0)));
    ASSERT_TRUE(cluster.run(1, cluster.kernel(1).chmod("w/b", 0600)));
    ASSERT_TRUE(cluster.run(2, cluster.kernel(2).unlink("w/b")));
    EXPECT_THAT(watcher.heard_after(50ms), ElementsAre("created a", "modified a", "closed a",
                                                       "moved a b", "attributes b", "removed b"));
    ASSERT_TRUE(cluster.stop_mount(1));
    EXPECT_THAT(watcher.heard_after(5s), IsEmpty());
    EXPECT_EQ(watcher.queue->gaps_so_far(), gaps) << "a mount that leaves causes no gap";
  }
}

TEST(ChangeRecordsTest, NothingIsSentWithoutASubscriberNorToOneThatLacksTheDirectory) {
  Cluster cluster({.mounts = 2});
  cluster.start();
  ASSERT_TRUE(cluster.run(1, cluster.kernel(1).mkdir("w", 0755)));
  const auto messages_for_changes = [&cluster](std::size_t of_mount) {
    const auto count = [&] {
      const clerk::ClerkStatus status = cluster.mount(of_mount).status().clerk;
      return status.messages_sent + status.messages_received;
    };
    cluster.simulation().run_for(3s);
    const std::uint64_t before = count();
    for (int i = 0; i < 40; ++i) {
      EXPECT_TRUE(cluster.run(1, cluster.kernel(1).mkdir("w/d", 0755)));
      EXPECT_TRUE(cluster.run(1, cluster.kernel(1).rmdir("w/d")));
      cluster.simulation().run_for(25ms);
    }
    return count() - before;
  };
  const std::uint64_t of_writer = messages_for_changes(1), of_bystander = messages_for_changes(0);
  ChangeQueue queue(cluster.kernel(0), std::nullopt, [] {});
  cluster.mount(0).subscribe(queue);
  EXPECT_GT(messages_for_changes(1), of_writer + 20);
  EXPECT_LT(messages_for_changes(0), of_bystander + 10);
  ASSERT_TRUE(cluster.stop_mount(0));
  EXPECT_LT(messages_for_changes(1), of_writer + 10);
}

// The faults are lost, doubled and late messages, broken connections, and one death.
TEST(ChangeRecordsTest, EachNewFileIsHeardOfWhateverIsLost) {
  std::uint64_t gaps = 0;
  for (std::uint64_t seed = 1; seed <= 24; ++seed) {
    SCOPED_TRACE(absl::StrCat("seed ", seed));
    Watcher watcher({.seed = seed, .lock_servers = seed % 2, .lease = 10s});
    Cluster& cluster = watcher.cluster;
    const std::uint64_t gaps_before = watcher.queue->gaps_so_far();
    const NetworkOptions sound = cluster.network().options();
    NetworkOptions faulty = sound;
    faulty.lost = faulty.doubled = faulty.reordered = 30'000;
    faulty.connection_broken = 2'000;
    cluster.network().set_options(faulty);
    std::set<std::string> heard;
    const auto listen = [&](Duration time) {
      for (const std::string& line : watcher.heard_after(time)) heard.insert(line);
    };
    for (int i = 0; i < 30; ++i) {
      const std::size_t writer = cluster.is_up(2) ? 1 + i % 2 : 1;
      (void)watcher.write(writer, absl::StrCat("w/", i));
      if (i == 15 && seed % 3 == 0) {
        (void)cluster.run(writer, cluster.kernel(writer).sync());
        cluster.crash_mount(writer);
      } else if (i == 15 && seed % 3 == 1) {
        cluster.crash_server();
        cluster.start_server();
      }
      listen(i % 4 * 300ms);
    }
    cluster.network().set_options(sound);
    listen(30s);
    const std::vector<ListedName> names = cluster.run(0, cluster.kernel(0).list("w")).value();
    EXPECT_GE(names.size(), 15u);
    for (const ListedName& one : names)
      EXPECT_TRUE(heard.contains("created " + one.name)) << one.name;
    gaps += watcher.queue->gaps_so_far() - gaps_before;
  }
  EXPECT_GE(gaps, 16u);
}

TEST(ChangeRecordsTest, AGapRepeatsNothingOld) {
  Watcher watcher({.silence_limit = {}});  // The gap comes with the end of the dead mount's lease.
  ASSERT_TRUE(watcher.write(1, "w/old"));
  EXPECT_THAT(watcher.heard_after(10s), testing::Contains("created old"));
  ASSERT_TRUE(watcher.write(2, "w/new"));
  ASSERT_TRUE(watcher.cluster.run(2, watcher.cluster.kernel(2).sync()));
  watcher.cluster.crash_mount(2);
  const Lines lines = watcher.heard_after(10s);
  EXPECT_THAT(lines, testing::IsSupersetOf({"attributes ", "created new", "modified new"}));
  EXPECT_THAT(lines, testing::Not(testing::Contains("created old")));
}

TEST(ChangeRecordsTest, AFloodLeavesAGapOnlyInItsOwnDirectory) {
  Watcher watcher;
  const Kernel::Used other =
      watcher.cluster.run(0, watcher.cluster.kernel(0).open_path("other")).value();
  ASSERT_TRUE(watcher.write(1, "w/a"));
  watcher.cluster.simulation().run_for(50ms);
  for (std::size_t i = 0; i < 3 * ChangeQueue::records_max; ++i) {
    watcher.queue->changed({.name = {{raw(other.number)}, "flood"}});
    ASSERT_LE(watcher.queue->ready(), ChangeQueue::records_max);
  }
  EXPECT_THAT(watcher.queue->take_gaps(), ElementsAre(testing::Key(raw(other.number))));
  Lines lines = watcher.heard();
  std::erase(lines, "created flood");
  EXPECT_THAT(lines, ElementsAre("created a", "modified a", "closed a"));
}

// A user who can watch only since the chmod must not hear of a name that was gone by then.
TEST(ChangeRecordsTest, NamesFromBeforeAChmodOfTheirDirectoryAreListedInstead) {
  for (const std::size_t changer : {0, 1}) {
    Watcher watcher;
    Cluster& cluster = watcher.cluster;
    ASSERT_TRUE(watcher.write(1, "w/secret"));
    ASSERT_TRUE(watcher.write(1, "w/kept"));
    ASSERT_TRUE(cluster.run(1, cluster.kernel(1).unlink("w/secret")));
    ASSERT_TRUE(cluster.run(changer, cluster.kernel(changer).chmod("w", 0777)));
    const Lines lines = watcher.heard_after(50ms);
    EXPECT_THAT(lines, testing::Contains("created kept"));
    EXPECT_THAT(lines, testing::Each(testing::Not(testing::HasSubstr("secret"))));
  }
}

TEST(ChangeRecordsTest, AMoveTellsNoNameInADirectoryThatCouldNotBeWatchedAtTheTime) {
  Watcher watcher;
  Cluster& cluster = watcher.cluster;
  ASSERT_TRUE(watcher.write(1, "other/secret"));
  ASSERT_TRUE(cluster.run(1, cluster.kernel(1).rename("other/secret", "w/public", 0)));
  cluster.simulation().run_for(50ms);
  const Kernel::Used other = cluster.run(0, cluster.kernel(0).open_path("other")).value();
  EXPECT_THAT(watcher.heard(), ElementsAre("moved  public"));
}

TEST(ChangeRecordsTest, APostponedRecordIsDroppedOnlyByAScanThatBeganAfterIt) {
  Watcher watcher;
  ChangeQueue& queue = *watcher.queue;
  const auto arrives = [&queue](const char* name) {
    queue.changed({.name = {{raw(fs::root_inode)}, name}});
    queue.postpone(queue.take());
    queue.done();
  };
  arrives("before");
  const std::uint64_t mark = queue.begin_scan();
  arrives("meanwhile");
  queue.end_scan(mark, [](const lock::ChangeRecord&) { return false; });
  queue.changed({.name = {{raw(fs::root_inode)}, "afterwards"}});
  queue.end_scan(queue.begin_scan(), [](const lock::ChangeRecord&) { return true; });
  EXPECT_THAT(watcher.heard(), ElementsAre("created meanwhile", "created afterwards"));
}

TEST(ChangeRecordsTest, WhatAListingFindsComesBetweenEarlierAndLaterChanges) {
  Watcher watcher;
  ChangeQueue& queue = *watcher.queue;
  const auto created = [](const char* name) {
    return lock::ChangeRecord{.name = {{raw(fs::root_inode)}, name}};
  };
  queue.gap();
  queue.changed(created("earlier"));
  (void)queue.take_gaps();
  const std::uint64_t place = queue.reserve_place();
  queue.changed(created("later"));
  queue.add_listed(place, {created("listed 1"), created("listed 2")});
  EXPECT_FALSE(queue.has_passed(place));
  EXPECT_THAT(watcher.heard(), ElementsAre("created earlier", "created listed 1",
                                           "created listed 2", "created later"));
  EXPECT_TRUE(queue.has_passed(place));
}

}  // namespace
}  // namespace plumeria::sim::events_test
