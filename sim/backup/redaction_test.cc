// A stream has only what the files of its snapshot have, and still gives exact copies.
#include <absl/strings/str_cat.h>

#include <algorithm>
#include <list>
#include <set>
#include <tuple>

#include "schema/format/alloc_group.h"
#include "sim/backup/test_stores.h"
#include "sim/checkers/quota_usage.h"
#include "sim/world/by_tier.h"

namespace plumeria::sim::backup_test {
namespace {

constexpr std::size_t mark_size = 16;

// The bytes [from, end) of a text of marks, each of which names `owner` and its own place.
std::string marked(std::uint64_t owner, std::size_t from, std::size_t end) {
  std::string text;
  for (std::size_t i = from / mark_size; i * mark_size < end; ++i) {
    absl::StrAppend(&text, "<@", absl::Dec(owner, absl::kZeroPad6), "-",
                    absl::Dec(i, absl::kZeroPad5), "@>");
  }
  return text.substr(from % mark_size, end - from);
}

std::set<std::string> marks_in(std::string_view text) {
  std::set<std::string> marks;
  for (std::size_t at = 0; (at = text.find("<@", at)) != std::string_view::npos; ++at) {
    const std::string_view mark = text.substr(at, mark_size);
    const bool is_whole = mark.size() == mark_size && mark.ends_with("@>") && !mark.contains('\0');
    if (is_whole) marks.emplace(mark);
  }
  return marks;
}

// What release 1.3 sent: every block that differs.
Task<Result<Bytes>> whole_stream(World world, disk::VirtualDisk* disk, std::string name,
                                 std::string since) {
  backup::StreamHeader header;
  std::optional<backup::Image> base;
  if (!since.empty()) {
    CO_TRY(const disk::Snapshot older, co_await backup::snapshot_named(*disk, since));
    header.base = backup::SnapshotName{since, older.created};
    CO_TRY_STATUS(co_await base.emplace(*disk, older.id).recover(world));
  }
  CO_TRY(const disk::Snapshot snapshot, co_await backup::snapshot_named(*disk, name));
  backup::Image image(*disk, snapshot.id);
  CO_TRY_STATUS(co_await image.recover(world));
  header.snapshot = {name, snapshot.created};
  header.superblock = image.superblock();
  backup::StreamEncoder encoder;
  encoder.begin(header);
  const backup::ChangeConsumer add = [&encoder](std::vector<backup::Change> changes) {
    for (const backup::Change& change : changes) encoder.add(change);
    return Task<Status>::ready();
  };
  CO_TRY_STATUS(co_await backup::compare(world.executor, base ? &*base : nullptr, image, add));
  encoder.end();
  MemorySink sink;
  CO_TRY_STATUS(co_await sink.write(encoder.take()));
  co_return sink.writer.take();
}

// Makes marked files, and cuts, removes and closes them. A file's byte depends only on its place,
// so what was cut off often comes back unchanged.
class Author {
 public:
  explicit Author(std::uint64_t seed) : random_(seed) {}

  // Many calls fail, for example because the path has become that of a symlink.
  Task<Status> work(Kernel* kernel, int steps) {
    for (int step = 0; step < steps; ++step) (void)co_await change(kernel);
    co_return Status();
  }

 private:
  struct File {
    std::uint64_t id = 0;
    std::string path;
  };

  std::size_t some_size() {
    const std::size_t limits[] = {150, 3000, 9000, 70'000, 140'000};
    return 1 + random_.below(limits[random_.below(std::size(limits))]);
  }
  Bytes bytes(std::uint64_t owner, std::size_t from, std::size_t end) {
    return to_bytes(as_bytes(marked(owner, from, end)));
  }
  File new_file() {
    const std::string name = marked(++last_id_, 0, mark_size * (1 + random_.below(15)));
    return files_.emplace_back(++last_id_, (random_.below(2) == 0 ? "" : "d/") + name);
  }

  Task<Status> change(Kernel* kernel) {
    const std::uint64_t choice = files_.empty() ? 0 : random_.below(16);
    const std::size_t size = some_size(), index = choice < 5 ? 0 : random_.below(files_.size());
    const File file = choice < 5 ? new_file() : files_[index];
    if (choice < 3) co_return co_await write_file(kernel, file.path, bytes(file.id, 0, size));
    if (choice == 3) co_return co_await kernel->symlink(marked(file.id, 0, size % 4000), file.path);
    if (choice == 4) {
      const OpenFlags flags{.writable = true, .nameless = true};
      CO_TRY(const Descriptor open, co_await kernel->open("d", flags, 0644));
      open_.emplace_back(open, file.path);
      CO_TRY_STATUS(co_await kernel->pwrite(open, 0, bytes(file.id, 0, size)));
      co_return Status();
    }
    CO_TRY(const fs::Attributes now, co_await kernel->stat(file.path));
    const std::uint64_t little = random_.below(2) == 0 ? random_.below(300) : size;
    if (choice < 7) {
      co_return co_await kernel->truncate(file.path, now.size - std::min(now.size, little));
    }
    if (choice == 7) co_return co_await kernel->truncate(file.path, now.size + little);
    if (choice < 10) {
      const Bytes more = bytes(file.id, now.size, now.size + little + 1);
      co_return co_await write_file(kernel, file.path, more, now.size);
    }
    const std::string attribute = "user." + marked(file.id, 0, mark_size);
    if (choice == 10) {
      co_return co_await kernel->setxattr(file.path, attribute, bytes(++last_id_, 0, size % 9999),
                                          0);
    }
    if (choice == 11) co_return co_await kernel->removexattr(file.path, attribute);
    if (choice == 12 && !open_.empty()) {
      const auto [open, path] = open_.front();
      open_.erase(open_.begin());
      (void)co_await kernel->link_open(open, path);
      co_return co_await kernel->close(open);
    }
    if (choice == 13) {
      CO_TRY(Kernel::Used held, co_await kernel->open_path(file.path));
      held_.push_back(std::move(held));
      if (held_.size() > 3) held_.pop_front();
    }
    files_.erase(files_.begin() + static_cast<std::ptrdiff_t>(index));
    co_return co_await kernel->unlink(file.path);
  }

  RandomStream random_;
  std::uint64_t last_id_ = 0;
  std::vector<File> files_;
  std::vector<std::pair<Descriptor, std::string>> open_;  // with the names that they will get
  std::list<Kernel::Used> held_;
};

class Redaction : public testing::TestWithParam<std::tuple<StoreKind, StoreKind>> {
 protected:
  const StoreKind from = std::get<0>(GetParam()), to = std::get<1>(GetParam());
};

Bytes whole_stream_from(Cluster& cluster, const std::string& name, const std::string& since) {
  Node& node = cluster.inspector();
  auto sending = whole_stream(node.world(), &cluster.inspection(), name, since);
  return cluster.simulation().run(node, std::move(sending)).value();
}

std::vector<std::string> leaked(ByteView stream, const VisibleBytes& visible) {
  std::vector<std::string> marks;
  std::ranges::set_difference(marks_in(as_text(stream)),
                              marks_in(visible.contents + visible.others),
                              std::back_inserter(marks));
  return marks;
}

// `older` has its first snapshots from release 1.3, and the others from `copy`.
TEST_P(Redaction, StreamsHaveNoOtherMarksThanTheirSnapshots) {
  std::size_t leaks_of_whole_streams = 0;
  for (std::uint64_t seed = 1; seed <= by_tier({.brief = 2, .usual = 6, .large = 100}); ++seed) {
    ClusterOptions options{.seed = seed, .store = from, .mounts = 1};
    options.geometry.inode_size = seed % 2 == 0 ? 4096 : 512;
    Cluster cluster(options);
    cluster.start();
    Kernel* const kernel = &cluster.kernel(0);
    ASSERT_TRUE(cluster.run(0, kernel->mkdir("d", 0755)));
    Author author(seed);
    TestStore copy(to), older(from, 2);
    for (std::uint64_t round = 0; round < 8; ++round) {
      SCOPED_TRACE(absl::StrCat("seed ", seed, ", round ", round));
      const std::string name = absl::StrCat("s", round);
      const std::string since = round == 0 ? "" : absl::StrCat("s", round - 1);
      ASSERT_TRUE(cluster.run(0, author.work(kernel, round == 0 ? 120 : 40)));
      ASSERT_TRUE(cluster.run(0, cluster.mount(0).create_snapshot(name)));
      VisibleBytes visible;
      ASSERT_EQ(complaint(cluster.run(0, collect_visible(kernel, "", &visible))), "");
      const std::string tree = cluster.run(0, describe_tree(kernel, ""));
      const auto send = [&](const std::string& base) {
        return stream_from(cluster.inspector(), cluster.inspection(), name, base).value();
      };
      const Bytes stream = send(since), whole = whole_stream_from(cluster, name, since);
      ASSERT_THAT(leaked(stream, visible), IsEmpty());
      ASSERT_THAT(leaked(send(""), visible), IsEmpty());
      leaks_of_whole_streams += leaked(whole, visible).size();

      ASSERT_EQ(complaint(copy.receive(stream)), "");
      ASSERT_EQ(complaint(copy.check_no_stale_bytes()), "");
      const bool is_old = round <= seed % 4;
      const Bytes next = is_old ? whole : round % 3 == 0 ? stream : copy.send(name, since);
      ASSERT_EQ(complaint(older.receive(next)), "");
      for (TestStore* store : {&copy, &older}) {
        ASSERT_EQ(store->tree(), tree);
        ASSERT_THAT(store->findings(), IsEmpty());
      }
    }
    ASSERT_EQ(complaint(copy.read_all(20s)), "");
    EXPECT_THAT(copy.findings(), IsEmpty());
  }
  EXPECT_GT(leaks_of_whole_streams, 0u);
}

// A mount that dies after it has punched a hole leaves the inode as it was.
TEST_P(Redaction, AHoleThatComesWithoutItsInodeCostsNoOtherData) {
  Cluster cluster({.store = from, .mounts = 1});
  cluster.start();
  ASSERT_TRUE(cluster.run(0, write_file(&cluster.kernel(0), "large", filled(300'000, 5))));
  ASSERT_TRUE(cluster.run(0, cluster.mount(0).create_snapshot("before")));
  disk::VirtualDisk& disk = cluster.inspection();
  const auto run = [&](auto task) {
    return cluster.simulation().run(cluster.inspector(), std::move(task));
  };
  const auto send = [&](const std::string& name, const std::string& since) {
    return stream_from(cluster.inspector(), disk, name, since).value();
  };

  const lock::LeaseNumber lease{1000};
  ASSERT_TRUE(run(disk.admit(lease)));
  ASSERT_TRUE(run(
      disk.discard({disk::Segment{format::make_data_segment(0, 0)}, 32 * 4096}, 2 * 4096, lease)));
  ASSERT_TRUE(cluster.run(0, cluster.mount(0).create_snapshot("after")));
  TestStore copy(to), control(to);
  ASSERT_EQ(complaint(copy.receive(send("before", ""))), "");
  const std::string before = copy.tree();
  ASSERT_EQ(complaint(copy.receive(send("after", "before"))), "");
  ASSERT_EQ(complaint(control.receive(send("after", ""))), "");
  EXPECT_NE(control.tree(), before);
  EXPECT_EQ(copy.tree(), control.tree());
}

TEST_P(Redaction, AStreamOfRelease13DoesNotBuildOnOneThatLeftBytesOut) {
  Original original(from);
  TestStore copy(to);
  ASSERT_EQ(complaint(copy.receive(original.send("monday"))), "");
  EXPECT_THAT(complaint(copy.receive(whole_stream_from(original.cluster, "tuesday", "monday"))),
              HasSubstr("1.3 or earlier"));
  EXPECT_EQ(copy.tree(), original.monday);
}

TEST_P(Redaction, ThePathOfARemovedQuotaIsLeftOut) {
  Original original(from);
  Cluster& cluster = original.cluster;
  const std::string kept = marked(1, 0, mark_size), removed = marked(2, 0, mark_size);
  for (const std::string& path : {kept, removed}) {
    ASSERT_TRUE(cluster.run(0, cluster.kernel(0).mkdir(path, 0755)));
    ASSERT_TRUE(cluster.run(0, set_quota(cluster, 0, path, {.bytes = 1u << 20})));
  }
  ASSERT_TRUE(cluster.run(0, cluster.kernel(0).rmdir(removed)));
  original.snapshot("wednesday");
  const Bytes stream = original.send("wednesday");
  EXPECT_THAT(marks_in(as_text(stream)), ElementsAre(kept));
  TestStore copy(to);
  ASSERT_EQ(complaint(copy.receive(stream)), "");
  EXPECT_THAT(copy.findings(), IsEmpty());
}

INSTANTIATE_TEST_SUITE_P(Kinds, Redaction,
                         testing::Combine(testing::Values(StoreKind::disk, StoreKind::pool),
                                          testing::Values(StoreKind::disk, StoreKind::pool)),
                         [](const auto& one) {
                           return absl::StrCat(name_of(std::get<0>(one.param)), "To",
                                               name_of(std::get<1>(one.param)));
                         });

}  // namespace
}  // namespace plumeria::sim::backup_test
