// What is particular to a disk with a data pool. The other tests here also run some cases with one.
#include "schema/format/layout.h"
#include "sim/pool/test_pool.h"
#include "virtual_disk/disk/keeps_index.h"

namespace plumeria::sim {
namespace {

using disk::Pool;
using disk::object::ObjectId;
using testing::ElementsAre;
using testing::IsEmpty;

class DataPool : public testing::Test, public PoolWithStore {
 protected:
  static constexpr Segment small{format::small_segment};

  DataPool() : PoolWithStore(1, {.has_data_pool = true}) {}
  std::vector<std::string> data_objects() { return pool.objects(SimPool::in_data_pool()); }

  Process& process = add_process();
  const std::string first_object = ObjectId::data(file, 0).name();
};

TEST_F(DataPool, HasOnlyDataSegmentsAndTheOwnerMark) {
  for (const Segment segment : {inodes, small, file}) ASSERT_TRUE(process.write({segment, 0}, 1));
  EXPECT_THAT(data_objects(), ElementsAre(first_object, "control"));
  EXPECT_THAT(pool.objects(), testing::Not(testing::Contains(first_object)));
}

TEST_F(DataPool, ItsObjectsAreFoundWithoutTheIndex) {
  ASSERT_TRUE(process.write({file, 0}, 1));
  pool.peek(ObjectId::group_of(file).name())->keys.clear();
  const SnapshotId id = process.make_snapshot("s");
  auto& index = dynamic_cast<disk::KeepsIndex&>(*process.disk);
  EXPECT_THAT(process.run(index.find_unindexed(id)).value(), ElementsAre(file));
  ASSERT_TRUE(process.run(index.repair_index(process.lease)));
  EXPECT_THAT(process.segments(), ElementsAre(file));
}

TEST_F(DataPool, EitherPoolMakesTheStoreFull) {
  for (const auto& [which, segment] : {std::pair{Pool::main, small}, {Pool::data, file}}) {
    pool.set_full(which, true);
    simulation.run_for(60s);
    EXPECT_EQ(process.run(process.disk->usage()).value().available, 0u);
    EXPECT_EQ(error_of(process.write({segment, 0}, 1)), Errc::no_space);
    EXPECT_TRUE(process.run(process.writing({segment, 0}, 1, disk::Durability::logged)));
    EXPECT_TRUE(process.discard({segment, 0}));
    EXPECT_EQ(error_of(create("other")), Errc::no_space);
    EXPECT_THAT(pool.objects("other"), IsEmpty());
    pool.set_full(which, false);
  }
}

TEST_F(DataPool, ASmallMainPoolLimitsTheSpaceOnlyWhenItIsNearlyFull) {
  constexpr std::uint64_t gib = 1u << 30;
  constexpr disk::Usage data{1000 * gib, 900 * gib};
  EXPECT_EQ(disk::usage_of_both({20 * gib, 5 * gib}, data).available, 900 * gib);
  EXPECT_EQ(disk::usage_of_both({20 * gib, gib}, data).available, gib);
}

// In some rounds the first maker gets the lower id of the main pool, but the higher one of the data
// pool.
TEST_F(DataPool, IdsThatWereOvertakenInOnePoolAreNotUsed) {
  Process& other = add_process();
  SnapshotId newest = process.make_snapshot("start");
  int overtaken = 0;
  for (int round = 0; round < 30; ++round) {
    std::optional<Status> prepared;
    for (Process* maker : {&other, &process}) {
      maker->start(maker->disk->prepare_snapshot(), prepared);
    }
    simulation.run_for(1s);
    const SnapshotId first = other.make_snapshot(absl::StrCat("first", round));
    ASSERT_TRUE(process.write({file, 0}, 1));
    const SnapshotId second = process.make_snapshot(absl::StrCat("second", round));
    ASSERT_TRUE(process.write({file, 0}, 2));
    EXPECT_EQ(other.read({file, 0}, second), 1u);
    overtaken += raw(first) == raw(newest) + 1 && raw(second) > raw(first) + 1;
    newest = second;
  }
  EXPECT_GT(overtaken, 0);
}

TEST_F(DataPool, TheNamespaceOfAnotherOwnerIsNeitherEmptiedNorTaken) {
  ASSERT_TRUE(process.write({file, 0}, 1));
  pool.peek("control", SimPool::in_data_pool())->write(0, as_bytes("other"));
  ASSERT_TRUE(destroy());
  EXPECT_EQ(error_of(create()), Errc::not_empty);
  EXPECT_THAT(data_objects(), ElementsAre(first_object, "control"));
  EXPECT_THAT(pool.objects(), IsEmpty());
}

TEST_F(DataPool, AnInterruptedCreationCanBeRemoved) {
  std::uint64_t requests = 0;
  for (bool crashed = true; crashed; ++requests) {
    Node& node = simulation.add_node(absl::StrCat("maker", requests));
    crashed = crash_during(node, requests,
                           ObjectDisk::create(node.world(), pool.open_for_mkfs(node, "new"), "S"));
    simulation.run_for(1s);
    (void)destroy("new");  // There may be no store yet.
    EXPECT_THAT(pool.objects("new"), IsEmpty()) << requests;
    EXPECT_THAT(pool.objects(SimPool::in_data_pool("new")), IsEmpty()) << requests;
  }
  EXPECT_GT(requests, 8u);
}

// With format 1 the store would seem to have no data pool, and a removal would leave
// the data pool's objects behind.
TEST_F(DataPool, TheLabelKeepsItsFormatDuringTheRemoval) {
  ASSERT_TRUE(process.run(process.disk->begin_removal(process.lease)));
  EXPECT_EQ(load<std::uint32_t>(pool.peek("control")->keys.at("plumeria").data()), 2u);
}

}  // namespace
}  // namespace plumeria::sim
