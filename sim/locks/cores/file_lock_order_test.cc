// A clerk's file locks and the server's, with messages lost and repeated between them.
#include <gtest/gtest.h>

#include <utility>
#include <vector>

#include "base/testing/test_random.h"
#include "clerk/file_locks/file_lock_client.h"
#include "lockd/file_locks/file_lock_table.h"

namespace plumeria::lock::file_lock_order_test {
namespace {

constexpr LeaseNumber lease{1}, onlooker{2};
constexpr std::uint64_t bytes = 4;

class Conversation {
 public:
  Conversation(std::uint64_t seed, bool is_flock) : random_(seed), is_flock_(is_flock) {}

  void begin_call() {
    FileLock lock = lock_of(0, bytes - 1, static_cast<Mode>(random_.below(3)));
    lock.owner = random_.below(2);
    if (!is_flock_) {
      lock.start = random_.below(bytes);
      lock.end = lock.start + random_.below(bytes - lock.start);
    }
    client_.begin(TimePoint{}, FileLockKind::set, lock, random_.below(2) == 0, ++requests_, calls_);
    if (random_.below(4) == 0) client_.cancel(TimePoint{}, 1 + random_.below(requests_), calls_);
  }
  void begin(FileLockKind kind, Mode mode) {
    client_.begin(TimePoint{}, kind, lock_of(0, bytes - 1, mode), false, 0, calls_);
  }
  // Until then the clerk does not know that a flock which waits has given the old one up.
  void cancel_all() {
    for (std::uint64_t i = 1; i <= requests_; ++i) client_.cancel(TimePoint{}, i, calls_);
  }
  // What is under way in both directions; `lost` of four messages are.
  void exchange(std::uint64_t lost) {
    lockd::FileLockTable::Answers answers;
    for (const FileLockCall& call : std::exchange(calls_, {})) {
      if (random_.below(4) >= lost) table_.call(lease, call, answers);
    }
    for (const auto& [to, answer] : answers) {
      if (random_.below(4) >= lost) (void)client_.answered(answer, calls_);
    }
  }
  // One repetition, and what follows from it.
  void run_until_quiet() {
    client_.ask_again(TimePoint{}, calls_);
    while (!calls_.empty()) exchange(0);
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
      lockd::FileLockTable::Answers answers;
      table_.call(onlooker,
                  {.call = CallNumber{++looks_}, .kind = FileLockKind::test, .lock = lock},
                  answers);
      modes.push_back(answers.at(0).answer.lock.mode);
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
  clerk::FileLockClient::Messages calls_;
  lockd::FileLockTable table_;
  std::uint64_t looks_ = 0, requests_ = 0;
};

TEST(FileLockOrder, ClerkAndServerAgreeWhicheverAnswersWereLost) {
  for (std::uint64_t seed = 1; seed <= 1000; ++seed) {
    const bool is_flock = seed % 2 == 0;
    Conversation conversation(seed, is_flock);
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
  Conversation conversation(1, false);
  conversation.begin(FileLockKind::set, Mode::shared);
  conversation.exchange(0);
  conversation.begin(FileLockKind::drop, Mode::none);
  conversation.exchange(4);
  conversation.begin(FileLockKind::set, Mode::exclusive);
  conversation.exchange(0);
  conversation.run_until_quiet();
  EXPECT_EQ(conversation.by_the_server(), std::vector<Mode>(bytes, Mode::exclusive));
}

}  // namespace
}  // namespace plumeria::lock::file_lock_order_test
