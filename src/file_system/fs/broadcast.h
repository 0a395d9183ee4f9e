// Lets one mount have all other mounts do something, and wait until they have
// (docs/design/space.md, "Broadcasts"). Every mount holds the broadcast's lock shared. The sender
// takes it exclusively, and each mount answers before it releases the lock.
//
// A mount that has released the lock for one sender cannot be reached by the next until it has the
// lock again. It holds a second lock, the *guard lock*, shared during that time. A sender first
// waits until it can take the guard lock exclusively, so that it misses no mount.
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
  // What this mount does when another one sends the broadcast.
  using Answer = std::function<Task<Status>()>;

  Broadcast(BroadcastUses uses, LockName lock, Answer answer)
      : BroadcastUses(uses), lock_(lock), answer_(std::move(answer)) {}

  // Makes this mount a receiver of the broadcast. To be called before the mount logs anything.
  Task<Status> start();
  // Ends all waits for locks. Requires: Lease::is_stopping().
  void stop();

  // On success every other mount has given an answer that it began after this call, or has joined
  // since, or has left, or was recovered. This mount may or may not have answered.
  // Errc::unavailable if that takes too long. Requires: no other call of send() is running.
  Task<Status> send();
  // To be called when the broadcast's lock is revoked, before its release. Runs the answer, unless
  // the lock is only downgraded, which `keep` tells.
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
