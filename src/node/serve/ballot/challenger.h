// A candidate's part in the ballot against a coordinator that still beats (docs/design/election.md,
// "The ballot"). One object serves for one term of that coordinator.
//
// The *ballot* replaces a coordinator that still updates the view, if a *challenger* can fence
// while it cannot, or is reached by the clerks of more machines. A challenger that the coordinator
// has *invited* also wins a tie, and so does a permanent one against a provisional coordinator.
//
// Ownership  Borrows all constructor arguments.
// Threads    The executor's.
// Errors     None. A challenger that cannot use the ballot does not win.
#pragma once

#include "node/serve/ballot/electorate.h"
#include "node/serve/candidate.h"
#include "schema/lock/view.h"
#include "virtual_disk/disk/prober.h"

namespace plumeria::serve {

class Challenger {
 public:
  Challenger(World world, disk::VirtualDisk& disk, disk::Prober& prober, Electorate& electorate,
             const CandidateOptions& options, lock::LeaseNumber term)
      : world_(world),
        disk_(disk),
        prober_(prober),
        electorate_(electorate),
        options_(options),
        term_(term) {}

  // The lease of the coordinator that is challenged.
  lock::LeaseNumber term() const { return term_; }
  // To be called after each reading of the view. The candidate takes part in the ballot if it is
  // invited, if it `has_cause`, as when it is cut off from the coordinator, or if it
  // `has_precedence`, and so wins a tie. Returns whether it has won, and so is to claim the store.
  Task<bool> step(const lock::View& view, bool has_cause, bool has_precedence);

 private:
  static constexpr TimePoint never = TimePoint::max();

  bool is_better(const lock::View& view, std::uint32_t machines_to_win) const;

  World world_;
  disk::VirtualDisk& disk_;
  disk::Prober& prober_;
  Electorate& electorate_;
  const CandidateOptions& options_;
  const lock::LeaseNumber term_;
  TimePoint stepped_at_{}, misses_disk_since_ = never, better_since_ = never;
};

}  // namespace plumeria::serve
