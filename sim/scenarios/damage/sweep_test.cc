// Tries every kind of damage in every host file or object of a store, on both kinds of store, and
// follows docs/guide/repair.md from there. One judge decides about all runs:
//
//   - no read gives wrong bytes, and nothing hangs;
//   - if the damage is in data, only files that had some there fail, and new ones can be written;
//   - a scrub names exactly those files;
//   - a backup has all the rest;
//   - removing those files, and a repair, give a clean store.
//
// unreadable_test.cc tries more pages of the logs, and tests/e2e/crash/lost_files_test.py the
// control files and real storage.
#include <gmock/gmock.h>

#include <set>

#include "file_system/fsck/repair/repair.h"
#include "runtime/base/log/muted_log.h"
#include "schema/lock/view.h"
#include "sim/backup/lone_store.h"
#include "sim/scenarios/damage/test_damaged_store.h"
#include "sim/world/by_tier.h"
#include "virtual_disk/disk/object/object_id.h"

namespace plumeria::sim::sweep_test {
namespace {

using damaged_medium::content;
using damaged_medium::error_mark;
using damaged_medium::View;
using disk::object::object_size;
using disk::object::ObjectId;
using format::block_size;
using testing::IsEmpty;
using Paths = std::set<std::string>;

template <class T>
std::string error_of(const Result<T>& result) {
  return result ? "" : result.error().message();
}

// ---- The store ----

// The parts of a file are written one after the other, each with an fsync.
struct Layout {
  std::string path;
  std::vector<disk::Extent> parts;
};
const std::vector<Layout> layouts = {
    {"inline", {{0, 1000}}},
    {"small", {{0, 20'000}}},
    {"tree/small", {{0, 9000}}},
    {"large", {{0, 200'000}}},
    {"grown", {{0, 10'000}, {10'000, 90'000}}},
    {"sparse", {{object_size - 8192, 20'000}, {3 * object_size + 4096, 30'000}}},
    {"filled", {{150'000, 5000}, {0, 150'000}}},
    {"logged", {{0, 12'000}}},  // The log that is not replayed has this one.
};

Bytes content_of(const Layout& file, disk::Extent part) {
  return content(part.length, checksum(as_bytes(file.path)) + part.offset);
}

Task<Status> write_layout(Kernel* kernel, const Layout& file) {
  OpenFlags flags;
  flags.writable = flags.create = true;
  CO_TRY(const Descriptor open, co_await kernel->open(file.path, flags, 0644));
  for (const disk::Extent part : file.parts) {
    CO_TRY_STATUS(co_await kernel->pwrite(open, part.offset, content_of(file, part)));
    CO_TRY_STATUS(co_await kernel->fsync(open));
  }
  co_return co_await kernel->close(open);
}

Task<Status> fill(EmbeddedMount& mount) {
  Kernel* const kernel = &mount.kernel();
  for (const char* directory : {"tree", "plain", "d"}) {
    CO_TRY_STATUS(co_await kernel->mkdir(directory, 0755));
  }
  CO_TRY(const fs::Attributes tree, co_await kernel->stat("tree"));
  const fs::QuotaLimits limits{1u << 30, 1000};
  CO_TRY_STATUS(co_await mount.mount().set_quota(tree.inode, limits));
  CO_TRY_STATUS(co_await mount.mount().create_snapshot("first"));
  CO_TRY_STATUS(co_await damaged_medium::write_file(kernel, "freed", 30'000, false));
  for (int i = 0; i < 40; ++i) {
    CO_TRY_STATUS(
        co_await damaged_medium::write_file(kernel, damaged_medium::long_name(i), 0, false));
  }
  for (std::size_t i = 0; i + 1 < layouts.size(); ++i) {
    CO_TRY_STATUS(co_await write_layout(kernel, layouts[i]));
  }
  CO_TRY_STATUS(co_await kernel->setxattr("plain", "user.x", content(9000, 7), 0));
  CO_TRY_STATUS(co_await kernel->sync());
  CO_TRY_STATUS(co_await kernel->unlink("freed"));
  CO_TRY_STATUS(co_await mount.mount().create_snapshot("second"));
  co_return Status();
}

Task<Status> write_last(World world, EmbeddedMount& mount) {
  CO_TRY_STATUS(co_await damaged_medium::make_orphan(&mount.kernel()));
  CO_TRY_STATUS(co_await write_layout(&mount.kernel(), layouts.back()));
  // Until the durable-LSN marker is written, damage in the last chunk passes for a torn write.
  co_await sleep_for(world, std::chrono::milliseconds(50));
  co_return Status();
}

// Reads the file, and returns "right", "wrong" or the error. A lost name counts as an error.
Task<std::string> look_at(Kernel* kernel, const Layout& file) {
  const auto open = co_await kernel->open(file.path, OpenFlags{}, 0);
  if (!open) co_return damaged_medium::error_text(open.error());
  std::string seen = "right";
  for (const disk::Extent part : file.parts) {
    const auto length = static_cast<std::uint32_t>(part.length);
    const Result<Bytes> bytes = co_await kernel->pread(*open, part.offset, length);
    if (!bytes) seen = damaged_medium::error_text(bytes.error());
    // Like read(2), it returns the bytes before a page that fails.
    if (bytes && bytes->size() < length) {
      const auto rest = co_await kernel->pread(*open, part.offset + bytes->size(), length);
      if (rest) co_return "wrong";
      seen = damaged_medium::error_text(rest.error());
    }
    const Bytes right = content_of(file, part);
    if (bytes && !std::equal(bytes->begin(), bytes->end(), right.begin())) co_return "wrong";
  }
  (void)co_await kernel->close(*open);
  co_return seen;
}

// Reads all files, and reports in `failing` the paths that give an error.
Task<Status> look(Kernel* kernel, Paths* failing) {
  View view;
  for (const Layout& file : layouts) view[file.path] = co_await look_at(kernel, file);
  const auto value = co_await kernel->getxattr("plain", "user.x");
  view["attribute"] = !value ? error_mark : *value == content(9000, 7) ? "right" : "wrong";
  const auto names = co_await kernel->list("d");
  view["listing"] = !names ? error_mark : names->size() == 40 ? "right" : "wrong";
  for (const auto& [path, seen] : view) {
    EXPECT_NE(seen, "wrong") << path;
    if (seen != "right") failing->insert(path);
  }
  co_return Status();
}

// ---- The damage ----

enum class Damage { unreadable, wrong, cut, removed };

// A host file, which is a whole segment, or an object.
struct Place {
  std::string name;
  std::optional<disk::Address> first;  // none for an object of the pool's index
  std::vector<std::uint64_t> blocks;   // that it has, from `first` on
};

class SweptStore : public LoneStore {
 public:
  using LoneStore::LoneStore;

  void make() {
    const LeaseNumber maker{~0ull};
    const mount::FormatOptions options{.log_size = wal::log_size_min, .lease = maker};
    CHECK(run(disk_->admit(maker)) && run(mount::format_store(*disk_, options)));
    CHECK(run(disk_->unbind(maker)) && run(disk_->fence(maker)));
    EXPECT_EQ(error_of(use(fill)), "");
    const auto crash = [this](EmbeddedMount& one) { return write_last(node.world(), one); };
    EXPECT_EQ(error_of(use(crash, /*unmounts=*/false)), "");
  }

  std::vector<Place> places() {
    std::vector<Place> all;
    for (const disk::Segment segment : medium ? medium->segments() : std::vector<disk::Segment>()) {
      all.push_back({absl::StrCat(absl::Hex(raw(segment))), disk::Address{segment, 0},
                     medium->blocks(segment)});
    }
    for (const std::string& name : pool ? pool->objects() : std::vector<std::string>()) {
      if (name == disk::object::control_name || pool->peek(name) == nullptr) continue;
      Place& place = all.emplace_back(Place{name, std::nullopt, {}});
      const std::optional<ObjectId> id = ObjectId::data_named(name);
      if (!id) continue;
      place.first = disk::Address{id->segment, id->number * object_size};
      for (const disk::Extent extent : pool->peek(name)->extents({0, object_size}, true)) {
        for (std::uint64_t at = 0; at < extent.length; at += block_size) {
          place.blocks.push_back((extent.offset + at) / block_size);
        }
      }
    }
    return all;
  }

  Bytes peek(const Place& place, std::uint64_t block) {
    if (medium) return medium->peek({place.first->segment, block * block_size}, block_size);
    const disk::Extent extent{block * block_size, block_size};
    Bytes bytes = pool->peek(place.name)->read({.data = extent}).data;
    bytes.resize(block_size);  // The object may end within the block.
    return bytes;
  }

  // A cut goes through the middle of the block.
  void harm(const Place& place, Damage damage, std::uint64_t block) {
    const std::uint64_t offset = block * block_size, middle = offset + 200;
    if (pool) {
      ObjectState& object = *pool->peek(place.name);
      if (damage == Damage::unreadable) object.decay(offset);
      if (damage == Damage::wrong) object.write(middle, Bytes{~peek(place, block)[200]});
      if (damage == Damage::cut) object.truncate(middle);
      if (damage == Damage::removed) pool->lose(place.name);
      return;
    }
    const disk::Segment segment = place.first->segment;
    DiskImage image = medium->image();
    if (damage == Damage::unreadable) image.decay({segment, offset});
    if (damage == Damage::wrong) image.flip({segment, middle}, std::byte{0xff});
    if (damage == Damage::cut) image.cut({segment, middle});
    if (damage == Damage::removed) image.cut({segment, 0});
    medium->set_image(std::move(image));
  }

  fsck::Report scrub() {
    fsck::Options options;
    options.scrub.emplace();
    Result<fsck::Report> report = run(fsck::run(node.world(), *disk_, options));
    if (!report) return {.problems = {report.error().message()}, .problem_count = 1};
    return *std::move(report);
  }
  Status repair() { return command(repairing()); }
  // The stream, whether it is complete or not, and the sender's complaint.
  std::pair<Bytes, std::string> try_to_send(backup::SendOptions options) {
    MemorySink sink;
    const Status sent = run(backup::send(node.world(), *disk_, sink, std::move(options)));
    return {sink.writer.take(), error_of(sent)};
  }

 private:
  Task<Status> repairing() {
    fsck::RepairOptions options;
    options.is_shared = pool.has_value();
    CO_TRY_STATUS(co_await fsck::repair(node.world(), *disk_, std::move(options)));
    co_return Status();
  }
};

// The files that have some of their bytes in these blocks of the place, found by their contents.
Paths files_in(SweptStore& store, const Place& place, std::uint64_t first, std::uint64_t last) {
  Paths found;
  for (const std::uint64_t block : place.blocks) {
    if (block < first || block > last) continue;
    const Bytes bytes = store.peek(place, block);
    const auto sample = std::ranges::find_if(bytes, [](std::byte b) { return b != std::byte{0}; });
    if (bytes.end() - sample < 16) continue;
    for (const Layout& file : layouts) {
      for (const disk::Extent part : file.parts) {
        const Bytes written = content_of(file, part);
        if (!std::ranges::search(written, std::span(sample, 16)).empty()) found.insert(file.path);
      }
    }
  }
  return found;
}

// ---- The judge ----

class Trial {
 public:
  // If the damage is in file data, or in free space for data, `may_fail` lists the only files that
  // may fail.
  Trial(SweptStore& store, std::optional<Paths> may_fail) : store_(store), may_fail_(may_fail) {}

  // Returns whether any file has failed.
  bool judge() {
    const Status used = store_.use([this](EmbeddedMount& mount) { return work(mount); });
    if (may_fail_) {
      EXPECT_EQ(error_of(used), "");
      EXPECT_THAT(failing_, testing::IsSubsetOf(*may_fail_));
    }
    if (has_snapshot_) expect_backup_of_the_rest();
    mend();
    expect_clean();
    return !failing_.empty();
  }

 private:
  Task<Status> work(EmbeddedMount& mount) {
    CO_TRY_STATUS(co_await look(&mount.kernel(), &failing_));
    CO_TRY_STATUS(co_await mount.mount().create_snapshot("hurt"));
    has_snapshot_ = true;
    const std::vector<Error> errors = co_await damaged_medium::change(&mount.kernel());
    if (!errors.empty()) co_return fail(errors.front());
    // New files must not have hidden a loss.
    Paths failing_later;
    CO_TRY_STATUS(co_await look(&mount.kernel(), &failing_later));
    EXPECT_EQ(failing_later, failing_);
    co_return Status();
  }

  void expect_backup_of_the_rest() {
    const auto [plain, complaint] = store_.try_to_send({.name = "hurt"});
    EXPECT_EQ(LoneStore(StoreKind::disk).receive(plain).has_value(), complaint.empty());
    if (may_fail_) {
      EXPECT_EQ(complaint.empty(), failing_.empty()) << complaint;
    }
    // The guide's exception: a pool whose index is damaged has to be repaired first.
    if (complaint.contains("index lacks")) return;
    const Bytes forced = store_.try_to_send({.name = "hurt", .is_forced = true}).first;
    LoneStore copy(store_.pool ? StoreKind::disk : StoreKind::pool);
    ASSERT_EQ(error_of(copy.receive(forced)), "");
    Paths failing;
    const auto look_into = [&failing](EmbeddedMount& one) { return look(&one.kernel(), &failing); };
    const Status mounted = copy.use(look_into, /*unmounts=*/false);
    if (!may_fail_ && !mounted) return;  // The copy needs the same repair as the store.
    EXPECT_EQ(error_of(mounted), "");
    EXPECT_EQ(failing, failing_);
  }

  void mend() {
    fsck::Report report = store_.scrub();
    if (may_fail_) {
      EXPECT_THAT(report.problems, IsEmpty());
      EXPECT_EQ(paths_in(report), failing_);
    } else {
      EXPECT_TRUE(failing_.empty() || !report.is_clean());
    }
    if (!report.problems.empty() || !has_snapshot_) {
      ASSERT_EQ(error_of(store_.repair()), "");
      report = store_.scrub();
    }
    const Paths lost = paths_in(report);
    const auto remove = [&lost](EmbeddedMount& one) { return remove_all(&one.kernel(), lost); };
    EXPECT_EQ(error_of(store_.use(remove)), "");
  }

  void expect_clean() {
    const fsck::Report report = store_.scrub();
    EXPECT_THAT(report.problems, IsEmpty());
    EXPECT_THAT(paths_in(report), IsEmpty());
    EXPECT_EQ(error_of(store_.use(make_last_snapshot)), "");
    EXPECT_EQ(store_.try_to_send({.name = "mended"}).second, "");
  }

  static Paths paths_in(const fsck::Report& report) {
    Paths paths;
    for (const auto& [inode, file] : report.unreadable) paths.insert(file.path.substr(1));
    return paths;
  }
  static Task<Status> remove_all(Kernel* kernel, Paths paths) {
    for (const std::string& path : paths) CO_TRY_STATUS(co_await kernel->unlink(path));
    co_return Status();
  }
  static Task<Status> make_last_snapshot(EmbeddedMount& mount) {
    CO_TRY_STATUS(co_await damaged_medium::write_file(&mount.kernel(), "last", 9000, false));
    CO_TRY_STATUS(co_await mount.mount().create_snapshot("mended"));
    co_return Status();
  }

  SweptStore& store_;
  const std::optional<Paths> may_fail_;
  Paths failing_;
  bool has_snapshot_ = false;
};

class SweepTest : public testing::TestWithParam<std::tuple<StoreKind, Damage>> {
 protected:
  // The first and the last block, and some between them.
  static std::vector<std::uint64_t> sample_of(const Place& place, Damage damage) {
    if (damage == Damage::removed) return {0};
    const std::vector<std::uint64_t>& all = place.blocks;
    const std::size_t gaps = by_tier({.brief = 2, .usual = 2, .large = 99});
    if (all.size() <= gaps + 1) return all;
    std::vector<std::uint64_t> some;
    for (std::size_t i = 0; i <= gaps; ++i) {
      some.push_back(all[(i * (all.size() - 1) + gaps / 2) / gaps]);
    }
    return some;
  }

  const MutedLog muted_;
};

TEST_P(SweepTest, DamageCostsOnlyWhatItHits) {
  const auto [kind, damage] = GetParam();
  SweptStore base(kind);
  base.make();
  ASSERT_TRUE(base.scrub().is_clean());
  // A brief sweep leaves cases out, but only once it has seen that the damage can hurt.
  const std::uint64_t step = by_tier({.brief = 8, .usual = 1});
  std::size_t cases = 0, runs = 0, hurt = 0;
  for (const Place& place : base.places()) {
    const bool is_data = place.first && format::holds_file_data(raw(place.first->segment));
    if (is_data && damage == Damage::wrong) continue;  // Data have no checksum.
    for (const std::uint64_t block : sample_of(place, damage)) {
      if (++cases % step != 0 && hurt > 0) continue;
      ++runs;
      SCOPED_TRACE(absl::StrCat(place.name, ", block ", block));
      std::optional<Paths> may_fail;
      const std::uint64_t last = damage == Damage::unreadable ? block : ~std::uint64_t{0};
      if (is_data) may_fail = files_in(base, place, block, last);
      SweptStore store(base, /*seed=*/cases);
      store.harm(place, damage, block);
      hurt += Trial(store, may_fail).judge();
    }
  }
  std::printf("%zu runs, %zu with failing files\n", runs, hurt);
  EXPECT_GT(hurt, 0u);
}

std::string name_of(const testing::TestParamInfo<SweepTest::ParamType>& test) {
  const std::array damages{"unreadable", "wrong", "cut", "removed"};
  const auto [kind, damage] = test.param;
  return absl::StrCat(kind == StoreKind::pool ? "pool_" : "disk_", damages[raw(damage)]);
}

INSTANTIATE_TEST_SUITE_P(InEachPlace, SweepTest,
                         testing::Combine(testing::Values(StoreKind::disk, StoreKind::pool),
                                          testing::Values(Damage::unreadable, Damage::wrong,
                                                          Damage::cut, Damage::removed)),
                         name_of);

}  // namespace
}  // namespace plumeria::sim::sweep_test
