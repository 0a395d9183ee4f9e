// Whose locks a lock server knows, and for whom it still waits after the servers have changed
// (docs/protocol.md, "Restart and rebuild"). A pure state machine.
//
// Every lease that is not gone reports in each epoch. A server grants nothing in a group that it
// has got in an epoch before complete() in this epoch or a later one.
#pragma once

#include <absl/container/btree_map.h>

#include <cstdint>
#include <vector>

#include "base/time.h"
#include "lock/lease.h"
#include "lock/view.h"

namespace plumeria::lockd {

using lock::Epoch;
using lock::LeaseNumber;

class ReportTable {
 public:
  // Who reports nothing for so long is due().
  explicit ReportTable(Duration timeout) : timeout_(timeout) {}

  // From now on `epoch` is reported.
  void begin(TimePoint now, Epoch epoch);
  // A lease that has joined in this epoch, so that nothing of it is unknown; or one that may hold
  // anything. One that is known already stays as it is.
  void add_new(LeaseNumber lease);
  void add(TimePoint now, LeaseNumber lease, bool dying);
  void dying(LeaseNumber lease);   // It reports no more, and counts as unknown until it is gone.
  void revive(LeaseNumber lease);  // Undoes dying().
  void gone(LeaseNumber lease);

  // A page of a report. `accept`: take its content; `acknowledge`: tell the clerk that it came.
  struct Page {
    bool accept = false, acknowledge = false;
  };
  Page report(TimePoint now, LeaseNumber lease, std::uint32_t page, bool last);
  // What it held in groups that were here in this epoch has been reported, and is known since.
  Epoch known(LeaseNumber lease) const;
  // True when every lease has reported or is gone.
  bool complete() const { return missing_ == 0; }

  bool contains(LeaseNumber lease) const { return leases_.contains(lease); }
  bool live(LeaseNumber lease) const;
  std::vector<LeaseNumber> leases() const;
  // Live leases that have been silent too long.
  std::vector<LeaseNumber> due(TimePoint now) const;
  // This server was stopped itself.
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
