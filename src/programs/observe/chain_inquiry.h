// Follows the chain of waits from one lock, by asking the lock servers and, through the
// coordinator, the mounts.
//
// Bounds     It takes no lock. It waits for no mount longer than the coordinator does, and stops
//            following the chain after a few locks or seconds.
// Threads    The executor's.
// Errors     They end the chain, and are in its member `trouble`.
#pragma once

#include <string>

#include "programs/observe/mount/lock_service_client.h"
#include "schema/lock/lease.h"
#include "schema/lock/name.h"
#include "schema/stats/wait_chain.h"

namespace plumeria::observe {

struct ChainInquiry {
  LockServiceClient& lock_service;
  lock::LockName first;
  std::string path;               // of `first`
  lock::LeaseNumber own_lease{};  // Its waiting calls are listed even if it is no party.
  bool refresh = false;           // The mounts report anew, instead of up to a second ago.
};

Task<stats::WaitChain> follow_chain(const Clock& clock, ChainInquiry inquiry);

}  // namespace plumeria::observe
