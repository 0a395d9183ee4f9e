// A snapshot of a disk on a pool is one cut through the writes of all processes.
#include "sim/pool/test_pool.h"

namespace plumeria::sim {
namespace {

// Requests are slow here, because the tests span seconds in which the writers never rest.
constexpr PoolOptions slow_pool{.trip_time_max = 20ms, .straggler_time_max = 200ms};

// Two processes take turns at a counter, which goes round four objects. Each write begins when the
// one before has been acknowledged, so a cut must hold four consecutive numbers.
class Relay {
 public:
  static constexpr std::uint64_t places = 4;

  explicit Relay(PoolWithStore& store)
      : store_(store), runners_{&store.add_process(), &store.add_process()} {
    pass_on();
    run_until(2 * places);
  }

  Process& runner(std::size_t which) { return *runners_[which]; }
  std::uint64_t acknowledged() const { return acknowledged_; }
  void run_until(std::uint64_t number) {
    EXPECT_TRUE(store_.simulation.run_until([&] { return acknowledged_ >= number; }, 60s));
  }
  // Requires: the process that it replaces has been fenced.
  void replace(std::size_t which, Process& process) {
    runners_[which] = &process;
    if ((acknowledged_ + 1) % 2 == which) pass_on();
  }

  // The highest number in the snapshot; nothing if that is no cut.
  static std::optional<std::uint64_t> cut_of(Process& reader, SnapshotId id) {
    std::set<std::uint64_t> numbers;
    for (std::uint64_t i = 0; i < places; ++i) numbers.insert(reader.read(place_of(i), id));
    if (*numbers.rbegin() - *numbers.begin() != places - 1) return std::nullopt;
    return *numbers.rbegin();
  }

 private:
  static Address place_of(std::uint64_t number) {
    return {number % 2 == 0 ? file : inodes, number % places * object_size};  // in both pools
  }
  void pass_on() {
    Process& next = runner((acknowledged_ + 1) % 2);
    next.start(write_next(&next));
  }
  Task<void> write_next(Process* process) {
    const std::uint64_t number = acknowledged_ + 1;
    const Status done = co_await process->writing(place_of(number), number);
    if (!done) co_return;
    acknowledged_ = number;
    pass_on();
  }

  PoolWithStore& store_;
  Process* runners_[2];
  std::uint64_t acknowledged_ = 0;
};

// Makes snapshots under the relay, and returns how many are no cut at a moment of their creation.
int wrong_snapshots(std::uint64_t seed) {
  PoolOptions options = slow_pool;
  options.has_data_pool = seed % 2 == 0;
  PoolWithStore store(seed, options);
  Relay relay(store);
  Process& maker = store.add_process();
  int wrong = 0;
  for (int i = 0; i < 5; ++i) {
    const std::uint64_t before = relay.acknowledged();
    const SnapshotId id = maker.make_snapshot(absl::StrCat("s", i));
    const std::uint64_t after = relay.acknowledged();
    store.simulation.run_for(500ms);
    const std::optional<std::uint64_t> cut = Relay::cut_of(maker, id);
    wrong += !cut || *cut < before || *cut > after + 1;
  }
  return wrong;
}

TEST(PoolSnapshots, EachIsACutUnderConcurrentWriters) {
  for (std::uint64_t seed = 1; seed <= 20; ++seed) EXPECT_EQ(wrong_snapshots(seed), 0) << seed;
}

TEST(PoolSnapshots, WithoutTheFreezeSomeAreNoCut) {
  const Planted fault(Fault::snapshot_without_freeze);
  int wrong = 0;
  for (std::uint64_t seed = 1; seed <= 20; ++seed) wrong += wrong_snapshots(seed);
  EXPECT_GT(wrong, 0);
}

// Lets the relay overwrite everything, and expects that each snapshot still is a cut.
void expect_only_cuts(Relay& relay, Process& reader) {
  relay.run_until(relay.acknowledged() + 2 * Relay::places);
  for (const disk::Snapshot& snapshot : reader.snapshots()) {
    EXPECT_TRUE(Relay::cut_of(reader, snapshot.id)) << snapshot.name;
  }
}

TEST(PoolSnapshots, AMakerThatIsKilledAtAnyRequestStopsNobody) {
  std::uint64_t requests = 0;
  for (bool crashed = true; crashed; ++requests) {
    SCOPED_TRACE(requests);
    PoolWithStore store(requests, slow_pool);
    Relay relay(store);
    Process &maker = store.add_process(), &next = store.add_process();
    crashed = store.crash_during(maker.node, requests, maker.making_snapshot("first"));
    expect_only_cuts(relay, next);
    next.make_snapshot("second");
    expect_only_cuts(relay, next);
  }
  EXPECT_GT(requests, 8u);
}

// The writers end the freeze meanwhile, and the maker must notice that.
TEST(PoolSnapshots, AMakerThatIsPausedAtAnyRequestStillMakesACut) {
  std::uint64_t requests = 0;
  for (bool was_paused = true; was_paused; ++requests) {
    SCOPED_TRACE(requests);
    PoolWithStore store(requests, slow_pool);
    Relay relay(store);
    Process& maker = store.add_process();
    store.pool.after_requests(maker.node, requests, [&] {
      maker.node.pause();
      store.simulation.after(8s, [&] { maker.node.resume(); });
    });
    // When the snapshot appears, one writer learns of it well before the maker tells the other.
    const auto list = [&] { return store.pool.peek("control")->keys.at("snapshots"); };
    std::optional<Status> unbound;
    store.pool.on_change([&, last = list()](const AppliedChange&) mutable {
      if (std::exchange(last, list()) == list()) return;
      Process& runner = relay.runner(0);
      runner.start(runner.disk->unbind(runner.lease), unbound);
      store.pool.set_cut_off(maker.node, true);
      store.simulation.after(1s, [&] { store.pool.heal(); });
    });
    maker.make_snapshot("first");
    was_paused = !store.pool.call_plan_off();
    expect_only_cuts(relay, maker);
  }
  EXPECT_GT(requests, 8u);
}

// Makes a snapshot, and calls `strike` at one request of the relay's first process. `cure` follows
// six seconds later.
void strike_a_writer(std::uint64_t requests, const std::function<void(SimPool&, Node&)>& strike,
                     const std::function<void(PoolWithStore&, Relay&)>& cure) {
  SCOPED_TRACE(requests);
  PoolWithStore store(requests, slow_pool);
  Relay relay(store);
  Process& maker = store.add_process();
  Node& struck = relay.runner(0).node;
  store.pool.after_requests(struck, requests, [&] { strike(store.pool, struck); });
  std::optional<Result<SnapshotId>> made;
  maker.start(maker.making_snapshot("first"), made);
  store.simulation.run_for(6s);
  ASSERT_FALSE(store.pool.call_plan_off());
  cure(store, relay);
  ASSERT_TRUE(store.simulation.run_until([&] { return made.has_value(); }, 20s));
  ASSERT_TRUE(*made) << made->error().message();
  expect_only_cuts(relay, maker);
}
constexpr std::uint64_t requests_of_a_writer = 12;  // It sends fewer during one creation.

TEST(PoolSnapshots, AWriterThatIsKilledAtAnyRequestDelaysItUntilTheFence) {
  for (std::uint64_t requests = 0; requests < requests_of_a_writer; ++requests) {
    strike_a_writer(
        requests, [](SimPool&, Node& node) { node.crash(); },
        [](PoolWithStore& store, Relay& relay) {
          Process& heir = store.add_process();
          EXPECT_TRUE(heir.run(heir.disk->fence(relay.runner(0).lease)));
          relay.replace(0, heir);
        });
  }
}

TEST(PoolSnapshots, AWriterThatIsPausedOrCutOffAtAnyRequestIsWaitedFor) {
  for (std::uint64_t requests = 0; requests < requests_of_a_writer; ++requests) {
    strike_a_writer(
        requests, [](SimPool&, Node& node) { node.pause(); },
        [](PoolWithStore&, Relay& relay) { relay.runner(0).node.resume(); });
    strike_a_writer(
        requests, [](SimPool& pool, Node& node) { pool.set_cut_off(node, true); },
        [](PoolWithStore& store, Relay&) { store.pool.heal(); });
  }
}

TEST(PoolSnapshots, AWriterThatStaysSilentFailsIt) {
  PoolWithStore store;
  Process &silent = store.add_process(), &maker = store.add_process();
  ASSERT_TRUE(silent.write({file, 0}, 1));
  silent.node.pause();
  EXPECT_EQ(error_of(maker.run(maker.making_snapshot("s"))), Errc::unavailable);
  EXPECT_THAT(maker.snapshots(), testing::IsEmpty());
  EXPECT_FALSE(store.pool.peek("control")->keys.contains("freeze"));
}

TEST(PoolSnapshots, ALeaseThatIsBoundDuringTheCreationRespectsIt) {
  for (std::uint64_t seed = 1; seed <= 300; ++seed) {
    // An answer that shows no freeze may arrive after the notification.
    PoolWithStore store(
        seed, {.stragglers = 150'000, .straggler_time_max = 10ms, .monitor_time_max = 100us});
    Process &writer = store.add_process(), &maker = store.add_process();
    std::optional<Result<SnapshotId>> made;
    maker.start(maker.making_snapshot("s"), made);
    store.simulation.run_for(seed % 20 * 100us);
    ASSERT_TRUE(writer.write({file, 0}, 1));
    ASSERT_TRUE(store.simulation.run_until([&] { return made.has_value(); }, 10s));
    ASSERT_TRUE(writer.write({file, 0}, 2));
    EXPECT_LT(maker.read({file, 0}, made->value()), 2u) << seed;
  }
}

TEST(PoolSnapshots, TwoMakersAtOnceBothSucceed) {
  for (std::uint64_t seed = 1; seed <= 10; ++seed) {
    PoolWithStore store(seed, slow_pool);
    Relay relay(store);
    Process &one = store.add_process(), &other = store.add_process();
    std::optional<Result<SnapshotId>> made;
    one.start(one.making_snapshot("one"), made);
    other.make_snapshot("other");
    ASSERT_TRUE(store.simulation.run_until([&] { return made.has_value(); }, 20s));
    EXPECT_EQ(other.snapshots().size(), 2u);
    expect_only_cuts(relay, other);
  }
}

TEST(PoolSnapshots, APreparedCreationNeedsNoMonitor) {
  PoolWithStore store;
  Process& maker = store.add_process();
  ASSERT_TRUE(maker.write({file, 0}, 1));
  ASSERT_TRUE(maker.run(maker.disk->prepare_snapshot()));
  store.pool.set_monitors_away(true);
  EXPECT_EQ(maker.read({file, 0}, maker.make_snapshot("s")), 1u);
}

// The maker has all writers paused, so it must not wait for the monitors to get another id.
TEST(PoolSnapshots, APreparedIdThatWasOvertakenIsNeitherUsedNorReplaced) {
  PoolWithStore store;
  Process &slow = store.add_process(), &quick = store.add_process();
  ASSERT_TRUE(slow.run(slow.disk->prepare_snapshot()));
  const SnapshotId first = quick.make_snapshot("first");
  store.pool.set_monitors_away(true);
  EXPECT_EQ(slow.run(slow.making_snapshot("second")).error().code, Errc::again);
  store.pool.set_monitors_away(false);
  EXPECT_GT(slow.make_snapshot("second"), first);
}

TEST(PoolSnapshots, EveryReadOfADeletedOneIsStale) {
  PoolWithStore store;
  Process &reader = store.add_process(), &maker = store.add_process();
  ASSERT_TRUE(maker.write({file, 0}, 1));
  const SnapshotId id = maker.make_snapshot("s");
  ASSERT_TRUE(maker.write({file, 0}, 2));
  EXPECT_EQ(reader.read({file, 0}, id), 1u);
  ASSERT_TRUE(maker.run(maker.disk->delete_snapshot(id, maker.lease)));
  ObjectDisk& disk = *reader.disk;
  for (int i = 0; i < 10; ++i) {  // The pool answers with holes or with the present, at random.
    EXPECT_EQ(error_of(reader.run(disk.read_snapshot(id, {file, 0}, 8))), Errc::stale);
    EXPECT_EQ(error_of(reader.run(disk.next_snapshot_extent(id, file, 0))), Errc::stale);
    EXPECT_EQ(error_of(reader.run(disk.list_snapshot_segments(id, file, 1))), Errc::stale);
    EXPECT_EQ(error_of(reader.run(disk.read_snapshot_register(id, "r"))), Errc::stale);
  }
}

void interrupt_deletions(const PoolOptions& options) {
  std::uint64_t requests = 0;
  for (bool crashed = true; crashed; ++requests) {
    SCOPED_TRACE(requests);
    PoolWithStore store(requests, options);
    Process &writer = store.add_process(), &first = store.add_process();
    Process& second = store.add_process();
    ASSERT_TRUE(writer.write({file, 0}, 1));
    ASSERT_TRUE(writer.write({inodes, 0}, 1));
    const SnapshotId id = first.make_snapshot("s");
    ASSERT_TRUE(writer.write({file, 0}, 2));
    crashed =
        store.crash_during(first.node, requests, first.disk->delete_snapshot(id, first.lease));
    const Status again = second.run(second.disk->delete_snapshot(id, second.lease));
    EXPECT_TRUE(again || again.error().code == Errc::stale);
    store.simulation.run_for(5s);
    ASSERT_TRUE(writer.write({inodes, 0}, 2));  // With its old context it would leave a clone.
    EXPECT_THAT(second.snapshots(), testing::IsEmpty());
    EXPECT_EQ(store.pool.snapshot_ids(), 0u);
    EXPECT_EQ(store.pool.clones(), 0u);
  }
  EXPECT_GT(requests, 6u);
}

TEST(PoolSnapshots, AnInterruptedDeletionIsFinishedByTheNext) {
  interrupt_deletions({});
  interrupt_deletions({.has_data_pool = true});
}

TEST(PoolSnapshots, ADeletionThatASilentWriterDelaysIsFinishedByTheNextCreation) {
  PoolWithStore store;
  Process &silent = store.add_process(), &maker = store.add_process();
  const SnapshotId id = maker.make_snapshot("old");
  ASSERT_TRUE(silent.write({file, 0}, 1));
  silent.node.pause();
  ASSERT_TRUE(maker.run(maker.disk->delete_snapshot(id, maker.lease)));
  EXPECT_THAT(maker.snapshots(), testing::IsEmpty());
  EXPECT_EQ(store.pool.snapshot_ids(), 1u);
  silent.node.resume();
  maker.make_snapshot("new");
  EXPECT_EQ(store.pool.snapshot_ids(), 1u);
}

TEST(PoolChanges, OnlyChangedObjectsAreListedAndEachIsAskedOnce) {
  constexpr std::uint64_t objects = 300, segments = 200;  // more than are asked together
  PoolWithStore store;
  Process& process = store.add_process();
  const Address in_large{file, 250 * object_size}, in_last{Segment{raw(file) + segments}, 0};
  for (std::uint64_t i = 0; i < objects; ++i) {
    ASSERT_TRUE(process.write({file, i * object_size}, 1));
  }
  for (std::uint64_t i = 1; i <= segments; ++i) {
    ASSERT_TRUE(process.write({Segment{raw(file) + i}, 0}, 1));
  }
  const SnapshotId older = process.make_snapshot("older");
  ASSERT_TRUE(process.write(in_large, 2));
  ASSERT_TRUE(process.discard(in_last));
  const SnapshotId newer = process.make_snapshot("newer");
  ASSERT_TRUE(process.write({file, 0}, 3));

  std::vector<disk::SegmentRange> listed;
  const std::uint64_t requests = store.requests_of(
      [&] { listed = process.run(process.disk->list_changes(older, newer, {}, 10)).value(); });
  const std::vector<disk::SegmentRange> expected{
      {file, in_large.offset, in_large.offset + object_size}, {in_last.segment, 0, object_size}};
  EXPECT_EQ(listed, expected);
  // Besides the data objects, each segment's index is read in both snapshots.
  EXPECT_LT(requests, objects + 3 * segments + 40);
}

}  // namespace
}  // namespace plumeria::sim
