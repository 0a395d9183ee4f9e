// The locks of one clerk, in motion: ClerkCore decides, this part carries out. It asks and answers
// the lock servers, wakes who waits for a pin, and calls the handler when a lock goes or the lease
// is in danger ("Revoke" in clerk/clerk.h has the order).
//
// Invariant   What the core decides is carried out in that order, before the function returns that
//             brought it about; or, if the handler calls from within, before the outermost returns.
// Threads     The executor's.
// Ownership   Borrows servers and options. Owns the calls of the handler that are running.
// Errors      Of a wait: Errc::again (a refused try, or a revoke), interrupted, or what end() says.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "base/async.h"
#include "base/result.h"
#include "clerk/clerk.h"
#include "clerk/clerk_core.h"
#include "clerk/lock_servers.h"

namespace plumeria::clerk {

// What a request for a pin puts up with: any wait; any but one for a lock that is being given up;
// none for another client.
enum class Timeout { wait, unless_revoked, none };

struct LockCounts {
  std::uint64_t revokes = 0, downgrades = 0, requests = 0, local_hits = 0;  // as in ClerkStatus
};

class Locks {
 public:
  // `rearm` is called when next_tick() of the core may be another.
  Locks(World world, const ClerkOptions& options, LockServers& servers, Callback rearm);

  void set_handler(RevokeHandler* handler) { handler_ = handler; }
  bool has_handler() const { return handler_ != nullptr; }
  const ClerkCore& core() const { return core_; }
  const LockCounts& counts() const { return counts_; }

  // Pins, as ClerkCore gives them. `request` names a wait for cancel(); 0 if it has no name.
  // Requires for a wait and a prefetch: the lease is not over.
  bool try_pin(TimePoint now, LockName name, Mode mode);
  bool try_pin_first(TimePoint now, LockName name, Mode mode);
  Task<Status> wait_for_pin(LockName name, Mode mode, Timeout timeout, std::uint64_t request);
  void cancel(std::uint64_t request);
  void weaken(LockName name);
  void unpin(LockName name, Mode mode);
  Task<std::size_t> prefetch(std::vector<LockName> names, Mode mode, bool is_try);
  void end_prefetches();
  void give_back(LockName name);
  void will_be_missed(LockName name) { core_.will_be_missed(name); }

  // Messages of the server that has the lock.
  void granted(const lock::Grant& grant);
  void refused(const lock::Refused& refused);
  void revoked(const lock::Revoke& revoke);
  // The servers have changed: what is held, for the report.
  std::vector<lock::Hold> rejoin() { return core_.rejoin(); }
  // Whatever waits for a server is sent again.
  void ask_again();
  void tick();

  // The lease. No pins are given from suspend() to set_usable(), and none before the latter.
  void suspend(TimePoint deadline);
  void set_usable(bool usable);
  // It is over: everybody who waits is told why, and, if it was lost, the handler.
  void end(Error why);
  void lose(Error why, std::string_view reason);

  // See Clerk.
  Task<void> settled();
  void abandon_calls();

 private:
  enum class Waited { pinned, refused, lost };
  struct Cancellable {
    LockName name;
    WaiterId waiter{};
    bool cancelled = false;
  };

  TimePoint now() const { return world_.clock.now(); }
  WaiterId queue(LockName name, Mode mode, Timeout timeout);
  void process();
  void carry_out(const Effect& effect);
  void finish_waiter(WaiterId id, Waited waited);
  Task<void> prepare_release(LockName name, Mode keep);
  Task<void> tell_suspended(TimePoint deadline);

  World world_;
  LockServers& servers_;
  Callback rearm_;
  LockObserver* const observer_;
  RevokeHandler* handler_ = nullptr;
  ClerkCore core_;
  Effects effects_;  // not yet carried out
  bool processing_ = false, suspended_ = false, is_abandoned_ = false;
  std::optional<Error> why_over_;
  absl::flat_hash_map<WaiterId, Promise<Waited>> waiters_;
  absl::flat_hash_map<std::uint64_t, Cancellable> cancellable_;  // by the caller's number
  absl::flat_hash_map<PrefetchId, Promise<std::size_t>> prefetches_;
  LockCounts counts_;
  Event handler_returned_;
  std::optional<TaskScope> calls_{std::in_place};  // of the handler
};

}  // namespace plumeria::clerk
