// Tests of a directory store's snapshot files, beyond what disk/test_contract.h checks.
#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <functional>
#include <map>
#include <random>

#include "runtime/base/check.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/number.h"
#include "runtime/os/file/host_file.h"
#include "schema/lock/view.h"
#include "virtual_disk/store/directory/control_files.h"
#include "virtual_disk/store/directory/directory_store.h"
#include "virtual_disk/store/directory/snapshots/snapshot_files.h"

namespace plumeria::stores {
namespace {

using disk::LeaseNumber;
using disk::Segment;
using disk::SnapshotId;

constexpr std::uint64_t to_the_end = ~std::uint64_t{0};

Bytes filled(std::size_t size, int value) { return Bytes(size, static_cast<std::byte>(value)); }

class SnapshotsTest : public testing::Test {
 protected:
  SnapshotsTest() {
    std::string name = testing::TempDir() + "plumeria-snapshots-XXXXXX";
    CHECK(mkdtemp(name.data()) != nullptr);
    dir = name;
    path = dir + "/store";
    store = *DirectoryStore::create(executor, pool, path, {});
    CHECK(wait(store->admit(me)));
  }
  ~SnapshotsTest() override {
    store.reset();
    std::filesystem::remove_all(dir);
  }
  template <class T>
  T wait(Task<T> task) {
    return executor.run_until_done(std::move(task));
  }
  void write(disk::Address to, Bytes data) {
    const Status written =
        wait(store->write(to, SharedBytes(std::move(data)), me, disk::Durability::retain));
    ASSERT_TRUE(written) << written.error().message();
  }
  SnapshotId make(const std::string& name) {
    const auto made = wait(store->create_snapshot(name, WallTime{1}, me));
    EXPECT_TRUE(made) << made.error().message();
    return *made;
  }
  Bytes read(SnapshotId id, disk::Address from, std::uint64_t length) {
    const auto bytes = wait(store->read_snapshot(id, from, length));
    EXPECT_TRUE(bytes) << bytes.error().message();
    return bytes ? *bytes : Bytes();
  }
  Status reopen(bool clean) {
    if (clean) {
      EXPECT_TRUE(wait(store->close()));
    }
    store.reset();
    auto opened = DirectoryStore::open(executor, pool, path, {});
    if (!opened) return fail(opened.error());
    store = *std::move(opened);
    return {};
  }
  // Closes the store cleanly after damage that prevents opening it, and returns what salvage
  // reports.
  std::vector<std::string> salvage() {
    std::vector<std::string> lines;
    // The first refusal must not make the damage look like what a crash leaves.
    for (int i = 0; i < 2; ++i) EXPECT_EQ(reopen(false).error().code, Errc::corrupt);
    DirectoryStore::Options options;
    options.salvage = [&lines](Salvaged outcome, std::string_view what) {
      lines.push_back((outcome == Salvaged::lost ? "lost: " : "repaired: ") + std::string(what));
    };
    store = DirectoryStore::open(executor, pool, path, options).value();
    EXPECT_TRUE(reopen(true));
    return lines;
  }
  std::string directory_of(SnapshotId id) const {
    return absl::StrCat(path, "/snapshots/",
                        absl::Hex(static_cast<std::uint64_t>(id), absl::kZeroPad16));
  }
  // Of the files of all snapshots, in bytes.
  std::uint64_t space() const {
    std::uint64_t bytes = 0;
    for (const auto& entry : std::filesystem::recursive_directory_iterator(path + "/snapshots")) {
      if (entry.is_directory()) bytes += *os::space_in(entry.path());
    }
    return bytes;
  }
  std::uint64_t listed_bytes() { return wait(store->list_snapshots()).value().front().bytes; }
  // Lets a store that was just opened finish its deletions, as a served one does.
  void serve_until(const std::function<bool()>& is_done) {
    store->prepare_to_serve();
    CHECK(wait(store->admit(me)));
    while (!is_done()) executor.run_until_done(sleep_until(executor, executor.now() + 1ms));
    CHECK(reopen(true));
  }
  std::string format() const {
    std::ifstream identity(path + "/store");
    std::string line;
    std::getline(identity, line);
    std::getline(identity, line);
    return line;
  }
  std::size_t directories() const {
    std::size_t count = 0;
    for (const auto& entry : std::filesystem::directory_iterator(path + "/snapshots")) {
      count += entry.is_directory() ? 1 : 0;
    }
    return count;
  }
  // Makes reads of the segment fail until the store is reopened, by way of a write-only descriptor.
  void make_unreadable(Segment segment) const {
    const std::string name = segment_path(path, segment);
    const os::FileDescriptor for_writing = *os::open_file(name, O_WRONLY);
    for (const auto& entry : std::filesystem::directory_iterator("/proc/self/fd")) {
      if (!std::filesystem::equivalent(entry, name)) continue;
      CHECK(::dup2(for_writing.get(), std::stoi(entry.path().filename())) >= 0);
    }
  }
  static void flip_bit(const std::string& name, std::streamoff at) {
    std::fstream stream(name, std::ios::in | std::ios::out | std::ios::binary);
    stream.seekg(at);
    const char c = static_cast<char>(stream.get() ^ 1);
    stream.seekp(at);
    stream.put(c);
  }

  static constexpr LeaseNumber me{1};
  static constexpr Segment region{2}, file{1ull << 63}, gone{(1ull << 63) + 1};
  std::string dir, path;
  os::RealExecutor executor;
  os::ThreadPool pool{executor, 3};
  std::unique_ptr<DirectoryStore> store;
};

TEST_F(SnapshotsTest, SurviveTheEndOfTheProcess) {
  for (const bool clean : {true, false}) {
    write({region, 0}, filled(8192, 1));
    write({gone, 0}, filled(8192, 2));
    const SnapshotId id = make(clean ? "a" : "b");
    write({region, 4096}, filled(4096, 3));
    ASSERT_TRUE(wait(store->discard({gone, 0}, to_the_end, me)));
    write({file, 0}, filled(4096, 4));
    ASSERT_TRUE(reopen(clean));
    EXPECT_EQ(read(id, {region, 0}, 8192), filled(8192, 1));
    EXPECT_EQ(read(id, {gone, 0}, 8192), filled(8192, 2));
    EXPECT_TRUE(all_zero(read(id, {file, 0}, 4096)));
    write({region, 0}, filled(8192, 5));
    EXPECT_EQ(read(id, {region, 0}, 8192), filled(8192, 1));
    ASSERT_TRUE(wait(store->delete_snapshot(id, me)));
    ASSERT_TRUE(wait(store->discard({file, 0}, to_the_end, me)));
  }
}

TEST_F(SnapshotsTest, TheFirstOneRaisesTheFormatForGood) {
  EXPECT_EQ(format(), "format 1");
  const SnapshotId a = make("a"), b = make("b");
  EXPECT_EQ(format(), "format 5");
  ASSERT_TRUE(reopen(true));
  ASSERT_TRUE(wait(store->delete_snapshot(a, me)));
  EXPECT_EQ(format(), "format 5");
  ASSERT_TRUE(wait(store->delete_snapshot(b, me)));
  EXPECT_EQ(format(), "format 5");
  EXPECT_EQ(directories(), 0u);
  ASSERT_TRUE(reopen(false));
}

// Space in the file system is what st_blocks says.
TEST_F(SnapshotsTest, TheOneInTheMiddleGivesBackWhatOnlyItNeeds) {
  constexpr std::uint64_t size = 1u << 20;
  write({file, 0}, filled(2 * size, 1));
  const SnapshotId a = make("a");
  write({file, 0}, filled(size, 2));  // a keeps the first half
  const SnapshotId b = make("b");
  write({file, 0}, filled(2 * size, 3));  // b keeps both, of which a needs the second
  const SnapshotId c = make("c");
  const auto kept = [&](std::size_t i) { return (*wait(store->list_snapshots()))[i].bytes; };
  EXPECT_GE(kept(1), 2 * size);
  ASSERT_TRUE(wait(store->delete_snapshot(b, me)));
  EXPECT_LT(space(), 2 * size + size / 2);
  EXPECT_EQ(read(a, {file, 0}, 2 * size), filled(2 * size, 1));
  EXPECT_EQ(read(c, {file, 0}, 2 * size), filled(2 * size, 3));
  ASSERT_TRUE(wait(store->delete_snapshot(a, me)));
  EXPECT_FALSE(std::filesystem::exists(directory_of(b)));
  EXPECT_EQ(directories(), 1u);
}

TEST_F(SnapshotsTest, NeighboursThatAreDeletedGiveBackWhatNoOlderOneNeeds) {
  constexpr std::uint64_t size = 1u << 20;
  write({file, 0}, filled(2 * size, 1));
  const SnapshotId first = make("first");
  write({file, size}, filled(size, 2));  // Of the second half a needs more than the first one.
  const SnapshotId a = make("a");
  write({file, 0}, filled(size, 3));
  write({gone, 0}, filled(size, 3));
  const SnapshotId b = make("b"), c = make("c");
  write({file, 0}, filled(2 * size, 4));
  ASSERT_TRUE(wait(store->discard({gone, 0}, to_the_end, me)));
  ASSERT_TRUE(wait(store->delete_snapshot(b, me)));
  ASSERT_TRUE(wait(store->delete_snapshot(c, me)));
  for (int life = 0; life < 2; ++life) {
    EXPECT_LT(space(), 3 * size + size / 2);
    EXPECT_TRUE(read(first, {file, 0}, 2 * size) == filled(2 * size, 1));
    EXPECT_TRUE(read(a, {file, 0}, size) == filled(size, 1));
    EXPECT_TRUE(read(a, {file, size}, size) == filled(size, 2));
    EXPECT_TRUE(all_zero(read(a, {gone, 0}, size)));
    ASSERT_TRUE(reopen(false));
  }
}

TEST_F(SnapshotsTest, WhatWasAppendedGoesWithItsFileAndTheSnapshotThatShowsIt) {
  constexpr std::uint64_t size = 1u << 20;
  for (const bool file_goes_first : {true, false}) {
    write({file, 0}, filled(size, 1));
    const SnapshotId a = make("a");
    write({file, size}, filled(size, 2));
    const SnapshotId b = make("b");
    if (!file_goes_first) {
      ASSERT_TRUE(wait(store->delete_snapshot(b, me)));
    }
    ASSERT_TRUE(wait(store->discard({file, 0}, to_the_end, me)));
    if (file_goes_first) {
      ASSERT_TRUE(wait(store->delete_snapshot(b, me)));
    }
    EXPECT_LT(space(), size + size / 2) << file_goes_first;
    ASSERT_TRUE(reopen(false));
    EXPECT_TRUE(read(a, {file, 0}, size) == filled(size, 1));
    EXPECT_TRUE(all_zero(read(a, {file, size}, size)));
    ASSERT_TRUE(wait(store->delete_snapshot(a, me)));
  }
}

TEST_F(SnapshotsTest, WhatWasPreallocatedSinceGoesWithItsFile) {
  constexpr std::uint64_t size = 4u << 20;
  write({file, 0}, filled(100, 1));
  for (const Segment segment : {gone, file}) {
    const SnapshotId id = make(segment == gone ? "new" : "longer");
    ASSERT_TRUE(wait(store->preallocate({segment, 0}, size, me)));
    ASSERT_TRUE(wait(store->discard({segment, 0}, to_the_end, me)));
    EXPECT_LT(space(), size / 2);
    EXPECT_EQ(read(id, {file, 0}, 100), filled(100, 1));
  }
}

// Each hour's files live for three hours, so a deleted snapshot still has some that exist.
TEST_F(SnapshotsTest, DeletedOnesLeaveNothingBehindALastingOne) {
  write({file, 0}, filled(4096, 1));
  const SnapshotId lasting = make("lasting");
  const auto scratch = [](std::uint64_t hour, std::uint64_t i) {
    return disk::Address{Segment{raw(file) + 1 + 10 * hour + i}, 0};
  };
  std::uintmax_t at_first = 0;
  SnapshotId last{};
  for (std::uint64_t hour = 0; hour < 12; ++hour) {
    for (std::uint64_t i = 0; i < 10; ++i) {
      write(scratch(hour, i), filled(100, 2));
      if (hour < 3) continue;
      ASSERT_TRUE(wait(store->discard(scratch(hour - 3, i), to_the_end, me)));
    }
    write({file, 0}, filled(4096, 3));
    const SnapshotId before = std::exchange(last, make(absl::StrCat("hourly", hour)));
    if (hour == 0) at_first = std::filesystem::file_size(directory_of(lasting) + "/index");
    if (hour == 0) continue;
    ASSERT_TRUE(wait(store->delete_snapshot(before, me)));
  }
  EXPECT_EQ(directories(), 2u);
  EXPECT_EQ(std::filesystem::file_size(directory_of(lasting) + "/index"), at_first);
  EXPECT_EQ(wait(store->list_snapshot_segments(lasting, {}, 100)).value(), std::vector{file});
}

TEST_F(SnapshotsTest, ManyKeptFilesAreSpreadAndCountedAcrossRestartsAndMerges) {
  constexpr std::uint64_t count = 700;
  const auto one = [](std::uint64_t i) { return disk::Address{Segment{raw(file) + i}, 0}; };
  for (std::uint64_t i = 0; i < count; ++i) write(one(i), filled(4096, 1));
  const SnapshotId older = make("older"), newer = make("newer");
  for (std::uint64_t i = 0; i < count; ++i)
    ASSERT_TRUE(wait(store->discard(one(i), to_the_end, me)));
  ASSERT_TRUE(wait(store->delete_snapshot(newer, me)));
  EXPECT_LT(os::names_in(directory_of(older) + "/segments")->size(), 520u);
  for (const bool clean : {false, true, false}) {
    EXPECT_EQ(listed_bytes(), (count + 1) * 4096);
    ASSERT_TRUE(reopen(clean));
  }
  EXPECT_EQ(wait(store->list_snapshot_segments(older, {}, 1000))->size(), count);
  EXPECT_EQ(read(older, one(count - 1), 4096), filled(4096, 1));
}

TEST_F(SnapshotsTest, AServerFinishesADeletionThatWasStopped) {
  write({file, 0}, filled(4096, 1));
  const SnapshotId older = make("older"), newer = make("newer");
  write({file, 0}, filled(4096, 2));
  store->ending();
  ASSERT_TRUE(wait(store->delete_snapshot(newer, me)));
  ASSERT_TRUE(reopen(true));
  EXPECT_EQ(directories(), 2u);
  serve_until([this] { return directories() == 1; });
  EXPECT_EQ(read(older, {file, 0}, 4096), filled(4096, 1));
}

TEST_F(SnapshotsTest, RestsOfWhichNothingIsNeededDoNotPileUp) {
  write({file, 0}, filled(4096, 1));
  const SnapshotId old = make("old");
  for (int i = 2; i < 10; ++i) {
    write({file, 0}, filled(4096, i));
    const SnapshotId id = make("hourly");
    write({file, 0}, filled(4096, 0));
    ASSERT_TRUE(wait(store->delete_snapshot(id, me)));
  }
  EXPECT_EQ(directories(), 1u);
  ASSERT_TRUE(reopen(false));
  EXPECT_EQ(read(old, {file, 0}, 4096), filled(4096, 1));
}

// The contents of six segments of twelve pages, and which of them exist.
struct Moment {
  std::vector<Bytes> contents;
  std::vector<Segment> segments;
  friend bool operator==(const Moment&, const Moment&) = default;
};

class RandomSnapshotsTest : public SnapshotsTest, public testing::WithParamInterface<int> {
 protected:
  static constexpr std::uint64_t segments = 6, pages = 12, size = (pages + 2) * 4096;

  Moment moment_of(SnapshotId id) {
    const bool is_live = id == SnapshotId::none;
    Moment moment;
    for (std::uint64_t i = 0; i < segments; ++i) {
      const disk::Address at{Segment{raw(file) + i}, 0};
      moment.contents.push_back(is_live ? *wait(store->read(at, size)) : read(id, at, size));
    }
    moment.segments =
        *wait(is_live ? store->list_segments({}, 100) : store->list_snapshot_segments(id, {}, 100));
    return moment;
  }
  Task<Status> change() {
    const disk::Address at{Segment{raw(file) + random() % segments}, random() % pages * 4096};
    const std::uint64_t choice = random() % 8;
    if (choice < 2) return store->discard({at.segment, 0}, to_the_end, me);
    if (choice == 2) return store->discard(at, to_the_end, me);
    if (choice == 3) return store->preallocate(at, 4096, me);
    const Bytes data = filled(1 + random() % 8192, static_cast<int>(1 + random() % 255));
    return store->write(at, SharedBytes(Bytes(data)), me, disk::Durability::retain);
  }
  Task<Status> change_several() {
    for (int i = 0; i < 12; ++i) CO_TRY_STATUS(co_await change());
    co_return Status();
  }
  // Stops the deletions after a random number of changes, so that rests stay in any state.
  Task<Status> change_and_end() {
    for (std::uint64_t i = random() % 12; i > 0; --i) CO_TRY_STATUS(co_await change());
    store->ending();
    co_return Status();
  }
  void expect_changes_listed(SnapshotId older, const Moment& newer, SnapshotId newer_id) {
    const auto changes = wait(store->list_changes(older, newer_id, {}, 1000)).value();
    Moment patched = shown.at(older);
    for (const disk::SegmentRange& range : changes) {
      const std::uint64_t i = raw(range.segment) - raw(file);
      for (auto at = range.offset; i < segments && at < std::min(range.end, size); ++at) {
        patched.contents[i][at] = newer.contents[i][at];
      }
    }
    EXPECT_TRUE(patched.contents == newer.contents);
  }

  std::mt19937_64 random{static_cast<std::uint64_t>(GetParam())};
  std::map<SnapshotId, Moment> shown;
};

TEST_P(RandomSnapshotsTest, EachShowsItsMomentWhicheverOthersAreDeletedBesideChanges) {
  for (int step = 0; step < 150; ++step) {
    const std::uint64_t choice = random() % 8;
    if (choice < 3) {
      ASSERT_TRUE(wait(change()));
    } else if (choice == 3) {
      ASSERT_TRUE(reopen(random() % 2 == 0));
    } else if (shown.size() < 4) {
      shown[make(absl::StrCat("s", step))] = moment_of(SnapshotId::none);
    } else {
      std::vector<Task<Status>> all;
      for (std::uint64_t i = 1 + random() % 2; i > 0; --i) {
        const auto one = std::next(shown.begin(), static_cast<int>(random() % shown.size()));
        all.push_back(store->delete_snapshot(one->first, me));
        shown.erase(one);
      }
      all.push_back(random() % 3 == 0 ? change_and_end() : change_several());
      for (const Status& done : wait(gather(executor, std::move(all)))) ASSERT_TRUE(done);
    }
    const Moment now = moment_of(SnapshotId::none);
    for (const auto& [id, moment] : shown) {
      const Moment found = moment_of(id);
      ASSERT_TRUE(found.contents == moment.contents) << step;
      ASSERT_EQ(found.segments, moment.segments) << step;
      expect_changes_listed(id, now, SnapshotId::none);
      const auto next = shown.upper_bound(id);
      if (next != shown.end()) expect_changes_listed(id, next->second, next->first);
    }
  }
}
INSTANTIATE_TEST_SUITE_P(Seeds, RandomSnapshotsTest, testing::Range(0, 3));

TEST_F(SnapshotsTest, NoneIsMadeThatDoesNotFitIntoTheList) {
  const SnapshotId old = make("old");
  ASSERT_TRUE(wait(store->close()));
  SnapshotFiles files = SnapshotFiles::open(path, false, true, {}).value();
  // One long name stands for many snapshots, which fill a slot of 4 MiB.
  for (const std::size_t length : {1u << 20, (4u << 20) - 80}) {
    files.newest()->name.resize(length, 'x');
    ASSERT_TRUE(files.write_both_slots());
  }
  ASSERT_TRUE(reopen(false));
  const auto made = wait(store->create_snapshot(std::string(64, 'n'), WallTime{1}, me));
  const Status opened = reopen(true);
  ASSERT_TRUE(opened) << opened.error().message();
  ASSERT_FALSE(made);
  EXPECT_THAT(made.error().what, testing::HasSubstr("delete the oldest"));
  ASSERT_TRUE(wait(store->delete_snapshot(old, me)));
  make("new");
}

TEST_F(SnapshotsTest, WhatACrashLeavesBehindIsRemoved) {
  const SnapshotId id = make("a");
  std::filesystem::create_directories(path + "/snapshots/00000000000000ff/segments");
  ASSERT_TRUE(reopen(false));
  EXPECT_EQ(directories(), 1u);
  EXPECT_TRUE(std::filesystem::exists(directory_of(id)));
}

TEST_F(SnapshotsTest, ATornEndOfTheIndexIsCutOff) {
  write({region, 0}, filled(8192, 1));
  const SnapshotId id = make("a");
  write({region, 0}, filled(10, 2));
  {
    std::ofstream index(directory_of(id) + "/index", std::ios::app | std::ios::binary);
    index << std::string(100, 'x');
  }
  ASSERT_TRUE(reopen(false));
  write({region, 4096}, filled(10, 2));
  ASSERT_TRUE(reopen(false));
  EXPECT_EQ(read(id, {region, 0}, 8192), filled(8192, 1));
}

TEST_F(SnapshotsTest, ADamagedIndexIsNotTakenForATornOne) {
  write({region, 0}, filled(5 * 4096, 1));
  const SnapshotId id = make("a");
  write({region, 0}, filled(10, 2));
  write({region, 8192}, filled(10, 2));
  flip_bit(directory_of(id) + "/index", 3);
  const Status opened = reopen(false);
  ASSERT_FALSE(opened);
  EXPECT_EQ(opened.error().code, Errc::corrupt);
  EXPECT_THAT(opened.error().what, testing::HasSubstr("index"));
  flip_bit(directory_of(id) + "/index", 3);
  ASSERT_TRUE(reopen(false));
  // After a clean end nothing can be torn.
  EXPECT_TRUE(wait(store->close()));
  flip_bit(directory_of(id) + "/index", 48 + 3);
  EXPECT_FALSE(reopen(false));
}

TEST_F(SnapshotsTest, AnIndexThatHasLostWholeRecordsDoesNotShowThePresent) {
  write({region, 0}, filled(5 * 4096, 1));
  const SnapshotId id = make("a");
  write({region, 0}, filled(10, 2));
  write({region, 8192}, filled(10, 2));
  std::filesystem::resize_file(directory_of(id) + "/index", 48);
  EXPECT_THAT(salvage(), testing::ElementsAre(testing::StartsWith("lost: snapshot a")));
}

// Snapshots a, b and c, and a clean end. Each keeps one page; a needs that of b, too.
class DamagedSnapshotsTest : public SnapshotsTest {
 protected:
  DamagedSnapshotsTest() {
    write({region, 0}, filled(9 * 4096, 1));
    std::uint64_t at = 0;
    for (const auto& [id, name] : {std::pair(&a, "a"), {&b, "b"}, {&c, "c"}}) {
      *id = make(name);
      write({region, at += 8192}, filled(4096, 2));
    }
    EXPECT_TRUE(wait(store->close()));
  }
  std::string names() {
    std::string all;
    const std::vector<disk::Snapshot> listed = wait(store->list_snapshots()).value();
    for (const disk::Snapshot& one : listed) all += one.name;
    return all;
  }
  SnapshotId a{}, b{}, c{};
};

using testing::ElementsAre;
using testing::StartsWith;

TEST_F(DamagedSnapshotsTest, AnIndexTakesTheOlderOnesAlong) {
  flip_bit(directory_of(b) + "/index", 3);
  EXPECT_THAT(salvage(),
              ElementsAre(StartsWith("lost: snapshot a"), StartsWith("lost: snapshot b")));
  EXPECT_EQ(names(), "c");
  EXPECT_EQ(directories(), 1u);
  EXPECT_EQ(read(c, {region, 6 * 4096}, 4096), filled(4096, 1));
}

TEST_F(DamagedSnapshotsTest, RegistersAreOfOneAlone) {
  flip_bit(directory_of(b) + "/registers", 3);
  EXPECT_THAT(salvage(), ElementsAre(StartsWith("lost: snapshot b")));
  EXPECT_EQ(names(), "ac");
  EXPECT_EQ(read(a, {region, 0}, 9 * 4096), filled(9 * 4096, 1));
}

TEST_F(DamagedSnapshotsTest, AnEmptiedIndexDoesNotShowThePresent) {
  std::filesystem::resize_file(directory_of(c) + "/index", 0);
  EXPECT_THAT(salvage(), testing::SizeIs(3));
  EXPECT_THAT(wait(store->list_snapshots()).value(), testing::IsEmpty());
}

TEST_F(DamagedSnapshotsTest, ADirectoryIsMissed) {
  std::filesystem::remove_all(directory_of(a));
  EXPECT_THAT(salvage(), ElementsAre(StartsWith("lost: snapshot a")));
  EXPECT_EQ(names(), "bc");
}

TEST_F(DamagedSnapshotsTest, TheListIsMissed) {
  std::filesystem::remove(path + "/snapshots/list");
  EXPECT_THAT(salvage(), ElementsAre(StartsWith("lost: all snapshots")));
  EXPECT_EQ(directories(), 0u);
}

TEST_F(DamagedSnapshotsTest, EitherCopyOfTheListWillDo) {
  const std::string list = path + "/snapshots/list";
  for (const std::uintmax_t slot : {std::uintmax_t{0}, std::filesystem::file_size(list) / 2}) {
    flip_bit(list, static_cast<std::streamoff>(slot + 40));
    EXPECT_THAT(salvage(), ElementsAre(StartsWith("repaired: ")));
    EXPECT_EQ(names(), "abc");
    EXPECT_TRUE(wait(store->close()));
  }
}

TEST_F(SnapshotsTest, TheyKeepNoDescriptors) {
  const auto descriptors = [] {
    return std::distance(std::filesystem::directory_iterator("/proc/self/fd"), {});
  };
  make("first");
  const auto before = descriptors();
  for (int i = 0; i < 5; ++i) make(absl::StrCat("s", i));
  EXPECT_EQ(descriptors(), before);
}

TEST_F(SnapshotsTest, ADiscardOfManyStepsKeepsAllAndNothingElse) {
  constexpr std::uint64_t size = 4u << 20, far = 1ull << 40;
  for (const std::uint64_t at : {0ul, size, 2 * size, far}) write({file, at}, filled(size, 1));
  const SnapshotId id = make("a");
  ASSERT_TRUE(wait(store->discard({file, 100}, far, me)));
  for (const std::uint64_t at : {0ul, size, 2 * size, far}) {
    EXPECT_TRUE(read(id, {file, at}, size) == filled(size, 1));
  }
  EXPECT_EQ(std::ranges::count(*wait(store->read({file, 0}, size)), std::byte{1}), 100);
  EXPECT_EQ(std::ranges::count(*wait(store->read({file, far}, size)), std::byte{0}), 100);
  EXPECT_LT(*wait(store->allocated(file)), size + 65536);
}

TEST_F(SnapshotsTest, ManyChangesAtOnceAllKeepWhatWasThere) {
  constexpr std::uint64_t blocks = 300;
  write({region, 0}, filled(blocks * 4096, 1));
  const SnapshotId id = make("a");
  SnapshotId second{};
  std::vector<Task<Status>> writes;
  for (std::uint64_t i = 0; i < blocks; ++i) {
    const std::uint64_t block = (i * 7) % blocks;
    writes.push_back(store->write({region, block * 4096}, SharedBytes(filled(4096, 2)), me,
                                  disk::Durability::logged));
  }
  struct Both {
    static Task<bool> run(os::RealExecutor* executor, DirectoryStore* store,
                          std::vector<Task<Status>> all, SnapshotId* made) {
      TaskScope scope;
      scope.spawn(snapshot(store, made));
      for (const Status& status : co_await gather(*executor, std::move(all))) {
        if (!status) co_return false;
      }
      while (*made == SnapshotId::none) co_await yield_to(*executor);
      co_return true;
    }
    static Task<void> snapshot(DirectoryStore* store, SnapshotId* made) {
      const auto id = co_await store->create_snapshot("second", WallTime{2}, me);
      if (id) *made = *id;
    }
  };
  ASSERT_TRUE(wait(Both::run(&executor, store.get(), std::move(writes), &second)));
  EXPECT_EQ(read(id, {region, 0}, blocks * 4096), filled(blocks * 4096, 1));
  const Bytes between = read(second, {region, 0}, blocks * 4096);
  write({region, 0}, filled(blocks * 4096, 3));
  EXPECT_EQ(read(second, {region, 0}, blocks * 4096), between);
  EXPECT_EQ(read(id, {region, 0}, blocks * 4096), filled(blocks * 4096, 1));
}

// A file that is discarded goes to the snapshot, without what was kept of it before. Here that is
// every other page, so it takes a while, and the snapshot's directory has to stay till then.
TEST_F(SnapshotsTest, OneIsDeletedWhileAFileGoesToIt) {
  constexpr std::uint64_t size = 64u << 20, page = 4096;
  for (std::uint64_t at = 0; at < size; at += disk::transfer_max) {
    write({file, at}, filled(disk::transfer_max, 1));
  }
  const SnapshotId id = make("a");
  std::vector<Task<Status>> changes;
  for (std::uint64_t at = 0; at < size; at += 2 * page) {
    changes.push_back(
        store->write({file, at}, SharedBytes(filled(page, 2)), me, disk::Durability::retain));
  }
  for (const Status& done : wait(gather(executor, std::move(changes)))) ASSERT_TRUE(done);
  std::vector<Task<Status>> both;
  both.push_back(store->discard({file, 0}, to_the_end, me));
  both.push_back(store->delete_snapshot(id, me));
  for (const Status& done : wait(gather(executor, std::move(both)))) {
    ASSERT_TRUE(done) << done.error().message();
  }
  EXPECT_EQ(directories(), 0u);
}

TEST_F(SnapshotsTest, WhatCannotBeReadCanBeReplacedAndStaysUnreadableInTheSnapshot) {
  for (const Segment segment : {region, file, gone}) write({segment, 0}, filled(4096, 1));
  const SnapshotId id = make("a");
  make_unreadable(gone);
  std::vector<Task<Status>> writes;  // The last two wait for the first, and share a round.
  for (const Segment segment : {region, file, gone}) {
    writes.push_back(
        store->write({segment, 0}, SharedBytes(filled(4096, 2)), me, disk::Durability::retain));
  }
  const std::vector<Status> done = wait(gather(executor, std::move(writes)));
  EXPECT_TRUE(done[0] && done[1] && done[2]);
  for (const bool clean : {false, true}) {
    ASSERT_TRUE(wait(store->flush()));
    ASSERT_TRUE(reopen(clean));
    for (const Segment segment : {region, file}) {
      EXPECT_EQ(read(id, {segment, 0}, 4096), filled(4096, 1));
    }
    const Result<Bytes> kept = wait(store->read_snapshot(id, {gone, 100}, 1));
    ASSERT_FALSE(kept);
    EXPECT_EQ(kept.error().code, Errc::io);
    EXPECT_EQ(wait(store->next_snapshot_extent(id, gone, 0)).value(), (disk::Extent{0, 4096}));
    EXPECT_EQ(read(id, {gone, 4096}, 4096), Bytes(4096));
    EXPECT_EQ(wait(store->read({gone, 0}, 4096)).value(), filled(4096, 2));
  }
}

// The data file of the rest lacks its last page for a while, which the merge takes for unreadable.
TEST_F(SnapshotsTest, AMergeKeepsAPageThatItCannotReadAndALaterOneFinishes) {
  write({file, 0}, filled(8 * 4096, 1));
  const SnapshotId oldest = make("a"), second = make("b");
  write({file, 0}, filled(4096, 2));
  write({file, 4 * 4096}, filled(4096, 2));
  const SnapshotId third = make("c");
  write({file, 4 * 4096}, filled(4096, 3));
  write({file, 6 * 4096}, filled(4096, 3));
  const SnapshotId fourth = make("d");
  ASSERT_TRUE(wait(store->discard({file, 0}, to_the_end, me)));
  const SnapshotId fifth = make("e");
  write({gone, 0}, filled(4096, 4));
  const std::string data = directory_of(second) + "/data";
  std::filesystem::resize_file(data, 4096);
  for (const SnapshotId id : {second, third, fourth, fifth}) {
    ASSERT_TRUE(wait(store->delete_snapshot(id, me)));
  }
  EXPECT_EQ(directories(), 3u);  // The fourth has the file, which would hide the page.
  std::ofstream(data, std::ios::app | std::ios::binary) << std::string(4096, '\1');
  EXPECT_EQ(read(oldest, {file, 0}, 8 * 4096), filled(8 * 4096, 1));
  ASSERT_TRUE(reopen(false));
  serve_until([this] { return directories() == 1; });
  EXPECT_EQ(read(oldest, {file, 0}, 8 * 4096), filled(8 * 4096, 1));
  EXPECT_EQ(read(oldest, {gone, 0}, 4096), Bytes(4096));
}

TEST_F(SnapshotsTest, AWriteBeforeTheCutOfAFileThatHadGrownDoesNotHideTheLoss) {
  for (const bool is_through_rest : {false, true}) {
    const Segment segment = is_through_rest ? gone : file;
    write({segment, 0}, filled(8 * 4096, 1));
    const SnapshotId id = make(absl::StrCat("older", is_through_rest));
    write({segment, 8 * 4096}, filled(4096, 2));
    const SnapshotId later = is_through_rest ? make("later") : id;
    std::filesystem::resize_file(segment_path(path, segment), 2 * 4096);
    ASSERT_TRUE(reopen(true));
    write({segment, 4096}, filled(4096, 3));
    if (is_through_rest) {
      ASSERT_TRUE(wait(store->delete_snapshot(later, me)));
    }
    EXPECT_EQ(read(id, {segment, 0}, 2 * 4096), filled(2 * 4096, 1));
    const Result<Bytes> lost = wait(store->read_stored(id, {segment, 4 * 4096}, 4096));
    EXPECT_TRUE(!lost || lost->empty());
  }
}

TEST_F(SnapshotsTest, AReaderOfTheStoreSeesThem) {
  write({region, 0}, filled(4096, 1));
  const SnapshotId id = make("a");
  write({region, 0}, filled(4096, 2));
  EXPECT_TRUE(wait(store->close()));
  store = *DirectoryStore::open(executor, pool, path, {.read_only = true});
  EXPECT_EQ(read(id, {region, 0}, 4096), filled(4096, 1));
  EXPECT_EQ(wait(store->delete_snapshot(id, me)).error().code, Errc::read_only);
}

// On ext4 the first bytes lie in two files, and the last ones in a third.
TEST_F(SnapshotsTest, OnlyWhatWasChangedBetweenTwoSnapshotsIsListed) {
  constexpr Segment changed{0x8000'0000'0000'0001}, untouched{0x8000'0000'0000'0002};
  for (const Segment segment : {changed, untouched}) write({segment, 0}, filled(1u << 20, 1));
  make("before");
  write({changed, 0}, filled(4096, 2));
  const SnapshotId older = make("older");
  write({changed, 40960}, filled(4096, 3));
  const SnapshotId newer = make("newer");
  write({changed, 81920}, filled(4096, 4));
  const disk::SegmentRange expected{changed, 40960, 45056};
  EXPECT_THAT(*wait(store->list_changes(older, newer, {}, 10)), testing::ElementsAre(expected));
}

// The second write waits for the round of the first one, which leaves nothing to copy for it.
TEST_F(SnapshotsTest, AWriteThatNeededNoCopyIsNotCopiedForTheNextSnapshot) {
  write({region, 0}, filled(4096, 1));
  make("before");
  std::vector<Task<Status>> writes;
  for (const std::uint64_t offset : {0u, 4096u}) {
    writes.push_back(
        store->write({file, offset}, SharedBytes(filled(4096, 2)), me, disk::Durability::retain));
  }
  for (const Status& written : wait(gather(executor, std::move(writes)))) ASSERT_TRUE(written);
  const SnapshotId older = make("older");
  write({region, 0}, filled(4096, 3));
  const auto changes = wait(store->list_changes(older, make("newer"), {}, 10));
  EXPECT_THAT(*changes, testing::Each(testing::Field(&disk::SegmentRange::segment, region)));
}

TEST_F(SnapshotsTest, WhatIsBeyondTheLongestFileOfTheHostIsKeptLikeAllElse) {
  constexpr Segment segment{0x8000'0000'0000'0077};
  const disk::Address across{segment, (std::uint64_t{1} << 44) - 8192};
  const disk::Address last{segment, disk::segment_limit - 4095};
  write(across, filled(16384, 1));
  write(last, filled(4095, 2));
  const SnapshotId id = make("one");
  write(last, filled(4095, 3));
  ASSERT_TRUE(wait(store->flush_segments({segment})));
  ASSERT_TRUE(reopen(false));
  EXPECT_EQ(*wait(store->read(across, 16384)), filled(16384, 1));
  EXPECT_EQ(*wait(store->read(last, 4095)), filled(4095, 3));
  EXPECT_GE(*wait(store->allocated(segment)), 16384u + 4096);
  EXPECT_EQ(*wait(store->list_segments(Segment{0}, 10)), std::vector{segment});

  ASSERT_TRUE(wait(store->discard({segment, 0}, to_the_end, me)));
  ASSERT_TRUE(reopen(true));
  EXPECT_TRUE(all_zero(*wait(store->read(last, 4095))));
  EXPECT_TRUE(wait(store->list_segments(Segment{0}, 10))->empty());
  EXPECT_EQ(read(id, across, 16384), filled(16384, 1));
  EXPECT_EQ(read(id, last, 4095), filled(4095, 2));
  EXPECT_EQ(*wait(store->list_snapshot_segments(id, Segment{0}, 10)), std::vector{segment});
  const auto extent = *wait(store->next_snapshot_extent(id, segment, std::uint64_t{1} << 50));
  EXPECT_EQ(extent.value().offset, last.offset);
}

}  // namespace
}  // namespace plumeria::stores
