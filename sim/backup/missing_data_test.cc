// A store loses an object or a whole segment: fsck names the file, and no send passes for good.
#include <absl/strings/str_join.h>

#include "file_system/fsck/repair/repair.h"
#include "schema/format/alloc_group.h"
#include "schema/format/inode.h"
#include "sim/backup/test_stores.h"
#include "sim/cluster/backends/pool_backend.h"
#include "virtual_disk/disk/object/object_id.h"

namespace plumeria::sim::backup_test {
namespace {

using disk::object::object_size;
using disk::object::ObjectId;

constexpr disk::Segment first_data_segment{format::make_data_segment(0, 0)};

// The snapshot "empty" is older than the files. /d/large is sparse, and has the first segment.
class LossyStore {
 public:
  explicit LossyStore(StoreKind kind) : cluster({.store = kind, .mounts = 1}) {
    snapshot("empty");
    cluster.start();
    EXPECT_EQ(complaint(cluster.run(0, fill(&cluster.kernel(0)))), "");
    // The simulated disk does not list a segment that has nothing but preallocated space.
    if (kind == StoreKind::disk) CHECK(cluster.run(0, cluster.kernel(0).unlink("d/preallocated")));
    stop();
    EXPECT_EQ(findings(), "");
  }

  void snapshot(const std::string& name) {
    cluster.start();
    EXPECT_EQ(complaint(cluster.run(0, cluster.mount(0).create_snapshot(name))), "");
    stop();
  }
  Result<Bytes> send(std::string name, std::string since = "") {
    MemorySink sink;
    backup::SendOptions options{.name = std::move(name), .since = std::move(since)};
    TRY_STATUS(run(backup::send(world(), cluster.inspection(), sink, options)));
    return sink.writer.take();
  }
  std::string findings() {
    const fsck::Report report = run(fsck::run(world(), cluster.inspection(), {})).value();
    std::string text;
    for (const std::string& one : report.problems) text += "damaged: " + one + "\n";
    for (const auto& [inode, file] : report.unreadable) text += "unreadable: " + file.path + "\n";
    return text;
  }
  void expect_sends_to_fail(const std::string& why) {
    snapshot("damaged");
    EXPECT_THAT(complaint(send("damaged")), HasSubstr(why));
    EXPECT_THAT(complaint(send("damaged", "empty")), HasSubstr(why));
  }
  void lose(ObjectId object) { *cluster.pool_backend().pool().peek(object.name()) = {}; }

  void lose_last_data() {
    if (cluster.options().store == StoreKind::pool)
      return lose(ObjectId::data(first_data_segment, 4));
    DiskImage image = cluster.disk().image();
    image.cut({first_data_segment, 4 * object_size});
    cluster.disk().set_image(std::move(image));
  }

  World world() { return cluster.inspector().world(); }
  template <class T>
  T run(Task<T> task) {
    return cluster.simulation().run(cluster.inspector(), std::move(task));
  }

  Cluster cluster;

 private:
  void stop() {
    EXPECT_EQ(complaint(cluster.stop_mount(0)), "");
    cluster.simulation().run_for(30s);
  }
  static Task<Status> fill(Kernel* kernel) {
    CO_TRY_STATUS(co_await kernel->mkdir("d", 0755));
    for (std::uint64_t i = 0; i < 3; ++i) {
      CO_TRY_STATUS(co_await write_file(kernel, "d/large", filled(70'000, 1), 2 * i * object_size));
    }
    CO_TRY_STATUS(co_await kernel->sync());
    OpenFlags flags;
    flags.writable = flags.create = true;
    CO_TRY(const Descriptor file, co_await kernel->open("d/preallocated", flags, 0644));
    CO_TRY_STATUS(co_await kernel->fallocate(file, 0, 2 * object_size, 0));
    CO_TRY_STATUS(co_await kernel->close(file));
    co_return co_await write_file(kernel, "d/small", filled(9000, 2));
  }
};

// Each object costs a request, which tells whether it was cut. The times are simulated.
TEST(MissingData, FsckAsksAPoolForManyObjectsAtOnce) {
  constexpr int files = 400;
  LossyStore store(StoreKind::pool);
  const auto time_of = [&](const auto& work) {
    const TimePoint began = store.world().clock.now();
    work();
    return store.world().clock.now() - began;
  };
  const auto check = [&] { EXPECT_EQ(store.findings(), ""); };
  const Duration before = time_of(check);
  store.cluster.start();
  for (int i = 0; i < files; ++i) {
    auto writing = write_file(&store.cluster.kernel(0), std::to_string(i), filled(1, 1), 70'000);
    ASSERT_TRUE(store.cluster.run(0, std::move(writing)));
  }
  store.snapshot("full");
  const Duration one_by_one = time_of([&] {
    for (int i = 0; i < files; ++i) {
      ASSERT_TRUE(store.run(store.cluster.inspection().read({first_data_segment, 0}, 1)));
    }
  });
  EXPECT_LT(time_of(check) - before, one_by_one / 4);
}

TEST(MissingData, LostIndexObjectStopsSendsUntilItIsRepaired) {
  for (const ObjectId index :
       {ObjectId::span(first_data_segment, 0), ObjectId::group_of(first_data_segment),
        ObjectId::root(), ObjectId::group(0)}) {
    SCOPED_TRACE(index.name());
    LossyStore store(StoreKind::pool);
    store.lose(index);
    EXPECT_THAT(store.findings(),
                HasSubstr(index == ObjectId::group(0) ? "index lacks objects of segment 2"
                                                      : "damaged: inode 3 (/d/large)"));
    store.expect_sends_to_fail("index lacks");
    const auto repaired =
        store.run(fsck::repair(store.world(), store.cluster.inspection(), {.is_shared = true}));
    EXPECT_EQ(repaired.value().losses, 0u);
    EXPECT_EQ(store.findings(), "");
    store.snapshot("repaired");
    EXPECT_GE(std::ranges::count(store.send("repaired").value(), std::byte{1}), 3 * 70'000);
  }
}

TEST(MissingData, ALostDataObjectIsNamed) {
  for (const std::uint64_t number : {0, 2, 4}) {
    LossyStore store(StoreKind::pool);
    store.lose(ObjectId::data(first_data_segment, number));
    EXPECT_EQ(store.findings(), "unreadable: /d/large\n");
    store.expect_sends_to_fail("1 file that cannot be read");
  }
  LossyStore store(StoreKind::pool);
  store.lose(ObjectId::data(disk::Segment{format::small_segment}, 0));
  EXPECT_EQ(store.findings(), "unreadable: /d/small\n");
  store.expect_sends_to_fail("1 file that cannot be read");
}

TEST(MissingData, AWriteDoesNotTurnLostDataIntoZeros) {
  for (const StoreKind kind : {StoreKind::disk, StoreKind::pool}) {
    LossyStore store(kind);
    store.lose_last_data();
    store.cluster.start();
    for (const std::uint64_t offset : {4 * object_size + 69'999, 4 * object_size + 70'000}) {
      Task<Status> writing = write_file(&store.cluster.kernel(0), "d/large", filled(1, 3), offset);
      EXPECT_THAT(complaint(store.cluster.run(0, std::move(writing))), HasSubstr("has lost data"));
    }
  }
}

// The file's inode has not changed since the base, so the stream would carry only a hole for the
// lost data.
TEST(MissingData, AnIncrementalSendReportsALossSinceItsBase) {
  LossyStore store(StoreKind::disk);
  store.snapshot("sound");
  store.lose_last_data();
  store.snapshot("damaged");
  EXPECT_THAT(complaint(store.send("damaged", "sound")), HasSubstr("1 file that cannot be read"));
}

// The snapshots of a simulated disk do not share its losses; commands/backup_test.py has real ones.
TEST(MissingData, ACopyRefusesAStreamThatBuildsOnDataWhichItHasLost) {
  LossyStore store(StoreKind::disk);
  store.snapshot("base");
  store.cluster.start();
  Kernel* const kernel = &store.cluster.kernel(0);
  ASSERT_TRUE(store.cluster.run(0, write_file(kernel, "d/large", filled(9, 3), 5 * object_size)));
  store.snapshot("grown");
  store.cluster.start();
  ASSERT_TRUE(store.cluster.run(0, store.cluster.kernel(0).unlink("d/large")));
  store.snapshot("removed");

  TestStore copy(StoreKind::pool);
  ASSERT_EQ(complaint(copy.receive(store.send("base").value())), "");
  copy.pool->lose(ObjectId::data(first_data_segment, 4).name());
  const std::string damaged = copy.tree();
  for (int attempt = 0; attempt < 2; ++attempt) {
    EXPECT_THAT(complaint(copy.receive(store.send("grown", "base").value())),
                HasSubstr("has lost data of inode 3"));
    EXPECT_THAT(copy.snapshots(), ElementsAre("base"));
    EXPECT_EQ(copy.tree(), damaged);
  }
  EXPECT_EQ(complaint(copy.receive(store.send("removed", "base").value())), "");
  EXPECT_THAT(copy.findings(), IsEmpty());
}

TEST(MissingData, SendReportsALostObjectOfInodes) {
  LossyStore store(StoreKind::pool);
  store.snapshot("night");
  store.lose(ObjectId::data(disk::Segment{format::inode_segment}, 0));
  EXPECT_THAT(complaint(store.send("night")), HasSubstr("inode 1 is missing"));
}

TEST(MissingData, ALostSegmentIsNamed) {
  LossyStore store(StoreKind::disk);
  disk::VirtualDisk& disk = store.cluster.inspection();
  const LeaseNumber lease{1000};
  ASSERT_TRUE(store.run(disk.admit(lease)));
  ASSERT_TRUE(store.run(disk.discard({first_data_segment, 0}, ~std::uint64_t{0}, lease)));
  EXPECT_EQ(store.findings(), "unreadable: /d/large\n");
  store.expect_sends_to_fail("1 file that cannot be read");
}

TEST(MissingData, SendReportsALostWrite) {
  LossyStore store(StoreKind::disk);
  const disk::Address inode{disk::Segment{format::inode_segment}, format::inode_block(3).offset()};
  const Bytes older = store.cluster.disk().peek(inode, format::block_size);
  store.cluster.start();
  ASSERT_TRUE(store.cluster.run(0, store.cluster.kernel(0).chmod("d/large", 0600)));
  store.snapshot("sound");
  store.cluster.disk().poke(inode, older);
  store.expect_sends_to_fail("inode 3 (a write was lost");
}

}  // namespace
}  // namespace plumeria::sim::backup_test
