// Lets one mount have all other mounts do something, and wait until they have
// (docs/design/space.md, "Broadcasts"). Every mount holds the broadcast's lock shared. The sender
// takes it exclusively, and each mount answers before it releases the lock.
//
// Invariant  From start() on, this mount holds the broadcast's lock or has its guard lock pinned.
//            It has the guard lock pinned while it answers.
// Threads    The executor's.
// Errors     An answer that fails is repeated until the lease is lost.
#pragma once

#include <cstdint>
#include <functional>
#include <set>
#include <utility>

#include "file_system/fs/lease.h"

namespace plumeria::fs {

struct BroadcastUses {
  World world_;
  clerk::Clerk& clerk_;
  Lease& lease_;
  TaskScope& tasks_;
};

class Broadcast : private BroadcastUses {
 public:
  using Answer = std::function<Task<Status>()>;

  Broadcast(BroadcastUses uses, LockName lock, Answer answer)
      : BroadcastUses(uses), lock_(lock), answer_(std::move(answer)) {}

  // To be called before the mount logs anything.
  Task<Status> start();
  // Ends all waits for locks. Requires: Lease::is_stopping().
  void stop();

  // On success every other mount has given an answer that it began after this call, or has joined
  // since, or has left, or was recovered. This mount may or may not have answered.
  // Errc::unavailable if that takes too long. Requires: no other call of send() is running.
  Task<Status> send();
  // The step of a revoke of the broadcast's lock.
  Task<void> prepare_release(Mode keep);

 private:
  Task<void> take_lock();
  Task<void> give_guard_back();
  Task<Status> wait_until_none_answers(TimePoint until);
  Task<Result<Pin>> acquire(LockName name, Mode mode, bool is_try, TimePoint until);

  const LockName lock_, guard_lock_{lock_.lock_class, lock_.number + 1};
  const Answer answer_;
  Pin guard_;
  bool has_failed_ = false;           // the last send()
  std::set<std::uint64_t> requests_;  // that wait at the clerk
};

}  // namespace plumeria::fs
