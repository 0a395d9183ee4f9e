// Fences leases of a store on a pool (docs/design/pool.md, "The fence on a pool"). A fence has
// these steps:
//
//   1. End the lease's admission in the object `control`, so that it can get no further writer.
//   2. Put the lease's writers, which are Ceph client instances, on Ceph's blocklist.
//   3. Probe: read in every placement group, which makes every OSD learn of the blocklist entries.
//   4. Raise the snapshot sequence, in case the blocklist is cleared (sequence_raiser.h).
//   5. Remove the records of the writers from `control`.
//
// Many mounts may die or leave at once. So concurrent fences share one run of step 1, and one run
// of steps 3 to 5.
//
// Invariant  A fence shares only a run that begins after the fence has reached that step.
// Ownership  Borrows the control object.
// Threads    The executor's.
// Errors     Those of LeaseRecords and SequenceRaiser. Fences that share a run also share its
//            error.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "runtime/base/coro/run_all.h"
#include "runtime/base/coro/shared_sync.h"
#include "runtime/base/testing/fault.h"
#include "virtual_disk/disk/object/control/lease_records.h"
#include "virtual_disk/disk/object/fence/sequence_raiser.h"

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

  // end_admission() is step 1, and shut_out_writers() is the rest. Step 1 replaces one value by
  // compare-and-swap, so concurrent fences that did not share it would keep making each other fail.
  Task<Status> end_admission(LeaseNumber lease) {
    ending_.push_back(lease);
    co_return co_await endings_.sync();
  }
  Task<Status> shut_out_writers(LeaseNumber lease) {
    CO_TRY(const std::vector<std::string> keys, co_await leases_.writers_of(lease));
    if (keys.empty()) co_return Status();
    // Ask for the snapshot ids of step 4 together with the blocklist entries. The monitors can then
    // commit both at once, which saves up to a second.
    std::vector<Task<Status>> requests;
    requests.push_back(leases_.blocklist(keys));
    requests.push_back(sequence_.prepare());
    CO_TRY_STATUS(co_await run_all(executor_, std::move(requests)));
    retiring_.insert(retiring_.end(), keys.begin(), keys.end());
    co_return co_await retirements_.sync();
  }

 private:
  // Steps 3 to 5. The records are removed last, so that the next fence finds them and repeats the
  // steps if this one is interrupted.
  Task<Status> retire(std::vector<std::string> keys) {
    // A placement group that has not heard of the blocklist entries would still accept the writes.
    if (!planted(Fault::fence_without_barrier)) CO_TRY_STATUS(co_await store_.probe());
    CO_TRY_STATUS(co_await sequence_.raise());
    co_return co_await leases_.retire(std::move(keys));
  }

  Executor& executor_;
  ObjectStore& store_;
  const LeaseRecords leases_;
  SequenceRaiser sequence_;
  std::vector<LeaseNumber> ending_;    // the leases for the next run of step 1
  std::vector<std::string> retiring_;  // the writers' keys for the next run of steps 3 to 5
  SharedSync endings_, retirements_;
};

}  // namespace plumeria::disk::object
