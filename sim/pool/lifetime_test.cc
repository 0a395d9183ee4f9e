// Making, opening and removing a disk on a pool, and damage to its object `control`.
#include "runtime/base/checksum.h"
#include "sim/pool/test_pool.h"

namespace plumeria::sim {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;

void add_foreign_object(PoolWithStore& store, std::string_view space, std::string name) {
  disk::ObjectChange change;
  change.steps.emplace_back(disk::ObjectChange::Create{});
  const auto instance = store.pool.open(store.admin, space);
  ASSERT_TRUE(store.simulation.run(store.admin, instance->change(name, std::move(change))));
}

// Leaves data, snapshots with clones, and a writer that was never unbound.
Process& fill_store(PoolWithStore& store) {
  Process& process = store.add_process();
  for (std::uint64_t i = 0; i < 3; ++i) {
    EXPECT_TRUE(process.write({file, 0}, i));
    EXPECT_TRUE(process.write({file, i * object_size}, i));
    process.make_snapshot(absl::StrCat("s", i));
  }
  return process;
}

TEST(PoolLifetime, ANamespaceWithAnyObjectIsTaken) {
  PoolWithStore store;
  EXPECT_EQ(error_of(store.create()), Errc::exist);
  for (const std::string name : {"photo", "control"}) {
    add_foreign_object(store, name, name);
    const std::uint64_t changes = store.pool.counts().changes;
    EXPECT_EQ(error_of(store.create(name)), Errc::exist);
    EXPECT_EQ(error_of(store.open(name)), Errc::not_a_store);
    EXPECT_EQ(error_of(store.destroy(name)), Errc::not_a_store);
    EXPECT_EQ(store.pool.counts().changes, changes);
  }
  EXPECT_EQ(error_of(store.open("empty")), Errc::not_a_store);
}

TEST(PoolLifetime, OpeningAndReadingWriteNothing) {
  PoolWithStore store;
  const std::uint64_t changes = store.pool.counts().changes;
  const auto disk = store.open().value();
  EXPECT_TRUE(store.simulation.run(store.admin, disk->read({file, 0}, 8)));
  EXPECT_TRUE(store.simulation.run(store.admin, disk->close()));
  EXPECT_EQ(store.pool.counts().changes, changes);
}

TEST(PoolLifetime, ASettingIsReplacedOnlyIfItIsAsExpected) {
  PoolWithStore store;
  Process &one = store.add_process(), &other = store.add_process();
  const Bytes first(3, std::byte{1}), second(3, std::byte{2});
  EXPECT_THAT(other.run(other.disk->setting("s")).value(), IsEmpty());
  EXPECT_TRUE(one.run(one.disk->replace_setting("s", {}, first)).value());
  EXPECT_FALSE(other.run(other.disk->replace_setting("s", {}, second)).value());
  EXPECT_EQ(other.run(other.disk->setting("s")).value(), first);
  EXPECT_TRUE(other.run(other.disk->replace_setting("s", first, {})).value());
  EXPECT_TRUE(one.run(one.disk->replace_setting("s", {}, second)).value());
}

TEST(PoolLifetime, RemovalSparesOtherStoresAndForeignObjects) {
  PoolWithStore store;
  ASSERT_TRUE(store.create("other"));
  fill_store(store);
  add_foreign_object(store, SimPool::default_namespace, "index.html");
  ASSERT_TRUE(store.destroy());
  EXPECT_THAT(store.pool.objects(), ElementsAre("index.html"));
  EXPECT_TRUE(store.open("other"));
}

void interrupt_removals(const PoolOptions& options) {
  std::uint64_t requests = 0;
  for (bool crashed = true; crashed; ++requests) {
    SCOPED_TRACE(requests);
    PoolWithStore store(requests, options);
    Process& survivor = fill_store(store);
    Node& node = store.simulation.add_node("remover");
    const auto instance = store.pool.open(node);
    ASSERT_TRUE(survivor.run(survivor.disk->begin_removal(survivor.lease)));
    crashed = store.crash_during(node, requests,
                                 ObjectDisk::finish_removal(node.world(), *instance, "S"));
    store.simulation.run_for(100ms);
    EXPECT_EQ(error_of(store.open()), Errc::not_a_store);
    const Status again = store.finish_removal();
    EXPECT_TRUE(again || again.error().code == Errc::not_a_store);
    EXPECT_EQ(error_of(survivor.write({file, 0}, 9)), Errc::fenced);
    store.simulation.run_for(5s);
    EXPECT_THAT(store.pool.objects(), IsEmpty());
    EXPECT_THAT(store.pool.objects(SimPool::in_data_pool()), IsEmpty());
    EXPECT_EQ(store.pool.snapshot_ids(), 0u);
    EXPECT_EQ(store.pool.clones(), 0u);
  }
  EXPECT_GT(requests, 20u);
}

TEST(PoolLifetime, AnInterruptedRemovalIsFinishedByTheNext) {
  interrupt_removals({});
  interrupt_removals({.has_data_pool = true});
}

TEST(PoolLifetime, ARemovalDoesNotBeginOnceItsClaimIsFenced) {
  PoolWithStore store;
  Process &remover = store.add_process(), &successor = fill_store(store);
  ASSERT_TRUE(successor.run(successor.disk->fence(remover.lease)));
  EXPECT_EQ(error_of(remover.run(remover.disk->begin_removal(remover.lease))), Errc::fenced);
  EXPECT_EQ(error_of(store.finish_removal()), Errc::in_use);
  EXPECT_EQ(successor.read({file, 0}), 2u);
}

TEST(PoolLifetime, ALateRemovalSparesANewStoreOfTheSameName) {
  PoolWithStore store;
  Process& late = store.add_process();
  ASSERT_TRUE(store.destroy());
  ASSERT_TRUE(store.create());
  Process& fresh = fill_store(store);
  ASSERT_TRUE(fresh.run(fresh.disk->admit(late.lease)));
  for (const LeaseNumber claim : {late.lease, LeaseNumber::none}) {
    EXPECT_FALSE(late.run(late.disk->begin_removal(claim)));
  }
  EXPECT_EQ(error_of(store.finish_removal()), Errc::in_use);
  EXPECT_EQ(fresh.read({file, 0}), 2u);
  EXPECT_TRUE(store.open());
}

TEST(PoolLifetime, TheNameIsFreeAtOnceAndOldHandlesDoNotReachTheNewStore) {
  PoolWithStore store(1, {.map_delay_max = 1000s});  // The pool keeps the clones for long.
  Process& old = fill_store(store);
  ASSERT_TRUE(old.run(old.disk->unbind(old.lease)));
  ASSERT_TRUE(store.destroy());
  ASSERT_GT(store.pool.clones(), 0u);
  ASSERT_TRUE(store.create());
  Process& fresh = store.add_process();
  ASSERT_TRUE(fresh.run(fresh.disk->admit(old.lease)));
  EXPECT_EQ(fresh.read({file, 0}), 0u);
  EXPECT_TRUE(fresh.write({file, 0}, 7));
  EXPECT_EQ(error_of(old.write({file, 0}, 8)), Errc::fenced);
  EXPECT_EQ(error_of(old.run(old.disk->write_register("r", 0, {}, old.lease))), Errc::fenced);
  EXPECT_EQ(error_of(old.run(old.disk->read_register("r"))), Errc::not_a_store);
}

TEST(PoolLifetime, ALaterFormatIsNeitherOpenedNorRemoved) {
  PoolWithStore store;
  Writer label;
  label.put(std::uint32_t{3});
  label.put(checksum(label.view(), checksum(as_bytes("plumeria"))));
  store.pool.peek("control")->keys["plumeria"] = label.take();
  EXPECT_EQ(error_of(store.open()), Errc::version);
  EXPECT_EQ(error_of(store.destroy()), Errc::version);
}

TEST(PoolLifetime, EachDamagedValueIsReportedAndTheStoreCanStillBeRemoved) {
  using Use = std::function<std::optional<Errc>(PoolWithStore&, Process&)>;
  const Use read_register = [](PoolWithStore&, Process& process) {
    return error_of(process.run(process.disk->read_register("r")));
  };
  const Use write = [](PoolWithStore&, Process& process) {
    return error_of(process.write({file, 0}, 1));
  };
  const std::pair<std::string, Use> rows[] = {
      {"plumeria", [](PoolWithStore& store, Process&) { return error_of(store.open()); }},
      {"plumeria", read_register},
      {"plumeria", write},
      {"register/r", read_register},
      {"version/r", read_register},
      {"snapshots", write},
      {"lease/0000000000000001", write},
      {"fenced", [](PoolWithStore&, Process& process) {
         return error_of(process.run(process.disk->admit(LeaseNumber{9})));
       }}};
  for (const auto& [key, use] : rows) {
    for (const bool is_cut_short : {false, true}) {
      SCOPED_TRACE(key);
      PoolWithStore store;
      Process& process = store.add_process();
      ASSERT_TRUE(process.run(process.disk->write_register("r", 0, Bytes(9), process.lease)));
      ASSERT_TRUE(process.run(process.disk->fence(LeaseNumber{5})));
      Bytes& value = store.pool.peek("control")->keys.at(key);
      value.front() ^= std::byte{1};
      if (is_cut_short) value.resize(3);
      EXPECT_EQ(use(store, process), Errc::corrupt);
      EXPECT_TRUE(store.destroy());
      EXPECT_THAT(store.pool.objects(), IsEmpty());
    }
  }
}

}  // namespace
}  // namespace plumeria::sim
