// The beat of an elected coordinator: it rewrites the view again and again, which shows candidates
// that it lives, and shows itself that it has not been replaced (docs/design/election.md).
//
// Invariant   A renewal is answered only after a compare-and-swap that began after the renewal
//             came. A successor's claim is later than that, and so is the lease duration that it
//             waits.
// Ownership   Borrows the term, whose tasks it uses. Outlives these tasks.
// Threads     Every call comes from the executor.
// Errors      None. The renewals that waited for a failed beat are dropped; their clerks retry.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/functional/any_invocable.h>

#include "lock_service/lockd/election/term.h"
#include "runtime/base/coro/alarm.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/world.h"
#include "schema/lock/lease.h"

namespace plumeria::lockd {

class Beat {
 public:
  struct Handlers {
    // The renewal that was sent at `sent` may be answered now.
    absl::AnyInvocable<void(LeaseNumber, TimePoint sent)> confirmed;
    // A beat has succeeded while is_recent() was false.
    Callback gap_ended;
  };

  Beat(World world, Term& term, Duration lease_duration, Handlers handlers);

  // Beats until the term is over. Requires: the term has just been won.
  void start();
  // From the next beat on, the view says whether this coordinator has trouble reaching or fencing
  // the disk (lock::Coordinator::misses_disk), so that a challenger may take over.
  void publish(bool misses_disk) { misses_disk_ = misses_disk; }
  bool says_it_misses_disk() const { return misses_disk_; }
  // How long the beat in flight has taken so far; zero if there is none.
  Duration age() const { return is_writing_ ? world_.clock.now() - begun_at_ : Duration(); }
  // Beats soon, and then confirms the renewal.
  void confirm(LeaseNumber lease, TimePoint sent);
  // Whether a beat has succeeded within a quarter of a lease duration. If not, this process may be
  // cut off, and the silence of a clerk says nothing about that clerk.
  bool is_recent() const { return world_.clock.now() - succeeded_at_ <= lease_duration_ / 4; }

 private:
  void schedule();
  Task<void> write();

  World world_;
  Term& term_;
  const Duration lease_duration_;
  Handlers handlers_;
  absl::btree_map<LeaseNumber, TimePoint> waiting_;  // for the next beat: each lease's newest
  TimePoint begun_at_{}, succeeded_at_{};
  bool is_writing_ = false, is_failing_ = false;
  bool misses_disk_ = false;
  Alarm alarm_;
};

}  // namespace plumeria::lockd
