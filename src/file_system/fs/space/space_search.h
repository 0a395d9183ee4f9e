// What a call does before it fails with ENOSPC: it has all mounts free the files that were removed,
// and the tails that were cut off, and discard their free blocks (docs/design/space.md, "The
// search for space").
//
// Locks      A search runs in the background, and callers wait for it only for a limited time. It
//            may thus need a lock whose revoke waits for such a caller.
// Threads    The executor's.
// Errors     A step that fails is skipped, and the caller then finds less space.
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

  // Repeats `attempt` while it fails with Errc::no_space, until a search that began after this call
  // has ended. Returns the last result. Requires: no lock is pinned.
  using Attempt = std::function<Task<Status>()>;
  Task<Status> retry(Attempt attempt);

  Broadcast& broadcast() { return reclaim_; }

 private:
  Task<void> search();
  Task<Status> answer();
  Task<void> answer_in_background(Promise<bool> answered);
  Task<Status> give_back(Discarder::Reach reach);

  Broadcast reclaim_{{world_, clerk_, lease_, tasks_}, reclaim_lock, [this] { return answer(); }};
  std::uint64_t searches_begun_ = 0, searches_ended_ = 0;  // One runs at a time.
  std::size_t callers_ = 0;                                // of retry()
};

}  // namespace plumeria::fs
