// Makes one page of a store unreadable, in every kind of place in turn, and follows the guide from
// there. Applications see what they saw before, or an error. A scrub names the files whose data
// fail. A backup has all the rest. Removing those files, and a repair, give a clean store.
#include "virtual_disk/disk/unreadable.h"

#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "file_system/fsck/repair/repair.h"
#include "runtime/base/log/muted_log.h"
#include "schema/format/log_record.h"
#include "sim/backup/lone_store.h"
#include "sim/scenarios/damage/test_damaged_store.h"
#include "sim/scenarios/test_write_file.h"
#include "sim/world/by_tier.h"

namespace plumeria::sim::unreadable_test {
namespace {

using damaged_medium::change;
using damaged_medium::error_mark;
using damaged_medium::look;
using damaged_medium::Medium;
using damaged_medium::View;
using format::BlockId;
using testing::HasSubstr;
using testing::IsEmpty;
using Paths = std::set<std::string>;

template <class T>
std::string error_of(const Result<T>& result) {
  return result ? "" : result.error().message();
}

disk::Address address_of(BlockId id) { return {disk::Segment{id.segment}, id.offset()}; }

// The entries of `seen` that are errors. All others must be as in `sound`.
Paths failing_in(const View& seen, const View& sound) {
  Paths failing;
  for (const auto& [path, text] : seen) {
    if (text.starts_with(error_mark)) {
      failing.insert(path);
    } else {
      EXPECT_EQ(text, sound.at(path)) << path;
    }
  }
  return failing;
}

Task<Status> look_into(Kernel* kernel, View* view) {
  *view = co_await look(kernel);
  co_return Status();
}

// A copy of a medium, with an embedded mount that is not started yet.
class DecayingStore {
 public:
  explicit DecayingStore(Medium& base) : cluster(damaged_medium::options(1, base.geometry)) {
    cluster.disk().become_copy_of(base.cluster.disk());
  }

  bool start() {
    cluster.start_mount(0);
    const auto decided = [&] { return cluster.is_up(0) || cluster.start_error(0); };
    EXPECT_TRUE(cluster.simulation().run_until(decided, damaged_medium::limit)) << "it hangs";
    return cluster.is_up(0);
  }
  Kernel* kernel() { return &cluster.kernel(0); }
  void snapshot(const std::string& name) {
    EXPECT_EQ(error_of(cluster.run(0, cluster.mount(0).create_snapshot(name))), "");
  }

  // Requires: the mount has ended.
  fsck::Report scrub() {
    fsck::Options options;
    options.scrub.emplace();
    Result<fsck::Report> report = run(fsck::run(world(), cluster.inspection(), options));
    if (!report) return {.problems = {report.error().message()}, .problem_count = 1};
    return *std::move(report);
  }
  // Returns the lines that tell of losses.
  std::vector<std::string> repair() {
    std::vector<std::string> losses;
    fsck::RepairOptions options;
    options.tell = [&losses](std::string_view line) {
      if (line.starts_with("lost: ")) losses.emplace_back(line);
    };
    EXPECT_EQ(error_of(run(fsck::repair(world(), cluster.inspection(), std::move(options)))), "");
    return losses;
  }

  // The stream, whether it is complete or not, and the sender's complaint.
  std::pair<Bytes, std::string> send(backup::SendOptions options) {
    MemorySink sink;
    const Status sent = run(backup::send(world(), cluster.inspection(), sink, std::move(options)));
    return {sink.writer.take(), error_of(sent)};
  }

  Cluster cluster;

 private:
  World world() { return cluster.inspector().world(); }
  template <class T>
  T run(Task<T> task) {
    return cluster.simulation().run(cluster.inspector(), std::move(task));
  }
};

View seen_in(LoneStore& copy) {
  View view;
  const auto work = [&view](EmbeddedMount& mount) { return look_into(&mount.kernel(), &view); };
  EXPECT_EQ(error_of(copy.use(work, /*unmounts=*/false)), "");
  return view;
}

std::string kind_of(std::uint64_t segment, std::uint64_t block) {
  if (format::is_log_segment(segment)) {
    return block < format::log_header_blocks ? "log_header" : "log_ring";
  }
  if (format::is_data_segment(segment)) return "large_data";
  if (segment >= format::orphan_segment_base) return "orphan_list";
  const char* const regions[] = {"superblock", "allocation_group", "inode",        "directory",
                                 "small_data", "superblock",       "version_table"};
  return segment < std::size(regions) ? regions[segment] : "other";
}

class UnreadableTest : public testing::TestWithParam<std::tuple<bool, std::string>> {
 protected:
  static Medium& medium(bool clean) {
    static Medium crashed(false), ended(true);
    return clean ? ended : crashed;
  }

  // The first and the last block of the kind, and some between them.
  std::vector<BlockId> places() const {
    std::vector<BlockId> all, some;
    const SimDisk& disk = base_.cluster.disk();
    for (const disk::Segment segment : disk.segments()) {
      for (const std::uint64_t block : disk.blocks(segment)) {
        if (kind_of(raw(segment), block) == kind_) all.push_back({raw(segment), block});
      }
    }
    const std::size_t count = by_tier({.brief = 3, .usual = 8, .large = all.size()});
    if (all.size() <= count) return all;
    for (std::size_t i = 0; i < count; ++i) some.push_back(all[i * (all.size() - 1) / (count - 1)]);
    return some;
  }

  // Whether an unreadable block may keep the store from being mounted until it is repaired.
  // docs/guide/repair.md allows that for the blocks that every start reads, and for those that an
  // unreplayed log consists of or changes.
  bool may_prevent_mounting(BlockId id) {
    if (kind_ == "log_header" || kind_ == "orphan_list" || id == format::inode_block(1))
      return true;
    bool is_needed = false;
    const auto visit = [&](const wal::LogRecord& record) {
      const auto changes = format::decode_record(record.bytes);
      for (const format::Change& one : changes.value()) is_needed |= one.block == id;
      return Status();
    };
    Cluster& cluster = base_.cluster;
    const auto run = [&](auto task) {
      return cluster.simulation().run(cluster.inspector(), std::move(task)).value();
    };
    const std::uint64_t log_size = run(fsck::read_superblock(cluster.inspection())).log_size;
    const wal::LogContents log =
        run(wal::read_log(cluster.inspection(), 0, log_size, wal::DamageCheck::none, visit));
    if (kind_ != "log_ring" || log.header.state != format::LogState::in_use) return is_needed;
    for (std::uint64_t at = log.header.start; at <= log.end; at += format::log_sector) {
      const std::uint64_t offset =
          format::log_ring_start + at % (log_size - format::log_ring_start);
      is_needed |= offset / format::block_size == id.number;
    }
    return is_needed;
  }

  // Returns the paths that fail. The mount has ended afterwards, and there is a snapshot "hurt".
  Paths use(DecayingStore& store) {
    const Paths failing = failing_in(store.cluster.run(0, look(store.kernel())), sound_);
    store.snapshot("hurt");
    const std::vector<Error> errors = store.cluster.run(0, change(store.kernel()));
    const Status stopped = store.cluster.stop_mount(0);
    if (!is_metadata_) {
      EXPECT_THAT(errors, IsEmpty()) << errors.front().message();
      EXPECT_EQ(error_of(stopped), "");
    }
    if (!is_metadata_ && !is_data_) {
      EXPECT_THAT(failing, IsEmpty());
    }
    return failing;
  }

  void expect_backup_of_the_rest(DecayingStore& store, const Paths& failing) {
    const auto [plain, complaint] = store.send({.name = "hurt"});
    EXPECT_EQ(!complaint.empty(), is_metadata_ || !failing.empty()) << complaint;
    EXPECT_EQ(LoneStore(StoreKind::disk).receive(plain).has_value(), complaint.empty());

    const auto [forced, forced_complaint] = store.send({.name = "hurt", .is_forced = true});
    EXPECT_EQ(forced_complaint, complaint);
    LoneStore copy(StoreKind::disk);
    ASSERT_EQ(error_of(copy.receive(forced)), "");
    Paths failing_in_copy = failing_in(seen_in(copy), sound_);
    // In the copy a file with unreadable data has a damaged inode.
    if (is_data_ && failing.contains("large")) failing_in_copy.erase("attribute of large");
    EXPECT_EQ(failing_in_copy, failing);
  }

  void remove_and_repair(DecayingStore& store, const Paths& failing) {
    const fsck::Report report = store.scrub();
    if (is_data_) {
      Paths named;
      for (const auto& [inode, file] : report.unreadable) named.insert(file.path.substr(1));
      EXPECT_EQ(named, failing);
      EXPECT_THAT(report.problems, IsEmpty());
      ASSERT_TRUE(store.start());
      for (const std::string& path : failing) {
        EXPECT_TRUE(store.cluster.run(0, store.kernel()->unlink(path)));
      }
      EXPECT_EQ(error_of(store.cluster.stop_mount(0)), "");
    } else if (!report.is_clean()) {
      const std::vector<std::string> losses = store.repair();
      EXPECT_TRUE(is_metadata_ || losses.empty()) << losses.front();
    } else {
      EXPECT_THAT(failing, IsEmpty());
    }
  }

  void expect_clean(DecayingStore& store) {
    const fsck::Report report = store.scrub();
    EXPECT_THAT(report.problems, IsEmpty());
    EXPECT_EQ(report.unreadable.size(), 0u);
    ASSERT_TRUE(store.start()) << store.cluster.start_error(0)->message();
    store.snapshot("mended");
    EXPECT_EQ(store.send({.name = "mended"}).second, "");
  }

  const MutedLog muted_;
  Medium& base_ = medium(std::get<0>(GetParam()));
  const View& sound_ = base_.views.back();
  const std::string kind_ = std::get<1>(GetParam());
  const bool is_data_ = kind_.ends_with("_data");
  const bool is_metadata_ =
      Paths{"allocation_group", "inode", "directory", "orphan_list"}.contains(kind_);
};

TEST_P(UnreadableTest, CostsOnlyWhatIsInThePage) {
  std::size_t used = 0, hurt = 0;
  const std::vector<BlockId> all = places();
  ASSERT_FALSE(all.empty());
  for (const BlockId id : all) {
    SCOPED_TRACE(to_string(address_of(id)));
    DecayingStore store(base_);
    store.cluster.disk().decay(address_of(id));
    if (store.start()) {
      const Paths failing = use(store);
      ++used;
      hurt += !failing.empty();
      expect_backup_of_the_rest(store, failing);
      remove_and_repair(store, failing);
    } else {
      EXPECT_TRUE(may_prevent_mounting(id)) << store.cluster.start_error(0)->message();
      store.cluster.crash_mount(0);
      const std::vector<std::string> losses = store.repair();
      if (kind_ == "log_ring") {
        EXPECT_THAT(losses, testing::Contains(HasSubstr("log of slot 0 cannot be read")));
      }
    }
    expect_clean(store);
    if (HasFailure()) return;
  }
  std::printf("%s: %zu places, %zu mounted, %zu with failing files\n", kind_.c_str(), all.size(),
              used, hurt);
  EXPECT_TRUE(!is_data_ || hurt > 0);
  EXPECT_TRUE(kind_ != "log_ring" || used > 0);
}

INSTANTIATE_TEST_SUITE_P(InEachPlace, UnreadableTest,
                         testing::Combine(testing::Bool(),
                                          testing::Values("superblock", "allocation_group", "inode",
                                                          "directory", "orphan_list",
                                                          "version_table", "log_header", "log_ring",
                                                          "small_data", "large_data")),
                         [](const auto& one) {
                           return std::get<1>(one.param) +
                                  (std::get<0>(one.param) ? "_clean" : "_crashed");
                         });

// A file of two small blocks, and a receiver for the snapshots of its store.
class UnreadableBackupTest : public testing::Test {
 protected:
  UnreadableBackupTest() {
    EXPECT_TRUE(store_.start());
    write_victim();
  }

  // Its second page is in place afterwards, at `page_`.
  void write_victim() {
    EXPECT_TRUE(store_.cluster.run(
        0, damaged_medium::write_file(store_.kernel(), "victim", size, /*keep_open=*/false)));
    restart();
    const Bytes content = damaged_medium::content(size, size);
    const Bytes second(content.begin() + format::block_size, content.end());
    SimDisk& disk = store_.cluster.disk();
    for (const std::uint64_t block : disk.blocks(disk::Segment{format::small_segment})) {
      const disk::Address at = address_of({format::small_segment, block});
      if (disk.peek(at, format::block_size) == second) page_ = at;
    }
    EXPECT_NE(page_.offset, 0u);
  }
  void restart() {
    EXPECT_TRUE(store_.cluster.stop_mount(0));
    EXPECT_TRUE(store_.start());
  }

  static constexpr std::size_t size = 2 * format::block_size;
  const MutedLog muted_;
  Medium base_{/*clean=*/true};
  DecayingStore store_{base_};
  LoneStore copy_{StoreKind::disk};
  disk::Address page_;
};

// The disk fails only for the first stream, so the second sees the same bytes in both snapshots.
TEST_F(UnreadableBackupTest, AFreeBlockThatWasNotSentIsSentWhenAFileGetsIt) {
  const disk::Address first_page = page_;
  ASSERT_TRUE(store_.cluster.run(0, store_.kernel()->unlink("victim")));
  restart();
  store_.snapshot("free");
  ASSERT_TRUE(store_.cluster.stop_mount(0));
  DecayingStore failing(base_);
  failing.cluster.disk().become_copy_of(store_.cluster.disk());
  failing.cluster.disk().decay(first_page);
  const auto [full, complaint] = failing.send({.name = "free"});
  ASSERT_EQ(complaint, "");
  ASSERT_EQ(error_of(copy_.receive(full)), "");
  ASSERT_EQ(copy_.medium->peek(first_page, format::block_size), Bytes(format::block_size));

  ASSERT_TRUE(store_.start());
  write_victim();
  ASSERT_EQ(page_, first_page);
  store_.snapshot("used");
  ASSERT_EQ(error_of(copy_.receive(store_.send({.name = "used", .since = "free"}).first)), "");
  EXPECT_EQ(copy_.medium->peek(page_, format::block_size),
            store_.cluster.disk().peek(page_, format::block_size));
}

TEST_F(UnreadableBackupTest, AForcedStreamWithALossIsNoBaseForTheNext) {
  store_.snapshot("first");
  store_.cluster.disk().decay(page_);
  const auto [forced, complaint] = store_.send({.name = "first", .is_forced = true});
  EXPECT_THAT(complaint, HasSubstr("1 file that cannot be read"));
  ASSERT_EQ(error_of(copy_.receive(forced)), "");
  ASSERT_TRUE(store_.cluster.run(0, store_.kernel()->chmod("victim", 0600)));
  store_.snapshot("second");
  const auto [next, next_complaint] = store_.send({.name = "second", .since = "first"});
  EXPECT_EQ(next_complaint, "");
  EXPECT_FALSE(copy_.receive(next));
}

// A file whose last page is partly used, and has a bad one: that one, or the one before it. The
// parameters are its count of whole pages, whether the last is the bad one, and whether a snapshot
// has the file.
class BadPageTest : public testing::TestWithParam<std::tuple<std::size_t, bool, bool>> {
 protected:
  static constexpr std::size_t page = format::block_size;

  BadPageTest() {
    for (std::size_t at = 0; at < content_.size(); ++at) content_[at] = std::byte(1 + at / page);
    cluster_.start();
    EXPECT_TRUE(run(write_file(&kernel(), "file", content_)));
    if (std::get<2>(GetParam())) run(cluster_.mount(0).create_snapshot("old")).value();
    EXPECT_TRUE(cluster_.stop_mount(0));
    const Bytes mark(content_.begin() + bad_, content_.begin() + bad_ + 100);
    for (const disk::Segment segment : cluster_.disk().segments()) {
      if (!format::holds_file_data(raw(segment))) continue;
      for (const std::uint64_t block : cluster_.disk().blocks(segment)) {
        const disk::Address at{segment, block * page};
        if (cluster_.disk().peek(at, mark.size()) == mark) cluster_.disk().decay(at);
      }
    }
    cluster_.start();
    file_ = run(kernel().open("file", {.writable = true, .write_only = true}, 0)).value();
    EXPECT_FALSE(read(bad_, 1));
  }

  Kernel& kernel() { return cluster_.kernel(0); }
  template <class T>
  T run(Task<T> task) {
    return cluster_.run(0, std::move(task));
  }
  Result<Bytes> read(std::size_t offset, std::size_t length) {
    const Descriptor file = run(kernel().open("file", {}, 0)).value();
    Result<Bytes> bytes = run(kernel().pread(file, offset, static_cast<std::uint32_t>(length)));
    EXPECT_TRUE(run(kernel().close(file)));
    return bytes;
  }
  void write(std::size_t from, std::size_t end) {
    content_.resize(std::max(content_.size(), end));
    std::fill(content_.begin() + from, content_.begin() + end, std::byte{0xff});
    EXPECT_EQ(error_of(run(kernel().pwrite(file_, from, Bytes(end - from, std::byte{0xff})))), "");
  }
  void truncate(std::size_t size) {
    content_.resize(size);
    EXPECT_EQ(error_of(run(kernel().ftruncate(file_, size))), "");
  }
  // Also checks that nothing of the old contents is left behind the end.
  void expect_whole(bool data_only = false) {
    EXPECT_EQ(error_of(run(kernel().fsync(file_, data_only))), "");
    truncate(content_.size() + page);
    EXPECT_TRUE(run(kernel().close(file_)));
    EXPECT_TRUE(cluster_.stop_mount(0));
    EXPECT_THAT(cluster_.check(), IsEmpty());
    cluster_.start();
    EXPECT_TRUE(read(0, content_.size() + 1) == content_);
  }

  const MutedLog muted_;
  const std::size_t size_ = std::get<0>(GetParam()) * page + 3000;
  const std::size_t bad_ = (std::get<0>(GetParam()) - (std::get<1>(GetParam()) ? 0 : 1)) * page;
  Bytes content_ = Bytes(size_);
  Cluster cluster_{{.mounts = 1}};
  Descriptor file_{};
};

TEST_P(BadPageTest, ALongerCopyReplacesIt) {
  write(0, size_ + 3 * page);
  expect_whole();
}

TEST_P(BadPageTest, ACopyThatIsLongerByAByteReplacesIt) {
  write(bad_, size_ + 1);
  expect_whole();
}

TEST_P(BadPageTest, ACopyOfTheSameSizeReplacesIt) {
  write(0, size_);
  expect_whole();
}

TEST_P(BadPageTest, SoDoesOneThatSyncsOnlyItsData) {
  write(bad_, size_);
  expect_whole(/*data_only=*/true);
}

// A small block is read before a part of it is changed, so only one write can replace it.
class BadLargePageTest : public BadPageTest {};

TEST_P(BadLargePageTest, SmallWritesReplaceIt) {
  for (std::size_t at = bad_; at < size_ + page; at += 700) write(at, at + 700);
  expect_whole();
}

TEST_P(BadPageTest, ATruncationCutsItOff) {
  truncate(bad_);
  expect_whole();
}

TEST_P(BadLargePageTest, ATruncationIntoItLeavesItToBeReplaced) {
  truncate(bad_ + 100);
  EXPECT_EQ(error_of(run(kernel().fsync(file_))), "");
  EXPECT_FALSE(read(bad_, 1));
  write(bad_, bad_ + 100);
  expect_whole();
}

TEST_P(BadPageTest, AHoleReplacesIt) {
  const std::size_t end = std::min(bad_ + page, size_);
  constexpr std::uint32_t punch = FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE;
  EXPECT_EQ(error_of(run(kernel().fallocate(file_, bad_, end - bad_, punch))), "");
  std::fill(content_.begin() + bad_, content_.begin() + end, std::byte{0});
  expect_whole();
}

TEST_P(BadPageTest, AWriteThatLeavesAByteOfItDoesNotHideTheDamage) {
  const bool is_written = run(kernel().pwrite(file_, bad_ + 1, Bytes(2 * page))).has_value();
  EXPECT_FALSE(is_written && run(kernel().fsync(file_)));
  EXPECT_FALSE(read(bad_, 1));
}

INSTANTIATE_TEST_SUITE_P(InLargeFiles, BadLargePageTest,
                         testing::Combine(testing::Values(40), testing::Bool(), testing::Bool()));
INSTANTIATE_TEST_SUITE_P(InSmallAndLargeFiles, BadPageTest,
                         testing::Combine(testing::Values(2, 40), testing::Bool(),
                                          testing::Bool()));

}  // namespace
}  // namespace plumeria::sim::unreadable_test
