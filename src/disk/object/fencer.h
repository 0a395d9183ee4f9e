// Fences leases on a pool (docs/design/pool.md, "The fence on a pool"). Fences that are in progress
// together share their costly steps, because many mounts may die or leave at once.
//
// Invariant  Each fence is covered by an update of `control`, and by a probe, that began after it
//            had reached that step.
// Ownership  Borrows the control object.
// Threads    The executor's.
// Errors     Those of LeaseRecords. The fences that share a step also share its error.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "base/coro/shared_sync.h"
#include "disk/object/lease_records.h"

namespace plumeria::disk::object {

class Fencer {
 public:
  Fencer(Executor& executor, const ControlObject& control)
      : leases_(control),
        endings_(executor, [this] { return leases_.end_admission(std::exchange(ending_, {})); }),
        retirements_(executor, [this] { return leases_.retire(std::exchange(retiring_, {})); }) {}
  Fencer(const Fencer&) = delete;
  Fencer& operator=(const Fencer&) = delete;

  // The two halves of a fence (see LeaseRecords). All first halves replace one value by
  // compare-and-swap, so side by side they would make each other fail again and again.
  Task<Status> end_admission(LeaseNumber lease) {
    ending_.push_back(lease);
    co_return co_await endings_.sync();
  }
  Task<Status> shut_out_writers(LeaseNumber lease) {
    CO_TRY(const std::vector<std::string> keys, co_await leases_.blocklist_writers(lease));
    if (keys.empty()) co_return Status();
    retiring_.insert(retiring_.end(), keys.begin(), keys.end());
    co_return co_await retirements_.sync();
  }

 private:
  const LeaseRecords leases_;
  std::vector<LeaseNumber> ending_;    // for the next round of `endings_`
  std::vector<std::string> retiring_;  // for the next round of `retirements_`
  SharedSync endings_, retirements_;
};

}  // namespace plumeria::disk::object
