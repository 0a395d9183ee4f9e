// Tracks which clerks have reported their locks to a lock server after the servers have changed
// (docs/design/lock-servers.md, "Restart and rebuild"). A pure state machine.
//
// Every lease that is not gone reports in each epoch. A server that gains a lock group in some
// epoch grants only proven locks (LockTable::prove()) in it until complete() is true in that epoch
// or a later one.
#pragma once

#include <absl/container/btree_map.h>

#include <cstdint>
#include <vector>

#include "runtime/base/time.h"
#include "schema/lock/lease.h"
#include "schema/lock/view.h"

namespace plumeria::lockd {

using lock::Epoch;
using lock::LeaseNumber;

class ReportTable {
 public:
  // A lease whose report is not complete after `timeout` is due().
  explicit ReportTable(Duration timeout) : timeout_(timeout) {}

  // Starts collecting the reports of `epoch`.
  void begin(TimePoint now, Epoch epoch);
  // Adds a lease that joined in this epoch, and so has nothing to report. Requires:
  // !contains(lease).
  void add_new(LeaseNumber lease);
  // Adds a lease that may hold anything. If it is in the table already, it stays as it is.
  void add(TimePoint now, LeaseNumber lease, bool dying);
  // The lease is over, and reports no more. If its report is missing, complete() waits for gone().
  void dying(LeaseNumber lease);
  void revive(LeaseNumber lease);  // Undoes dying().
  void gone(LeaseNumber lease);

  // What to do with a page of a report. `accept`: take its content; `acknowledge`: tell the clerk
  // that it came.
  struct Page {
    bool accept = false, acknowledge = false;
  };
  // Pages count from 0 in each epoch, and are accepted only in order. A repeated page is only
  // acknowledged. One that comes too early, or from a lease that is not live, is ignored.
  Page report(LeaseNumber lease, std::uint32_t page, bool last);
  // Restarts the timeout of one lease.
  void extend(TimePoint now, LeaseNumber lease) { leases_.at(lease).due = now + timeout_; }
  // The epoch of the lease's last complete report, or Epoch::none. Its locks are known in all
  // groups that this server had in that epoch.
  Epoch known(LeaseNumber lease) const;
  // True when every lease has reported or is gone.
  bool complete() const { return missing_ == 0; }
  std::size_t missing() const { return missing_; }

  bool contains(LeaseNumber lease) const { return leases_.contains(lease); }
  bool live(LeaseNumber lease) const;
  std::vector<LeaseNumber> leases() const;
  // Live leases that have been silent too long.
  std::vector<LeaseNumber> due(TimePoint now) const;
  // Restarts all timeouts, after this server was itself stopped.
  void extend_all(TimePoint now);

  // Aborts if an invariant is broken.
  void check_invariants() const;

 private:
  struct State {
    bool dying = false;
    Epoch known{};
    std::uint32_t next_page = 0;
    TimePoint due{};
  };
  absl::btree_map<LeaseNumber, State> leases_;
  Epoch epoch_{};
  Duration timeout_;
  std::size_t missing_ = 0;  // leases whose `known` is not `epoch_`
};

}  // namespace plumeria::lockd
