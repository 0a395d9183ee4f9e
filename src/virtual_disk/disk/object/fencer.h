// Fences leases on a pool (docs/design/pool.md, "The fence on a pool"). Fences that are in progress
// together share their costly steps, because many mounts may die or leave at once.
//
// Invariant  Each fence is covered by an update of `control`, a probe and a raise of the snapshot
//            sequence that began after it had reached that step.
// Ownership  Borrows the control object.
// Threads    The executor's.
// Errors     Those of LeaseRecords. The fences that share a step also share its error.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "runtime/base/coro/run_all.h"
#include "runtime/base/coro/shared_sync.h"
#include "runtime/base/testing/fault.h"
#include "virtual_disk/disk/object/lease_records.h"
#include "virtual_disk/disk/object/sequence_raiser.h"

namespace plumeria::disk::object {

class Fencer {
 public:
  Fencer(World world, const ControlObject& control)
      : executor_(world.executor),
        store_(control.store()),
        leases_(control),
        sequence_(world, control),
        endings_(executor_, [this] { return leases_.end_admission(std::exchange(ending_, {})); }),
        retirements_(executor_, [this] { return retire(std::exchange(retiring_, {})); }) {}
  Fencer(const Fencer&) = delete;
  Fencer& operator=(const Fencer&) = delete;

  // The two halves of a fence (see LeaseRecords). All first halves replace one value by
  // compare-and-swap, so side by side they would make each other fail again and again.
  Task<Status> end_admission(LeaseNumber lease) {
    ending_.push_back(lease);
    co_return co_await endings_.sync();
  }
  Task<Status> shut_out_writers(LeaseNumber lease) {
    CO_TRY(const std::vector<std::string> keys, co_await leases_.writers_of(lease));
    if (keys.empty()) co_return Status();
    // The monitors can commit both requests together, which saves up to a second.
    std::vector<Task<Status>> requests;
    requests.push_back(leases_.blocklist(keys));
    requests.push_back(sequence_.prepare());
    CO_TRY_STATUS(co_await run_all(executor_, std::move(requests)));
    retiring_.insert(retiring_.end(), keys.begin(), keys.end());
    co_return co_await retirements_.sync();
  }

 private:
  // The records go last, so that the next fence repeats an interrupted one.
  Task<Status> retire(std::vector<std::string> keys) {
    // A placement group that has not heard of the entries yet would still accept the writes.
    if (!planted(Fault::fence_without_barrier)) CO_TRY_STATUS(co_await store_.probe());
    CO_TRY_STATUS(co_await sequence_.raise());
    co_return co_await leases_.retire(std::move(keys));
  }

  Executor& executor_;
  ObjectStore& store_;
  const LeaseRecords leases_;
  SequenceRaiser sequence_;
  std::vector<LeaseNumber> ending_;    // for the next round of `endings_`
  std::vector<std::string> retiring_;  // for the next round of `retirements_`
  SharedSync endings_, retirements_;
};

}  // namespace plumeria::disk::object
