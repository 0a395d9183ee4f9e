// The life of the clerks' leases, from joining until their logs are replayed (docs/protocol.md,
// "Leases" and "The view").
//
// Invariant   A lease is recorded live in the view before the disk admits it, and admitted before
//             its clerk hears of it. One that dies is recorded expired, fenced, replayed and
//             recorded gone in this order, and only then are its locks given to others.
// Threads     The executor's.
// Ownership   Borrows everything that it is made of, which outlives the term's tasks.
// Errors      None: who cannot join is told why; a step of a death that fails is tried again, and
//             the locks stay frozen until it succeeds.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/btree_set.h>

#include <cstdint>
#include <deque>
#include <string>

#include "base/result.h"
#include "base/task.h"
#include "base/world.h"
#include "disk/disk.h"
#include "lock/messages.h"
#include "lock/view.h"
#include "lockd/groups.h"
#include "lockd/lease_table.h"
#include "lockd/members.h"
#include "lockd/server.h"
#include "lockd/term.h"

namespace plumeria::lockd {

class Leases {
 public:
  // `rearm` is called when a lease has gone.
  Leases(World world, const LockServerOptions& options, disk::VirtualDisk& disk,
         Recoverer& recoverer, Term& term, Groups& groups, Members& members, Callback rearm);

  // Those that the view has from before this term: they go on to live, or to die.
  void inherit();

  // What clerks say.
  void join(net::PeerId from, const lock::Join& join);
  void renew(LeaseNumber lease, const lock::Renew& renew);
  void leave(LeaseNumber lease);
  // It is of no use to its mount any more, or has run out.
  void end(LeaseNumber lease, std::string why);
  // It has missed a deadline, which is told again every few seconds while it lasts. Unless it has
  // an excuse it is not renewed any more. Until it has run out its clerk may use all its locks.
  void evict(LeaseNumber lease, const std::string& why);
  // A clerk speaks whose lease is not live: tells it what became of that.
  void tell_ending(net::PeerId to, LeaseNumber lease);

  // Ends those that have run out.
  void tick();
  void was_stopped() { table_.extend_all(world_.clock.now()); }  // this server itself

  bool live(LeaseNumber lease) const { return table_.live(lease); }
  Duration left(LeaseNumber lease) const { return table_.left(world_.clock.now(), lease); }
  std::uint64_t expired() const { return expired_; }
  std::uint64_t recovered() const { return recovered_; }

 private:
  lock::LeaseTerms terms() const { return {options_.lease_duration, options_.clock_ratio_milli}; }
  Task<void> take_in(net::PeerId from, lock::Join join);
  Task<Status> record_and_admit(lock::Join join);
  Task<void> shorten_recorded_duration(Duration wait);
  bool is_in_grace_period(LeaseNumber lease);
  void die(LeaseNumber lease);
  Task<void> retire(LeaseNumber lease);
  Task<void> bury(LeaseNumber lease);
  Task<Status> record_state(LeaseNumber lease, lock::LeaseState state);
  Task<Status> record_gone(LeaseNumber lease);
  Task<Status> recover(LeaseNumber lease);
  void drop(LeaseNumber lease);
  void note_ending(LeaseNumber lease, std::string why);

  World world_;
  const LockServerOptions& options_;
  disk::VirtualDisk& disk_;
  Recoverer& recoverer_;
  Term& term_;
  Groups& groups_;
  Members& members_;
  Callback rearm_;
  LeaseTable table_;
  absl::btree_set<std::uint64_t> joining_;             // instances
  absl::btree_set<LeaseNumber> unadmitted_;            // minded, but the disk may not know them
  absl::btree_map<LeaseNumber, std::string> endings_;  // why a lease is over; empty: it left
  std::deque<LeaseNumber> ended_;  // the same leases, in the order of their ends
  struct Late {
    TimePoint last_told{}, grace_period_end{};
  };
  absl::btree_map<LeaseNumber, Late> late_;
  std::uint64_t expired_ = 0, recovered_ = 0;
};

}  // namespace plumeria::lockd
