#include "virtual_disk/store/directory/directory_store.h"

#include <absl/strings/str_cat.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/mount.h>
#include <sys/wait.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <functional>
#include <latch>
#include <map>
#include <set>
#include <sstream>

#include "runtime/base/buffer_pool.h"
#include "runtime/base/number.h"
#include "runtime/os/file/host_directory.h"
#include "virtual_disk/disk/test_contract.h"
#include "virtual_disk/store/directory/control_files.h"
#include "virtual_disk/store/directory/history_file.h"
#include "virtual_disk/store/directory/slot_file.h"
#include "virtual_disk/store/directory/snapshots/stored_snapshot.h"
#include "virtual_disk/store/nested_disk.h"

namespace plumeria::stores {
namespace {

using disk::Address;
using disk::LeaseNumber;
using disk::Segment;
using testing::HasSubstr;

class TemporaryDirectory {
 public:
  TemporaryDirectory() {
    std::string name = testing::TempDir() + "plumeria-store-XXXXXX";
    CHECK(mkdtemp(name.data()) != nullptr);
    path_ = name;
  }
  ~TemporaryDirectory() { std::filesystem::remove_all(path_); }
  std::string operator/(const std::string& name) const { return path_ + "/" + name; }
  const std::string& path() const { return path_; }

 private:
  std::string path_;
};

class DirectoryHarness final : public disk::ContractHarness {
 public:
  DirectoryHarness() {
    store_ =
        *DirectoryStore::create(executor_, pool_, directory_ / "store",
                                {.open_files_max = 20});  // so that files are closed and reopened
  }
  disk::VirtualDisk& disk() override { return *store_; }
  Executor& executor() override { return executor_; }
  void run(Task<void> task) override { executor_.run_until_done(std::move(task)); }

 private:
  TemporaryDirectory directory_;
  os::RealExecutor executor_;
  os::ThreadPool pool_{executor_, 3};
  std::unique_ptr<DirectoryStore> store_;
};

// The store as `serve` uses it.
class NestedHarness final : public disk::ContractHarness {
 public:
  disk::VirtualDisk& disk() override { return disk_; }
  Executor& executor() override { return outer_; }
  void run(Task<void> task) override { outer_.run_until_done(std::move(task)); }

 private:
  TemporaryDirectory directory_;
  os::RealExecutor outer_, inner_;
  os::ThreadPool pool_{inner_, 3};
  std::unique_ptr<DirectoryStore> store_ =
      *DirectoryStore::create(inner_, pool_, directory_ / "store", {});
  os::NestedExecutor nested_{outer_, inner_};
  NestedDisk disk_{nested_, *store_};
};

}  // namespace
}  // namespace plumeria::stores

namespace plumeria::disk {
INSTANTIATE_TEST_SUITE_P(
    Host, DiskContract,
    testing::Values(
        ContractCase{"host", [] { return std::make_unique<stores::DirectoryHarness>(); }},
        ContractCase{"nested", [] { return std::make_unique<stores::NestedHarness>(); }}),
    contract_case_name);
}  // namespace plumeria::disk

namespace plumeria::stores {
namespace {

class DirectoryStoreTest : public testing::Test {
 protected:
  template <class T>
  T wait(Task<T> task) {
    return executor.run_until_done(std::move(task));
  }
  Result<std::unique_ptr<DirectoryStore>> create(DirectoryStore::Options options = {}) {
    return DirectoryStore::create(executor, pool, path, options);
  }
  Result<std::unique_ptr<DirectoryStore>> open(DirectoryStore::Options options = {}) {
    return DirectoryStore::open(executor, pool, path, options);
  }
  Status write(DirectoryStore& store, Address to, Bytes data, LeaseNumber lease = me) {
    return wait(store.write(to, SharedBytes(std::move(data)), lease, disk::Durability::retain));
  }
  std::unique_ptr<DirectoryStore> create_with_me(DirectoryStore::Options options = {}) {
    auto store = create(options);
    CHECK(store);
    CHECK(wait((*store)->admit(me)));
    return *std::move(store);
  }
  void flip_bit(const std::string& file, std::streamoff at) {
    std::fstream stream(file, std::ios::in | std::ios::out | std::ios::binary);
    stream.seekg(at);
    const char c = static_cast<char>(stream.get() ^ 1);
    stream.seekp(at);
    stream.put(c);
  }

  static constexpr LeaseNumber me{1};
  TemporaryDirectory directory;
  const std::string path = directory / "store";
  os::RealExecutor executor;
  os::ThreadPool pool{executor, 2};
};

TEST_F(DirectoryStoreTest, ListingReadsTheDirectoriesOnceAndPassesOverEmptyFiles) {
  const auto data = [](std::uint64_t number) { return Segment{(1ull << 63) + number}; };
  auto store = create_with_me();
  std::ofstream(segment_path(path, data(0))).flush();
  std::ofstream(segment_path(path, data(1))) << "of an earlier life";
  ASSERT_TRUE(write(*store, {data(2), 0}, Bytes(1)));
  EXPECT_EQ(wait(store->list_segments(data(0), 2)).value(), (std::vector{data(1), data(2)}));

  std::ofstream(segment_path(path, data(3))) << "only who reads the directory finds this";
  ASSERT_TRUE(write(*store, {data(4), 0}, Bytes(1)));
  ASSERT_TRUE(wait(store->discard({data(1), 0}, ~std::uint64_t{0}, me)));
  EXPECT_EQ(wait(store->list_segments(data(0), 9)).value(), (std::vector{data(2), data(4)}));
}

TEST_F(DirectoryStoreTest, AReusedBufferShowsNothingOfItsEarlierRead) {
  const Address full{Segment{1ull << 63}, 0}, tiny{Segment{(1ull << 63) + 1}, 0};
  auto store = create_with_me();
  ASSERT_TRUE(write(*store, full, Bytes(pooled_size_min, std::byte{1})));
  ASSERT_TRUE(write(*store, tiny, Bytes(1)));
  recycle(wait(store->read(full, pooled_size_min)).value());
  EXPECT_TRUE(all_zero(wait(store->read(tiny, pooled_size_min)).value()));
}

TEST_F(DirectoryStoreTest, ReadsGoOnWhileAllThreadsForSyncsAreBusy) {
  const Address place{Segment{1ull << 63}, 0};
  const Bytes data(1u << 20, std::byte{1});
  auto store = create_with_me();
  ASSERT_TRUE(write(*store, place, data));
  const auto snapshot = wait(store->create_snapshot("s", WallTime{}, me));
  ASSERT_TRUE(snapshot);
  ASSERT_TRUE(wait(store->flush()));
  os::drop_cached(segment_path(path, place.segment));
  std::latch may_end(1);
  for (int thread = 0; thread < 2; ++thread) pool.submit([&may_end] { may_end.wait(); }, {});
  EXPECT_TRUE(wait(store->read(place, data.size())) == data);
  EXPECT_TRUE(wait(store->read_snapshot(*snapshot, place, data.size())) == data);
  may_end.count_down();
  pool.wait_until_idle();
}

TEST_F(DirectoryStoreTest, ADirectoryThatCouldNotBeListedIsReadTheNextTime) {
  const Segment segment{(1ull << 63) + 7};
  const std::string dir = segment_directory(path, directory_of(segment));
  auto store = create_with_me();
  std::ofstream(segment_path(path, segment)) << "of an earlier life";
  std::filesystem::rename(dir, directory / "away");
  EXPECT_FALSE(wait(store->list_segments(Segment{0}, 9)));
  std::filesystem::rename(directory / "away", dir);
  EXPECT_EQ(wait(store->list_segments(Segment{0}, 9)).value(), std::vector{segment});
}

TEST_F(DirectoryStoreTest, NewSegmentsShareTheRecordThatASnapshotHasNothingOfThem) {
  const auto data = [](std::uint64_t number) { return Address{Segment{(1ull << 63) + number}, 0}; };
  const Bytes old(1, std::byte{1}), changed(1, std::byte{2});
  auto store = create_with_me();
  ASSERT_TRUE(write(*store, data(20), old));
  const disk::SnapshotId id = wait(store->create_snapshot("old", WallTime{1}, me)).value();
  std::set<std::uint64_t> index_lengths;
  for (std::uint64_t i = 0; i < 40; ++i) {
    ASSERT_TRUE(write(*store, data(i), changed));
    index_lengths.insert(
        os::length_of(directory_of_snapshot(path + "/snapshots", id) + "/index").value());
    EXPECT_EQ(wait(store->read_snapshot(id, data(i), 1)).value(), i == 20 ? old : Bytes(1));
  }
  EXPECT_EQ(index_lengths.size(), 3u);
}

TEST_F(DirectoryStoreTest, ASnapshotListsItsSegmentsAmongManyNewerOnes) {
  auto store = create_with_me();
  const std::vector old{Segment{1}, Segment{2000}, Segment{3000}};
  for (const Segment one : old) ASSERT_TRUE(write(*store, {one, 0}, Bytes(1, std::byte{1})));
  const disk::SnapshotId id = wait(store->create_snapshot("old", WallTime{1}, me)).value();
  ASSERT_TRUE(wait(store->discard({old[1], 0}, ~std::uint64_t{0}, me)));
  for (std::uint64_t i = 2; i < 1100; ++i) std::ofstream(segment_path(path, Segment{i})).flush();
  EXPECT_EQ(wait(store->list_snapshot_segments(id, Segment{0}, 9)).value(), old);
}

TEST_F(DirectoryStoreTest, EverythingSurvivesClosingAndOpening) {
  auto store = create_with_me();
  const std::uint64_t incarnation = store->incarnation(), identity = store->identity();
  ASSERT_TRUE(write(*store, {Segment{2}, 4096}, Bytes(100, std::byte{1})));
  ASSERT_TRUE(write(*store, {Segment{1ull << 63}, 0}, Bytes(100, std::byte{2})));
  ASSERT_TRUE(wait(store->write_register("view", 0, Bytes(10, std::byte{3}), me)));
  ASSERT_TRUE(wait(store->write_register("view", 1, Bytes(10, std::byte{4}), me)));
  ASSERT_TRUE(wait(store->admit(LeaseNumber{2})));
  ASSERT_TRUE(wait(store->fence(LeaseNumber{2})));
  ASSERT_TRUE(wait(store->close()));
  store.reset();

  store = *open();
  EXPECT_TRUE(store->was_clean());
  EXPECT_GT(store->incarnation(), incarnation);
  EXPECT_EQ(store->identity(), identity);
  EXPECT_EQ(*wait(store->read({Segment{2}, 4096}, 100)), Bytes(100, std::byte{1}));
  EXPECT_EQ(*wait(store->read({Segment{1ull << 63}, 0}, 100)), Bytes(100, std::byte{2}));
  EXPECT_EQ(wait(store->read_register("view"))->version, 2u);
  EXPECT_EQ(wait(store->read_register("view"))->value, Bytes(10, std::byte{4}));
  EXPECT_TRUE(write(*store, {Segment{2}, 0}, Bytes(1)));
  EXPECT_EQ(write(*store, {Segment{2}, 0}, Bytes(1), LeaseNumber{2}).error().code, Errc::fenced);
  EXPECT_EQ(wait(store->admit(LeaseNumber{2})).error().code, Errc::fenced);
}

TEST_F(DirectoryStoreTest, AdmissionsAndFencesThatComeAtOnceAreAllDurable) {
  auto store = create_with_me();
  const auto is_fenced = [](std::uint64_t lease) { return lease % 3 == 0; };
  std::vector<Task<Status>> calls;
  for (std::uint64_t lease = 2; lease < 300; ++lease) {
    calls.push_back(store->admit(LeaseNumber{lease}));
    if (is_fenced(lease)) calls.push_back(store->fence(LeaseNumber{lease}));
  }
  for (const Status& status : wait(gather(executor, std::move(calls)))) {
    EXPECT_TRUE(status || status.error().code == Errc::fenced);
  }
  store.reset();

  store = *open();
  for (std::uint64_t lease = 2; lease < 300; ++lease) {
    const LeaseNumber number{lease};
    EXPECT_NE(write(*store, {Segment{2}, 0}, Bytes(1), number).has_value(), is_fenced(lease));
    EXPECT_NE(wait(store->admit(number)).has_value(), is_fenced(lease));
  }
}

// So that the next syncs find their blocks written before.
TEST_F(DirectoryStoreTest, ARegionThatIsSyncedOftenIsFilledAheadWithZeros) {
  const Segment log{1ull << 32};
  auto store = create_with_me();
  ASSERT_TRUE(wait(store->preallocate({log, 0}, 1u << 20, me)));
  ASSERT_TRUE(write(*store, {log, 100'000}, Bytes(100, std::byte{9})));
  for (std::uint8_t i = 0; i < 10; ++i) {
    ASSERT_TRUE(write(*store, {log, i * 4096ull}, Bytes(4096, std::byte{i})));
    ASSERT_TRUE(wait(store->flush_segments({log})));
  }
  const auto extent = wait(store->next_extent(log, 0));
  ASSERT_TRUE(extent && *extent);
  if (os::has_data_checksums(path)) {  // Such a host copies on write, and gets no zeros.
    EXPECT_EQ((*extent)->length, 40'960u);
  } else {
    EXPECT_GE((*extent)->length, 100'100u);
  }
  for (std::uint8_t i = 0; i < 10; ++i) {
    EXPECT_EQ(*wait(store->read({log, i * 4096ull}, 4096)), Bytes(4096, std::byte{i}));
  }
  EXPECT_EQ(*wait(store->read({log, 40'960}, 59'040)), Bytes(59'040));
  EXPECT_EQ(*wait(store->read({log, 100'000}, 100)), Bytes(100, std::byte{9}));
  EXPECT_EQ(*wait(store->read({log, 100'100}, 100'000)), Bytes(100'000));
}

TEST_F(DirectoryStoreTest, AStoreThatWasNotClosedIsNotClean) {
  auto store = create_with_me();
  const std::uint64_t incarnation = store->incarnation();
  store.reset();
  store = *open();
  EXPECT_FALSE(store->was_clean());
  EXPECT_GT(store->incarnation(), incarnation);
  ASSERT_TRUE(wait(store->close()));
  store.reset();
  EXPECT_TRUE((*open())->was_clean());
}

TEST_F(DirectoryStoreTest, NobodyUsesAStoreThatIsClosed) {
  auto store = create_with_me();
  ASSERT_TRUE(wait(store->close()));
  EXPECT_EQ(write(*store, {Segment{2}, 0}, Bytes(1)).error().code, Errc::shut_down);
}

TEST(SlotFile, OneThatIsClosedDoesNotReplaceItsSuccessor) {
  const TemporaryDirectory directory;
  auto old = *SlotFile::create(directory.path(), "value", Bytes(1), 1);
  old.close();
  ASSERT_TRUE(SlotFile::open(directory.path(), "value", false)->write(Bytes(2)));
  EXPECT_FALSE(old.write(Bytes(1 << 20)));
  EXPECT_EQ(SlotFile::open(directory.path(), "value", true)->take_value().size(), 2u);
}

TEST_F(DirectoryStoreTest, ASecondOpenerIsToldWhoHoldsIt) {
  auto store = create();
  ASSERT_TRUE(store);
  const auto second = open();
  ASSERT_FALSE(second);
  EXPECT_EQ(second.error().code, Errc::in_use);
  EXPECT_THAT(second.error().message(), HasSubstr(absl::StrCat("process ", getpid())));
  EXPECT_THAT(second.error().message(), HasSubstr("store_test"));
  EXPECT_THAT(second.error().message(), HasSubstr(path));
  const auto reader = open({.read_only = true});
  EXPECT_EQ(reader.error().code, Errc::in_use);
  store->reset();
  EXPECT_TRUE(open());
}

TEST_F(DirectoryStoreTest, ADeadHolderIsNoHolder) {
  create()->reset();
  const pid_t child = fork();
  if (child == 0) {
    const auto held = ControlFiles::open(path, false);
    _exit(held ? 0 : 1);
  }
  int status = 0;
  ASSERT_EQ(waitpid(child, &status, 0), child);
  EXPECT_EQ(WEXITSTATUS(status), 0);
  const auto store = open();
  ASSERT_TRUE(store);
  EXPECT_FALSE((*store)->was_clean());
}

TEST_F(DirectoryStoreTest, ReadersShareItAndChangeNothing) {
  {
    auto store = create_with_me();
    ASSERT_TRUE(write(*store, {Segment{2}, 0}, Bytes(10, std::byte{5})));
    ASSERT_TRUE(wait(store->close()));
  }
  const auto a = open({.read_only = true}), b = open({.read_only = true});
  ASSERT_TRUE(a);
  ASSERT_TRUE(b);
  EXPECT_EQ(*wait((*b)->read({Segment{2}, 0}, 10)), Bytes(10, std::byte{5}));
  EXPECT_EQ(write(**a, {Segment{2}, 0}, Bytes(1)).error().code, Errc::read_only);
  EXPECT_EQ(wait((*a)->admit(LeaseNumber{9})).error().code, Errc::read_only);
  EXPECT_EQ(open().error().code, Errc::in_use);
}

TEST_F(DirectoryStoreTest, AForeignDirectoryIsRefusedAndLeftAlone) {
  EXPECT_EQ(open().error().code, Errc::not_a_store);  // It does not exist.
  std::filesystem::create_directory(path);
  EXPECT_EQ(open().error().code, Errc::not_a_store);
  EXPECT_TRUE(std::filesystem::is_empty(path));
  std::ofstream(path + "/store") << "a shop\n";
  const auto foreign = open();
  EXPECT_EQ(foreign.error().code, Errc::not_a_store);
  EXPECT_THAT(foreign.error().message(), HasSubstr(path));
  EXPECT_EQ(create().error().code, Errc::exist);
  std::filesystem::remove(path + "/store");
  std::ofstream(path + "/precious") << "data";
  const auto refused = create();
  EXPECT_EQ(refused.error().code, Errc::not_empty);
  EXPECT_THAT(refused.error().message(), HasSubstr("precious"));
}

TEST_F(DirectoryStoreTest, AnEmptyDirectoryBecomesAStore) {
  std::filesystem::create_directory(path);
  std::filesystem::create_directory(path + "/lost+found");
  EXPECT_TRUE(create());
  EXPECT_EQ(create().error().code, Errc::exist);
}

TEST_F(DirectoryStoreTest, AStoreOfANewerFormatIsRefusedByName) {
  create()->reset();
  std::ofstream(path + "/store") << "plumeria store\nformat 99\nsomething new\n";
  const auto newer = open();
  EXPECT_EQ(newer.error().code, Errc::version);
  EXPECT_THAT(newer.error().message(), HasSubstr("99"));
}

TEST_F(DirectoryStoreTest, EveryDamagedBitOfItsOwnFilesIsNoticed) {
  {
    auto store = create_with_me();
    ASSERT_TRUE(wait(store->write_register("view", 0, Bytes(100, std::byte{3}), me)));
    ASSERT_TRUE(wait(store->write_register("view", 1, Bytes(100, std::byte{4}), me)));
    ASSERT_TRUE(wait(store->close()));
  }
  for (std::streamoff at = 0;
       at < static_cast<std::streamoff>(std::filesystem::file_size(path + "/store")); ++at) {
    flip_bit(path + "/store", at);
    EXPECT_FALSE(open({.read_only = true})) << at;
    flip_bit(path + "/store", at);
  }
  for (const char* name : {"/leases", "/registers/view"}) {
    for (const std::streamoff slot : {0, 16384}) {
      for (std::streamoff at = 0; at < 100; ++at) {
        flip_bit(path + name, slot + at);
        const auto damaged = open({.read_only = true});
        // An empty byte beyond the value does not count.
        if (damaged) {
          EXPECT_GT(at, 32);
        } else {
          EXPECT_EQ(damaged.error().code, Errc::corrupt);
          EXPECT_THAT(damaged.error().message(), HasSubstr(path + name));
        }
        flip_bit(path + name, slot + at);
      }
    }
  }
  EXPECT_TRUE(open({.read_only = true}));
  std::filesystem::resize_file(path + "/leases", 10);
  EXPECT_EQ(open().error().code, Errc::corrupt);
  std::filesystem::remove(path + "/leases");
  EXPECT_FALSE(open());
}

TEST_F(DirectoryStoreTest, ADamagedStoreIsRefusedAgainAndAgain) {
  {
    auto store = create_with_me();
    ASSERT_TRUE(wait(store->write_register("view", 0, Bytes(100, std::byte{3}), me)));
    ASSERT_TRUE(wait(store->write_register("view", 1, Bytes(100, std::byte{4}), me)));
    ASSERT_TRUE(wait(store->close()));
  }
  flip_bit(path + "/registers/view", 16384 + 50);
  for (int i = 0; i < 3; ++i) EXPECT_EQ(open().error().code, Errc::corrupt);
  flip_bit(path + "/registers/view", 16384 + 50);
  const auto store = open();
  ASSERT_TRUE(store);
  EXPECT_TRUE((*store)->was_clean());
}

TEST_F(DirectoryStoreTest, ADamagedIncarnationIsNotUsedAgain) {
  for (const std::streamoff slot : {0, 16384}) {
    std::set<std::uint64_t> used;
    for (int i = 0; i < 4; ++i) {
      auto store = i == 0 && slot == 0 ? create() : open();
      ASSERT_TRUE(store);
      EXPECT_TRUE(used.insert((*store)->incarnation()).second);
      if (i == 1) {
        ASSERT_TRUE(wait((*store)->close()));
      }
      store->reset();
      if (i == 2) flip_bit(path + "/state", slot + 40);
    }
  }
}

TEST_F(DirectoryStoreTest, AStoreThatIsGoneFromItsPlaceIsNotWrittenAnyMore) {
  for (const bool moved : {true, false}) {
    auto store = create_with_me();
    const Segment known{2}, other{3}, data{1ull << 63};
    ASSERT_TRUE(write(*store, {known, 0}, Bytes(4096, std::byte{1})));
    ASSERT_TRUE(wait(store->flush()));
    ASSERT_TRUE(write(*store, {known, 0}, Bytes(4096, std::byte{2})));
    if (moved) {
      std::filesystem::rename(path, directory / "elsewhere");
    } else {
      std::filesystem::remove_all(path);
    }
    // What is not found is not taken for empty, and no flush succeeds.
    EXPECT_EQ(wait(store->read({other, 0}, 4096)).error().code, Errc::io);
    const Status flushed = wait(store->flush());
    ASSERT_FALSE(flushed);
    EXPECT_EQ(flushed.error().code, Errc::io);
    EXPECT_THAT(flushed.error().message(), HasSubstr(path));
    EXPECT_EQ(write(*store, {data, 0}, Bytes(10)).error().code, Errc::io);
    EXPECT_EQ(write(*store, {known, 0}, Bytes(10)).error().code, Errc::io);
  }
}

TEST_F(DirectoryStoreTest, AFileFromBeforeABreakdownIsNotKeptOpen) {
  auto store = create_with_me();
  ASSERT_TRUE(wait(store->write_register("a", 0, Bytes(1), me)));
  ASSERT_TRUE(wait(store->create_snapshot("a", WallTime{1}, me)));
  const auto descriptors = [] {
    return std::distance(std::filesystem::directory_iterator("/proc/self/fd"), {});
  };
  const auto with_no_segment = descriptors();
  ASSERT_TRUE(write(*store, {Segment{1ull << 63}, 0}, Bytes(4096, std::byte{1})));
  std::filesystem::rename(path, directory / "elsewhere");
  ASSERT_FALSE(wait(store->flush()));
  std::filesystem::rename(directory / "elsewhere", path);
  ASSERT_TRUE(wait(store->reopen()));
  EXPECT_EQ(descriptors(), with_no_segment);
}

class HistoryTest : public DirectoryStoreTest {
 protected:
  lock::StorePosition write_durably(DirectoryStore& store) {
    CHECK(write(store, {Segment{2}, 0}, Bytes(10, std::byte{1})).has_value());
    CHECK(wait(store.flush_segments({Segment{2}})).has_value());
    return store.position();
  }
  void make_copy() { std::filesystem::copy(path, copy, std::filesystem::copy_options::recursive); }
  std::unique_ptr<DirectoryStore> open_copy() {
    return *DirectoryStore::open(executor, pool, copy, {});
  }
  // Writes in place, as the host does.
  static void overwrite(const std::string& file, const std::string& with) {
    std::fstream(file, std::ios::in | std::ios::out) << std::ifstream(with).rdbuf();
  }

  const std::string copy = directory / "copy";
};

TEST_F(HistoryTest, ACopyOfAStoreInUseContainsWhatWasDurableBeforeItAndNoMore) {
  auto store = create_with_me();
  const lock::StorePosition before = write_durably(*store);
  make_copy();
  const lock::StorePosition after = write_durably(*store);
  for (int opening = 0; opening < 2; ++opening) {
    const auto restored = open_copy();
    EXPECT_TRUE(restored->contains(before));
    EXPECT_FALSE(restored->contains(after));
  }
}

TEST_F(HistoryTest, RegistersAndSnapshotsAreDurableChanges) {
  auto store = create_with_me();
  ASSERT_TRUE(wait(store->write_register("a", 0, Bytes(1), me)));
  const std::uint64_t created = store->position().count;
  EXPECT_GT(created, 0u);
  ASSERT_TRUE(wait(store->write_register("a", 1, Bytes(1), me)));
  const std::uint64_t updated = store->position().count;
  EXPECT_GT(updated, created);
  ASSERT_TRUE(wait(store->create_snapshot("a", WallTime{1}, me)));
  EXPECT_GT(store->position().count, updated);
}

TEST_F(HistoryTest, ACopyThatHasGoneItsOwnWayContainsNoLaterIncarnation) {
  create_with_me();
  make_copy();
  const lock::StorePosition later = (*open())->position();
  for (int opening = 0; opening < 3; ++opening) {
    const auto restored = open_copy();
    write_durably(*restored);
    EXPECT_FALSE(restored->contains(later));
  }
}

TEST_F(HistoryTest, ACountThatAPowerCutHasTakenIsNoRollbackAlsoInALaterCopy) {
  auto store = create_with_me();
  const std::string durable = directory / "durable";
  std::filesystem::copy(path + "/history", durable);
  lock::StorePosition seen = write_durably(*store);
  seen.synced = 0;  // as it is unless this has taken a second
  store.reset();
  overwrite(path + "/history", durable);
  EXPECT_TRUE((*open())->contains(seen));
  make_copy();
  EXPECT_TRUE(open_copy()->contains(seen));
  seen.synced = seen.count;
  EXPECT_FALSE((*open())->contains(seen));
}

TEST_F(HistoryTest, OnlyIncarnationsThatAClientMayKnowPushOlderOnesOut) {
  const lock::StorePosition known = write_durably(*create_with_me());
  std::uint64_t incarnation = known.incarnation;
  const auto begin_many = [&](bool tells_position) {
    for (std::uint64_t i = 0; i < HistoryFile::incarnations_max; ++i) {
      const auto history = *HistoryFile::read(path);
      ASSERT_TRUE(history->begin(++incarnation));
      if (tells_position) (void)history->position();
    }
  };
  begin_many(false);
  EXPECT_TRUE((*HistoryFile::read(path))->contains(known));
  begin_many(true);
  EXPECT_FALSE((*HistoryFile::read(path))->contains(known));
}

TEST_F(HistoryTest, AStoreWithoutTheFileOpensAndContainsNoPosition) {
  const lock::StorePosition seen = create_with_me()->position();
  std::filesystem::remove(path + "/history");
  const auto store = *open();
  EXPECT_FALSE(store->contains(seen));
  EXPECT_TRUE(store->contains({}));
  EXPECT_NE(store->position().id, 0u);
}

TEST_F(HistoryTest, AnOlderCopyInItsPlaceIsNeitherWrittenNorReopened) {
  ASSERT_TRUE(wait(create_with_me()->close()));
  make_copy();
  auto store = *open();
  std::filesystem::rename(path, directory / "elsewhere");
  std::filesystem::rename(copy, path);
  ASSERT_FALSE(write(*store, {Segment{1ull << 63}, 0}, Bytes(10, std::byte{1})));
  EXPECT_EQ(wait(store->reopen()).error().code, Errc::stale);
  EXPECT_FALSE(std::filesystem::exists(segment_path(path, Segment{1ull << 63})));
  EXPECT_TRUE((*open({.read_only = true}))->was_clean());
  std::filesystem::rename(path, copy);
  std::filesystem::rename(directory / "elsewhere", path);
  EXPECT_TRUE(wait(store->reopen()));
}

TEST_F(HistoryTest, NoChangeThatGoesByNameReachesACopyInItsPlace) {
  const auto contents_of_path = [this] {
    std::map<std::string, std::string> files;
    for (const auto& entry : std::filesystem::recursive_directory_iterator(path)) {
      std::ostringstream bytes;
      if (entry.is_regular_file()) bytes << std::ifstream(entry.path()).rdbuf();
      files[entry.path()] = bytes.str();
    }
    return files;
  };
  using Change = std::function<bool(DirectoryStore&)>;
  const Change changes[] = {
      [this](auto& store) { return write(store, {Segment{2}, 0}, Bytes(10)).has_value(); },
      [this](auto& store) { return wait(store.discard({Segment{2}, 0}, ~0ull, me)).has_value(); },
      [this](auto& store) { return wait(store.discard({Segment{3}, 0}, ~0ull, me)).has_value(); },
      [this](auto& store) { return wait(store.write_register("r", 0, Bytes(1), me)).has_value(); },
      [this](auto& store) { return wait(store.create_snapshot("b", WallTime{2}, me)).has_value(); },
  };
  for (const Change& change : changes) {
    auto store = create_with_me();
    write_durably(*store);
    ASSERT_TRUE(wait(store->create_snapshot("a", WallTime{1}, me)));
    ASSERT_TRUE(write(*store, {Segment{3}, 0}, Bytes(10, std::byte{1})));
    make_copy();
    std::filesystem::rename(path, directory / "elsewhere");
    std::filesystem::rename(copy, path);
    const auto before = contents_of_path();
    EXPECT_FALSE(change(*store)) << &change - changes;
    EXPECT_TRUE(contents_of_path() == before) << &change - changes;
    store.reset();
    std::filesystem::remove_all(path);
    std::filesystem::remove_all(directory / "elsewhere");
  }
}

TEST_F(DirectoryStoreTest, ARegisterTornByAPowerCutKeepsItsOldValue) {
  {
    auto store = create_with_me();
    ASSERT_TRUE(wait(store->write_register("view", 0, Bytes(100, std::byte{3}), me)));
    ASSERT_TRUE(wait(store->write_register("view", 1, Bytes(100, std::byte{4}), me)));
  }
  flip_bit(path + "/registers/view", 16384 + 50);  // The newer one; the store was not closed.
  auto store = *open();
  EXPECT_EQ(wait(store->read_register("view"))->value, Bytes(100, std::byte{3}));
  ASSERT_TRUE(wait(store->close()));
  store.reset();
  EXPECT_TRUE(open());  // It was repaired.
}

TEST_F(DirectoryStoreTest, RefusedChangesAreCounted) {
  auto store = create_with_me();
  const LeaseNumber late{5};
  for (int i = 0; i < 3; ++i) EXPECT_FALSE(write(*store, {Segment{2}, 0}, Bytes(1), late));
  EXPECT_EQ(store->late_changes().at(late).refused, 3u);
}

TEST_F(DirectoryStoreTest, DiscardingAWholeSegmentRemovesItsFile) {
  auto store = create_with_me();
  const Segment segment{(1ull << 63) | 0xab};
  ASSERT_TRUE(write(*store, {segment, 0}, Bytes(8192, std::byte{1})));
  EXPECT_TRUE(std::filesystem::exists(segment_path(path, segment)));
  ASSERT_TRUE(wait(store->discard({segment, 0}, ~std::uint64_t{0}, me)));
  EXPECT_FALSE(std::filesystem::exists(segment_path(path, segment)));
}

TEST_F(DirectoryStoreTest, DiscardingAPartFreesItsSpace) {
  auto store = create_with_me();
  const Segment segment{(1ull << 63) | 0xab};
  ASSERT_TRUE(write(*store, {segment, 0}, Bytes(1u << 20, std::byte{1})));
  ASSERT_TRUE(wait(store->discard({segment, 4096}, ~std::uint64_t{0}, me)));
  struct stat status{};
  ASSERT_EQ(stat(segment_path(path, segment).c_str(), &status), 0);
  EXPECT_LE(status.st_blocks * 512, 8192);
}

TEST_F(DirectoryStoreTest, AWriteBeyondWhatTheHostCanAddressIsAnError) {
  auto store = create_with_me();
  EXPECT_EQ(write(*store, {Segment{2}, 1ull << 63}, Bytes(1)).error().code, Errc::file_too_big);
  EXPECT_EQ(write(*store, {Segment{2}, ~std::uint64_t{0}}, Bytes(10)).error().code,
            Errc::file_too_big);
  EXPECT_TRUE(all_zero(*wait(store->read({Segment{2}, ~std::uint64_t{0} - 10}, 10))));
}

TEST_F(DirectoryStoreTest, MoreSegmentsThanOpenFilesAreServed) {
  auto store = create_with_me({.open_files_max = 16});
  for (std::uint64_t i = 0; i < 100; ++i) {
    ASSERT_TRUE(write(*store, {Segment{(1ull << 63) + i}, 0}, Bytes(8, std::byte(i + 1))));
  }
  ASSERT_TRUE(wait(store->flush()));
  for (std::uint64_t i = 0; i < 100; ++i) {
    EXPECT_EQ(*wait(store->read({Segment{(1ull << 63) + i}, 0}, 8)), Bytes(8, std::byte(i + 1)));
  }
  const auto descriptors = std::distance(std::filesystem::directory_iterator("/proc/self/fd"),
                                         std::filesystem::directory_iterator());
  EXPECT_LT(descriptors, 80);
}

TEST(RegisterNameTest, BecomesAFileNameAndBack) {
  for (const std::string name : {"view", "a/b", "..", "%41", "\xff\x01"}) {
    const std::string file_name = register_file_name(name);
    EXPECT_EQ(file_name.find('/'), std::string::npos);
    EXPECT_EQ(file_name.find('.'), std::string::npos);
    EXPECT_EQ(register_name(file_name), name);
  }
}

// A full host disk, on a file system of 4 MiB.
class FullDirectoryStoreTest : public DirectoryStoreTest {
 protected:
  void SetUp() override {
    std::filesystem::create_directory(path);
    ASSERT_EQ(mount("plumeria-test", path.c_str(), "tmpfs", 0, "size=4m"), 0) << "run it as root";
    mounted = true;
  }
  void TearDown() override {
    if (mounted) umount2(path.c_str(), MNT_DETACH);
  }
  bool mounted = false;
};

TEST_F(FullDirectoryStoreTest, WritesFailCleanlyAndLeasesAndRegistersGoOn) {
  auto store = create_with_me();
  ASSERT_TRUE(wait(store->write_register("view", 0, Bytes(1000, std::byte{1}), me)));
  const Segment segment{1ull << 63};
  Status written;
  std::uint64_t at = 0;
  for (; written && at < (8u << 20); at += 65536) {
    written = write(*store, {segment, at}, Bytes(65536, std::byte{7}));
  }
  ASSERT_FALSE(written);
  EXPECT_EQ(written.error().code, Errc::no_space);
  EXPECT_THAT(written.error().message(), HasSubstr(segment_path(path, segment)));
  EXPECT_EQ(wait(store->preallocate({Segment{2}, 0}, 1u << 20, me)).error().code, Errc::no_space);
  EXPECT_TRUE(wait(store->write_register("view", 1, Bytes(2000, std::byte{2}), me)));
  EXPECT_TRUE(wait(store->admit(LeaseNumber{3})));
  EXPECT_TRUE(wait(store->fence(LeaseNumber{3})));
  EXPECT_TRUE(wait(store->flush()));
  EXPECT_EQ(*wait(store->read({segment, 0}, 65536)), Bytes(65536, std::byte{7}));
  ASSERT_TRUE(wait(store->discard({segment, 0}, ~std::uint64_t{0}, me)));
  EXPECT_TRUE(write(*store, {Segment{2}, 0}, Bytes(65536, std::byte{8})));
  EXPECT_TRUE(wait(store->close()));
}

TEST_F(FullDirectoryStoreTest, AStoreThatCannotBeMadeLeavesNothing) {
  std::ofstream(path + "/filler") << std::string(8u << 20, 'x');
  for (std::uintmax_t freed = 0; freed < 200'000; freed += 4096) {
    std::filesystem::resize_file(path + "/filler", (4u << 20) - freed);
    const std::string inside = path + "/store";
    auto made = DirectoryStore::create(executor, pool, inside, {});
    if (made) return;
    EXPECT_EQ(made.error().code, Errc::no_space) << made.error().message();
    EXPECT_FALSE(std::filesystem::exists(inside));
  }
  FAIL() << "there is never enough space";
}

TEST_F(FullDirectoryStoreTest, APreallocationThatFailsGivesBackWhatItTook) {
  auto store = create_with_me();
  const std::uint64_t before = wait(store->usage())->available;
  EXPECT_EQ(wait(store->preallocate({Segment{2}, 0}, 8u << 20, me)).error().code, Errc::no_space);
  EXPECT_GE(wait(store->usage())->available + 65536, before);
  EXPECT_TRUE(wait(store->preallocate({Segment{2}, 0}, 1u << 20, me)));
  EXPECT_LE(wait(store->usage())->available + (1u << 20), before);
}

}  // namespace
}  // namespace plumeria::stores
