// Watches every change that a simulated pool applies, and checks who may still write
// (docs/design/election.md):
//
//   - An instance changes segments only while `control` records it as the writer of a lease.
//   - No change of a lease lands once the view says that it is being recovered, or is gone.
//   - A coordinator's changes land only during a recovery, and only when no former coordinator is
//     recorded as a writer. One that serves nobody, as a rollback does, needs no recovery.
//
// It reads `control` by itself, as docs/reference/format.md describes it, and asks no code under
// test.
//
// Ownership  Borrows the simulation, to which it reports violations, and the pool.
#pragma once

#include <map>
#include <string>

#include "schema/lock/view.h"
#include "sim/world/objects.h"

namespace plumeria::sim {

class PoolWriters {
 public:
  enum class Kind { segment_or_index, new_writer, other };

  PoolWriters(Simulation& simulation, SimPool& pool) : simulation_(simulation), pool_(pool) {}

  // To be called after each change. Returns what it was.
  Kind changed(const AppliedChange& change);

  // The leases of the writers that `control` records, by address.
  const std::map<std::string, lock::LeaseNumber>& recorded() const { return writers_; }
  bool is_gone(lock::LeaseNumber lease) const {
    return lease < view_.next_lease && view_.find(lease) == nullptr;
  }

 private:
  Kind read_control();
  std::string judge(const std::string& address);

  Simulation& simulation_;
  SimPool& pool_;
  lock::View view_;
  std::map<std::string, lock::LeaseNumber> writers_;  // by address
};

}  // namespace plumeria::sim
