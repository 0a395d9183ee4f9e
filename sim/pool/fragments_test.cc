// Many writes of a few bytes reach a pool as few, and never change the bytes between them.
#include <random>

#include "runtime/base/coro/run_all.h"
#include "sim/pool/test_pool.h"

namespace plumeria::sim {
namespace {

constexpr std::size_t file_size = 16 << 10;

Task<Status> write_all(Process* process, std::vector<std::pair<std::uint64_t, Bytes>> parts) {
  std::vector<Task<Status>> writes;
  for (const auto& [offset, bytes] : parts) {
    writes.push_back(process->disk->write({file, offset}, SharedBytes::copy_of(bytes),
                                          process->lease, disk::Durability::retain));
  }
  co_return co_await run_all(process->node.world().executor, std::move(writes));
}

TEST(PoolFragments, SeparateBytesOfOneBlockBecomeOneWrite) {
  PoolWithStore store;
  Process& process = store.add_process();
  Bytes expected(file_size, std::byte{1});
  ASSERT_TRUE(process.run(write_all(&process, {{0, expected}})));
  std::vector<std::pair<std::uint64_t, Bytes>> parts;
  for (std::size_t at = 0; at < file_size; at += 2) {
    parts.emplace_back(at, Bytes(1, expected[at] = std::byte{2}));
  }
  std::size_t steps = 0;
  store.pool.on_change([&steps](const AppliedChange& change) { steps += change.steps.size(); });
  ASSERT_TRUE(process.run(write_all(&process, parts)));
  EXPECT_LE(steps, parts.size() / 100);
  EXPECT_EQ(process.run(process.disk->read({file, 0}, file_size)).value(), expected);
}

TEST(PoolFragments, TwoLeasesWriteBetweenEachOthersBytes) {
  for (std::uint64_t seed = 1; seed <= 30; ++seed) {
    PoolWithStore store(seed);
    std::mt19937_64 random(seed);
    Bytes expected(file_size);
    std::vector<std::pair<std::uint64_t, Bytes>> parts[3];  // Nobody writes the third.
    for (std::size_t at = 0, size; at < file_size; at += size) {
      size = std::min<std::size_t>(file_size - at, random() % 500 == 0 ? 5000 : 1 + random() % 9);
      const std::size_t owner = random() % 3;
      const auto value = static_cast<std::byte>(owner == 2 ? 0 : 1 + random() % 255);
      std::fill_n(&expected[at], size, value);
      parts[owner].emplace_back(at, Bytes(size, value));
    }
    Process &first = store.add_process(), &second = store.add_process();
    std::optional<Status> first_ended;
    first.start(write_all(&first, parts[0]), first_ended);
    ASSERT_TRUE(second.run(write_all(&second, parts[1])));
    while (!first_ended) second.run(sleep_for(second.node.world(), 10ms));
    ASSERT_TRUE(*first_ended);
    EXPECT_EQ(second.run(second.disk->read({file, 0}, file_size)).value(), expected) << seed;
  }
}

}  // namespace
}  // namespace plumeria::sim
