// The shell around ClerkCore, which carries out its decisions. It exchanges messages with the lock
// servers, wakes the operations that wait for pins, and calls the handler when a lock is revoked or
// the lease is in danger. clerk/clerk.h lists the steps of a revoke.
//
// Invariant   The core's effects are carried out in order, before the call that caused them
//             returns. If the handler calls back in, they are done before the outermost call
//             returns.
// Ownership   Borrows the servers and the options. Owns the running calls of the handler.
// Threads     Every call comes from the executor.
// Errors      A wait fails with Errc::again (a refused try, or a revoke), Errc::interrupted,
//             Errc::no_lock, or the error that was given to end().
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "lock_service/clerk/clerk.h"
#include "lock_service/clerk/locks/clerk_core.h"
#include "lock_service/clerk/locks/deltas.h"
#include "lock_service/clerk/servers/lock_servers.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/result.h"

namespace plumeria::clerk {

// How a request for a pin may wait: as long as it takes; until a release of the lock begins; or not
// for another client at all (a try).
enum class WaitPolicy { always, unless_revoked, try_only };

struct LockCounts {
  std::uint64_t revokes = 0, downgrades = 0, requests = 0, local_hits = 0;  // as in ClerkStatus
};

class Locks {
 public:
  // `rearm` is called when the core's next_tick() may have changed.
  Locks(World world, const ClerkOptions& options, LockServers& servers, Callback rearm);

  void set_handler(RevokeHandler* handler) { handler_ = handler; }
  bool has_handler() const { return handler_ != nullptr; }
  const ClerkCore& core() const { return core_; }
  const LockCounts& counts() const { return counts_; }
  Deltas& deltas() { return deltas_; }
  const Deltas& deltas() const { return deltas_; }

  // These work as in ClerkCore. `request` names a wait for cancel(), or is 0. Waits and prefetches
  // require that the lease is not over.
  bool try_pin(TimePoint now, LockName name, Mode mode);
  bool try_pin_first(TimePoint now, LockName name, Mode mode);
  bool try_pin_beside(TimePoint now, LockName name) { return core_.try_pin_beside(now, name); }
  Task<Status> wait_for_pin(LockName name, Mode mode, WaitPolicy policy, std::uint64_t request);
  void cancel(std::uint64_t request);
  void weaken(LockName name);
  void unpin(LockName name, Mode mode);
  Task<std::size_t> prefetch(std::vector<LockName> names, Mode mode, Take take);
  void end_prefetches();
  void give_back(LockName name);
  void downgrade(LockName name);
  void used_unseen(LockName name) { core_.used_unseen(name); }
  void left_unused(LockName name) { core_.left_unused(name); }
  void postpone_revoke(LockName name, Duration time) { core_.postpone_revoke(now(), name, time); }
  void will_be_missed(LockName name) { core_.will_be_missed(name); }
  // Whether the exclusive grant that is held was a lock::ListenedGrant, until nobody_listens().
  bool is_listened(LockName name) const { return listened_.contains(name); }
  void nobody_listens(LockName name) { listened_.erase(name); }
  // What the grant of an inode's lock has said of other mounts, less what answers have ruled out.
  lock::FileUsers users(LockName name) const {
    const auto found = users_.find(name);
    return found == users_.end() ? lock::FileUsers() : found->second;
  }
  void nobody_holds(LockName use_lock);

  // See Clerk.
  void on_images(Clerk::OnImages callback) { images_callback_ = std::move(callback); }
  void send_images(LockName name, std::vector<lock::BlockImage> blocks);

  // Messages of the server that has the lock. Images and lock::Intact precede a grant. They are
  // kept until the next grant, and count only if that has their name and fence number.
  void keep_for_grant(const lock::Images& images) { next_images_ = images; }
  void granted(const lock::Grant& grant, bool is_listened, lock::FileUsers users = {});
  void intact(const lock::Intact& item) { last_intact_ = item; }
  void refused(const lock::Refused& refused);
  void revoked(const lock::Revoke& revoke);
  // These work as in ClerkCore. shed() also asks the handler to let go of held inodes.
  void exceeded(const lock::Exceeded& item);
  bool shed();
  // The servers have changed. Returns the held locks for the report.
  std::vector<lock::Hold> rejoin();
  // Resends all outstanding requests.
  void ask_again();
  void tick();

  // No pins are given before the first set_usable(), nor between suspend() and the next one.
  void suspend(TimePoint deadline);
  void set_usable(bool usable);
  // The lease is over, and all waits fail with `why`. lose() also tells the handler.
  void end(Error why);
  void lose(Error why, std::string_view reason);

  // See Clerk.
  void declare_unchanged(LockName name, bool retains);
  // Of the locks that were requested at least `age` ago and are not granted yet, returns the last
  // one in the order of locks.
  std::optional<LockName> greatest_awaited(Duration age) const;
  // Whether some revokes have been pending for long, and each of them may be held up by an
  // operation that is waiting for another client. Locks are taken in order, so that is possible
  // only if the clerk has long been waiting for a lock that comes after all those revoked locks.
  bool is_late_only_by_waiting() const;

  Task<void> wait_for_handler();
  void abandon_calls();

 private:
  enum class Waited { pinned, refused, blocked, exceeded, lost };
  struct Cancellable {
    LockName name;
    WaiterId waiter{};
    bool cancelled = false;
  };

  TimePoint now() const { return world_.clock.now(); }
  WaiterId queue(LockName name, Mode mode, WaitPolicy policy);
  void process();
  void carry_out(const Effect& effect);
  void finish_waiter(WaiterId id, Waited waited);
  Task<void> prepare_release(LockName name, Mode keep);
  Task<void> tell_suspended(TimePoint deadline);

  World world_;
  LockServers& servers_;
  Callback rearm_;
  LockObserver* const observer_;
  Monitor* const monitor_;
  RevokeHandler* handler_ = nullptr;
  Deltas deltas_;
  Clerk::OnImages images_callback_;
  lock::Images next_images_;  // until the next grant
  ClerkCore core_;
  Effects effects_;  // not yet carried out
  bool processing_ = false, suspended_ = false, is_abandoned_ = false;
  std::optional<Error> why_over_;
  std::string why_exceeded_;
  absl::flat_hash_map<WaiterId, Promise<Waited>> waiters_;
  absl::flat_hash_map<std::uint64_t, Cancellable> cancellable_;  // by the caller's number
  absl::flat_hash_map<PrefetchId, Promise<std::size_t>> prefetches_;
  absl::flat_hash_map<LockName, TimePoint> revoking_since_;
  absl::flat_hash_set<LockName> listened_;
  absl::flat_hash_map<LockName, lock::FileUsers> users_;  // by the held locks of inodes
  lock::Intact last_intact_;
  LockCounts counts_;
  Event handler_returned_;
  std::optional<TaskScope> calls_{std::in_place};  // of the handler
};

}  // namespace plumeria::clerk
