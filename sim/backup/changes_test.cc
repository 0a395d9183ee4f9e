// What a pool lists as changed between two snapshots, and what it takes to find that out.
#include <array>

#include "schema/lock/view.h"
#include "sim/backup/full_search.h"
#include "sim/backup/test_stores.h"
#include "sim/cluster/backends/pool_backend.h"
#include "sim/pool/test_pool.h"

namespace plumeria::sim::changes_test {
namespace {

// Two processes write, discard and make snapshots, and each call may end in a crash. Returns how
// many pairs of states have a change that is not listed.
int missed_changes(std::uint64_t seed) {
  PoolWithStore store(seed, {.has_data_pool = seed % 2 == 0});
  Process& judge = store.add_process();
  CHECK(judge.run(judge.disk->write_register(
      lock::view_register, 0, lock::encode_view({.release = own_release}), judge.lease)));
  Process* writers[] = {&store.add_process(), &store.add_process()};
  RandomStream random(seed);
  std::vector<SnapshotId> states;
  for (std::uint64_t step = 1; step <= 120; ++step) {
    Process*& writer = writers[random.below(2)];
    // Two groups with two segments each, whose objects lie in two spans.
    const Address at{Segment{raw(file) + random.below(2) + (random.below(2) << 39)},
                     (random.below(2) + (random.below(4) == 0 ? 1 << 16 : 0)) * object_size};
    const std::uint64_t choice = random.below(12);
    if (choice == 0) {
      states.push_back(judge.make_snapshot(absl::StrCat("s", step)));
    } else if (choice == 1 && states.size() > 2) {
      const auto one = states.end() - 1 - static_cast<int>(random.below(2));
      CHECK(judge.run(judge.disk->delete_snapshot(*one, judge.lease)));
      states.erase(one);
    } else {
      const std::uint64_t length = choice == 2 ? to_the_end : choice == 3 ? object_size : 4096;
      Task<Status> change =
          choice < 5 ? writer->disk->discard(at, length, writer->lease) : writer->writing(at, step);
      if (store.crash_during(writer->node, random.below(24), std::move(change))) {
        CHECK(judge.run(judge.disk->fence(writer->lease)));
        writer = &store.add_process();
      }
    }
  }
  states.push_back(SnapshotId::none);
  int missed = 0;
  for (std::size_t newer = 1; newer < states.size(); ++newer) {
    for (std::size_t older = 0; older < newer; ++older) {
      Executor& executor = judge.node.world().executor;
      missed += !judge.run(check_changes(executor, *judge.disk, states[older], states[newer]));
    }
  }
  return missed;
}

TEST(PoolChanges, NoneIsMissedWhereverAWriterDies) {
  for (std::uint64_t seed = 1; seed <= 10; ++seed) EXPECT_EQ(missed_changes(seed), 0) << seed;
}

TEST(PoolChanges, WithoutStampsSomeAreMissed) {
  const Planted fault(Fault::pool_change_without_stamp);
  int missed = 0;
  for (std::uint64_t seed = 1; seed <= 3; ++seed) missed += missed_changes(seed);
  EXPECT_GT(missed, 0);
}

Task<Status> write_many(Kernel* kernel, std::uint64_t first, std::uint64_t end, std::uint64_t at) {
  for (std::uint64_t i = first; i < end; ++i) {
    const Bytes content(at == 0 ? 0 : 1, std::byte{1});
    CO_TRY_STATUS(co_await write_file(kernel, absl::StrCat("f", i), content, at));
  }
  co_return Status();
}

// The requests of an incremental send, its receive, and a rollback, for one overwritten page.
std::array<std::uint64_t, 3> requests_beside(std::uint64_t files) {
  backup_test::Original original(StoreKind::pool);
  Cluster& cluster = original.cluster;
  CHECK(cluster.run(0, write_many(&cluster.kernel(0), 0, files, 70'000)));
  original.snapshot("old");
  CHECK(cluster.run(0, write_many(&cluster.kernel(0), 0, 1, 69'000)));
  const std::string tree = original.snapshot("new");
  LoneStore copy(StoreKind::pool);
  CHECK(copy.receive(original.send("old")));
  const auto count = [](SimPool& pool, const std::function<void()>& command) {
    const std::uint64_t before = pool.counts().requests();
    command();
    return pool.counts().requests() - before;
  };
  Bytes stream;
  std::array<std::uint64_t, 3> requests{};
  requests[0] = count(cluster.pool_backend().pool(), [&] { stream = original.send("new", "old"); });
  requests[1] = count(*copy.pool, [&] { CHECK(copy.receive(stream)); });
  EXPECT_EQ(copy.tree(), tree);
  requests[2] = count(*copy.pool, [&] { CHECK(copy.roll_back("old")); });
  return requests;
}

TEST(PoolChanges, CommandsAskOnlyAboutWhatHasChanged) {
  const auto few = requests_beside(40), many = requests_beside(400);
  for (std::size_t i = 0; i < few.size(); ++i) EXPECT_LT(many[i], few[i] + 100) << i;
}

}  // namespace
}  // namespace plumeria::sim::changes_test
