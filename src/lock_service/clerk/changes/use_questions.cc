#include "lock_service/clerk/changes/use_questions.h"

#include <algorithm>

#include "lock_service/clerk/lease/lease_client.h"
#include "lock_service/clerk/locks/locks.h"
#include "lock_service/clerk/servers/lock_servers.h"

namespace plumeria::clerk {
namespace {

// Only a repetition shows that the last holder has released the lock, so the first ones come soon.
constexpr Duration question_pause_min = 1ms, question_pause_max = 250ms;
constexpr Duration question_timeout = 60s;  // beyond the lease of a dead holder

}  // namespace

lock::FileUsers UseQuestions::users(std::uint64_t inode) const {
  return locks_.users({lock::LockClass::inode, inode});
}

Task<Result<bool>> UseQuestions::is_claimed(lock::LockName name, std::uint64_t generation) {
  const lock::UseQuestion question{name, generation, ++last_serial_};
  const std::optional<bool>& answer = answers_[{name, question.serial}];
  const std::uint64_t grant = locks_.core().fence(lock::inode_lock_of(name));
  const Duration timeout = lease_client_.join_result().lease_duration + question_timeout;
  TimePoint since = world_.clock.now(), next = since;
  for (Duration pause = question_pause_min; !answer && !lease_client_.is_over();) {
    const TimePoint now = world_.clock.now();
    if (!lease_client_.lease().usable(now)) since = now;
    if (now - since >= timeout) break;
    if (now >= next) {
      servers_.send(name, question);
      next = now + pause;
      pause = std::min(2 * pause, question_pause_max);
    }
    next_repetition_.set(next);
    co_await changed_.next();
  }
  const bool is_needed = answer.value_or(true);
  answers_.erase({name, question.serial});
  if (lease_client_.is_over()) co_return fail(lease_client_.why_over());
  if (!is_needed && locks_.core().fence(lock::inode_lock_of(name)) == grant) {
    locks_.nobody_holds(name);
  }
  co_return is_needed;
}

void UseQuestions::receive(const lock::UseAnswer& item) {
  const auto found = answers_.find({item.question.name, item.question.serial});
  if (found == answers_.end() || found->second) return;
  found->second = item.is_claimed;
  changed_.notify_all();
}

// If the lock is not held, its release may have been lost. It is then repeated, as for a try.
void UseQuestions::receive(const lock::UseQuestionForwarded& item) {
  if (lease_client_.is_over()) return;
  const lock::LockName name = item.question.name;
  if (locks_.core().held(name) == lock::Mode::none) {
    locks_.revoked({.name = name, .sequence = item.sequence, .is_try = true});
  } else if (holder_) {
    const lock::UseClaim claim{item.question, item.asker};
    holder_(item.question, [this, alive = std::weak_ptr(alive_), claim] {
      if (!alive.expired()) servers_.send(claim.question.name, claim);
    });
  }
}

}  // namespace plumeria::clerk
