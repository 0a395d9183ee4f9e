// A clerk's file locks and the server's, with messages lost and repeated between them.
#include <gtest/gtest.h>

#include <utility>
#include <vector>

#include "lock_service/clerk/file_locks/file_lock_client.h"
#include "lock_service/lockd/file_locks/file_lock_table.h"
#include "runtime/base/testing/test_random.h"

namespace plumeria::lock::file_lock_order_test {
namespace {

constexpr LeaseNumber lease{1}, onlooker{2};
constexpr std::uint64_t bytes = 4;

class Conversation {
 public:
  Conversation(std::uint64_t seed, bool is_flock, bool delegates)
      : random_(seed), is_flock_(is_flock), step_{.may_decide = delegates} {}

  void begin_call() {
    FileLock lock = lock_of(0, bytes - 1, static_cast<Mode>(random_.below(3)));
    lock.owner = random_.below(2);
    if (!is_flock_) {
      lock.start = random_.below(bytes);
      lock.end = lock.start + random_.below(bytes - lock.start);
    }
    client_.begin(FileLockKind::set, lock, random_.below(2) == 0, ++requests_, step_);
    if (random_.below(4) == 0) client_.cancel(1 + random_.below(requests_), step_);
  }
  void begin(FileLockKind kind, Mode mode) {
    client_.begin(kind, lock_of(0, bytes - 1, mode), false, 0, step_);
  }
  // Until then the clerk does not know that a flock which waits has given the old one up.
  void cancel_all() {
    for (std::uint64_t i = 1; i <= requests_; ++i) client_.cancel(i, step_);
  }
  // What is under way in both directions; `lost` of four messages are.
  void exchange(std::uint64_t lost) {
    step_.now += 1s;
    lockd::FileLockTable::Output out;
    for (const auto& message : std::exchange(step_.messages, {})) {
      if (random_.below(4) < lost) continue;
      std::visit([&](const auto& call) { table_.call(step_.now, lease, call, out); }, message);
      table_.check_invariants();
    }
    for (const auto& [to, answer] : out.answers) {
      if (random_.below(4) >= lost) client_.answered(answer, step_);
    }
    if (random_.below(4) == 0) client_.return_delegations(step_);
  }
  // One repetition, and what follows from it. Afterwards the file is not delegated.
  void run_until_quiet() {
    client_.ask_again(step_);
    do {
      exchange(0);
      client_.return_delegations(step_);
    } while (!step_.messages.empty());
  }

  std::vector<Mode> by_the_clerk() const {
    std::vector<Mode> modes(bytes, Mode::none);
    for (const FileLock& lock : client_.held()) {
      for (std::uint64_t byte = lock.start; byte <= lock.end; ++byte) modes[byte] = lock.mode;
    }
    return modes;
  }
  std::vector<Mode> by_the_server() {
    std::vector<Mode> modes;
    for (std::uint64_t byte = 0; byte < bytes; ++byte) {
      const FileLock lock = lock_of(byte, byte, Mode::exclusive);
      lockd::FileLockTable::Output out;
      table_.call(step_.now, onlooker,
                  {.call = CallNumber{++looks_}, .kind = FileLockKind::test, .lock = lock}, out);
      modes.push_back(out.answers.at(0).answer.lock.mode);
    }
    return modes;
  }

 private:
  FileLock lock_of(std::uint64_t start, std::uint64_t end, Mode mode) const {
    FileLock lock{.inode = 1, .start = start, .end = end, .mode = mode};
    lock.is_flock = is_flock_;
    return lock;
  }

  SeededRandom random_;
  const bool is_flock_;
  clerk::FileLockClient client_;
  clerk::FileLockClient::Step step_;
  lockd::FileLockTable table_;
  std::uint64_t looks_ = 0, requests_ = 0;
};

TEST(FileLockOrder, ClerkAndServerAgreeWhicheverAnswersWereLost) {
  for (std::uint64_t seed = 1; seed <= 2000; ++seed) {
    const bool is_flock = seed % 2 == 0;
    Conversation conversation(seed, is_flock, /*delegates=*/seed > 1000);
    for (int round = 0; round < 5; ++round) {
      for (int call = 0; call < 4; ++call) {
        conversation.begin_call();
        conversation.exchange(seed % 3);
      }
      if (is_flock) conversation.cancel_all();
      conversation.run_until_quiet();
      ASSERT_EQ(conversation.by_the_clerk(), conversation.by_the_server()) << "seed " << seed;
    }
  }
}

// The kernel names an open file description by its address, which the next one may get.
TEST(FileLockOrder, ADropThatWasLostDoesNotTakeALaterLockOfTheSameOwner) {
  for (std::uint64_t seed = 1; seed <= 100; ++seed) {
    Conversation conversation(seed, false, /*delegates=*/seed > 1);
    conversation.begin(FileLockKind::set, Mode::shared);
    conversation.exchange(0);
    conversation.begin(FileLockKind::drop, Mode::none);
    conversation.exchange(seed == 1 ? 4 : 2);
    conversation.begin(FileLockKind::set, Mode::exclusive);
    conversation.exchange(0);
    conversation.run_until_quiet();
    EXPECT_EQ(conversation.by_the_server(), std::vector<Mode>(bytes, Mode::exclusive)) << seed;
  }
}

}  // namespace
}  // namespace plumeria::lock::file_lock_order_test
