// Random transactions with file locks, and their checker. No two clerks that may trust their leases
// hold conflicting locks, and no lock is refused unless another owner may have had it meanwhile.
// Locks are taken in any order, so a deadlock that is never found shows as a call that never ends.
#pragma once

#include <cstdint>
#include <list>

#include "lock_service/clerk/clerk.h"
#include "sim/world/world.h"

namespace plumeria::lock_test {

class ServiceWorld;

class FileLockWorkload {
 public:
  FileLockWorkload(ServiceWorld& world, sim::RandomStream& random)
      : world_(world), random_(random) {}

  // A new owner on this client takes some locks, holds them a while, and releases them.
  Task<void> transact(int client);

 private:
  // A lock from the beginning of its call to the end of its release, or of its lease.
  struct TrackedLock {
    int client = 0;
    lock::LeaseNumber lease{};
    lock::FileLock lock;
    bool is_held = false;
    bool is_contested = false;  // A conflicting lock has existed at the same time.
  };

  lock::FileLock choose_lock(int client, std::uint64_t owner, bool is_flock);
  TrackedLock& track(int client, const lock::FileLock& lock);
  Task<Status> take(TrackedLock* tracked);
  bool is_current(const TrackedLock& tracked);
  void check_exclusion(const TrackedLock& tracked);

  ServiceWorld& world_;
  sim::RandomStream& random_;
  std::list<TrackedLock> tracked_;
  std::uint64_t last_number_ = 0;  // of owners and requests
};

}  // namespace plumeria::lock_test
