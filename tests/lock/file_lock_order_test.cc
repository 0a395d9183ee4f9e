// A clerk's file locks and the server's, with messages lost and repeated between them.
#include <gtest/gtest.h>

#include <utility>
#include <vector>

#include "base/seeded_random.h"
#include "clerk/file_lock_client.h"
#include "lockd/file_lock_table.h"

namespace plumeria::lock::file_lock_order_test {
namespace {

constexpr LeaseNumber lease{1}, onlooker{2};
constexpr std::uint64_t bytes = 4;

class Conversation {
 public:
  explicit Conversation(std::uint64_t seed) : random_(seed) {}

  void begin_call() {
    FileLock lock{.inode = 1, .owner = random_.below(2), .start = random_.below(bytes)};
    lock.end = lock.start + random_.below(bytes - lock.start);
    lock.mode = static_cast<Mode>(random_.below(3));
    client_.begin(TimePoint{}, FileLockKind::set, lock, random_.below(2) == 0, 0, calls_);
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
  void settle() {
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
      const FileLock lock{.inode = 1, .start = byte, .end = byte, .mode = Mode::exclusive};
      lockd::FileLockTable::Answers answers;
      table_.call(onlooker,
                  {.call = CallNumber{++looks_}, .kind = FileLockKind::test, .lock = lock},
                  answers);
      modes.push_back(answers.at(0).answer.lock.mode);
    }
    return modes;
  }

 private:
  SeededRandom random_;
  clerk::FileLockClient client_;
  clerk::FileLockClient::Messages calls_;
  lockd::FileLockTable table_;
  std::uint64_t looks_ = 0;
};

TEST(FileLockOrder, ClerkAndServerAgreeWhicheverAnswersWereLost) {
  for (std::uint64_t seed = 1; seed <= 500; ++seed) {
    Conversation conversation(seed);
    for (int round = 0; round < 5; ++round) {
      for (int call = 0; call < 4; ++call) {
        conversation.begin_call();
        conversation.exchange(seed % 3);
      }
      conversation.settle();
      ASSERT_EQ(conversation.by_the_clerk(), conversation.by_the_server()) << "seed " << seed;
    }
  }
}

}  // namespace
}  // namespace plumeria::lock::file_lock_order_test
