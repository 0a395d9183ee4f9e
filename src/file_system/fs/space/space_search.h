// The last thing that a call tries before it fails with ENOSPC (docs/design/space.md, "The search
// for space").
//
// Removing or truncating a file gives its space back to the disk only later, and possibly on
// another mount. A *search* makes that happen now. It has every mount free its removed files and
// the data that truncations have left behind the ends of files, and discard its free blocks. This
// class runs the searches of this mount, and answers those of the others.
//
// Locks      A search runs in a task of its own, and a caller waits for it for 45 s at most. So
//            there is no deadlock if the search needs a lock whose revoke is waiting for that
//            caller.
// Ownership  Borrows all of SpaceSearchUses.
// Threads    The executor's.
// Errors     A search does not fail. A step that fails is skipped, and the caller then finds less
//            space.
#pragma once

#include <cstdint>
#include <functional>

#include "file_system/fs/alloc/discarder.h"
#include "file_system/fs/data/commit/write_back.h"
#include "file_system/fs/orphans/orphans.h"

namespace plumeria::fs {

struct SpaceSearchUses {
  World world_;
  disk::VirtualDisk& disk_;
  clerk::Clerk& clerk_;
  Lease& lease_;
  TaskScope& tasks_;
  Discarder& discarder_;
  Orphans& orphans_;
  WriteBack& write_back_;
};

class SpaceSearch : private SpaceSearchUses {
 public:
  explicit SpaceSearch(SpaceSearchUses uses) : SpaceSearchUses(uses) {}

  // Tries to reserve space, and fails with Errc::no_space if there is too little.
  using Attempt = std::function<Task<Status>()>;
  // Starts a search, and repeats `attempt` at short intervals while that runs. Returns the first
  // result other than Errc::no_space. It gives up with Errc::no_space when a whole search has run
  // since this call began, or the time is over. Callers share searches. Requires: no lock is
  // pinned.
  Task<Status> retry(Attempt attempt);

  // The broadcast by which searches reach all mounts. The owner of this object starts and stops it,
  // and passes it the revokes of its lock.
  Broadcast& broadcast() { return reclaim_; }

 private:
  Task<void> search();
  Task<Status> answer();
  Task<void> answer_in_background(Promise<bool> answered);
  Task<Status> give_back(Discarder::Reach reach);

  Broadcast reclaim_{{world_, clerk_, lease_, tasks_}, reclaim_lock, [this] { return answer(); }};
  std::uint64_t searches_begun_ = 0, searches_ended_ = 0;  // At most one search runs at a time.
  std::size_t callers_ = 0;                                // calls of retry() that are waiting
};

}  // namespace plumeria::fs
