// Replays the log of one dead mount for a coordinator, and counts the replays for status reports.
//
// Ownership  Borrows the world and the disk.
// Threads    The executor's.
// Errors     Those of recovery/replay.h. They are logged here, and the caller retries.
#pragma once

#include <cstdint>
#include <string>

#include "base/async.h"
#include "base/result.h"
#include "base/task.h"
#include "base/world.h"
#include "disk/disk.h"
#include "format/geometry.h"
#include "lock/lease.h"
#include "recovery/replay.h"
#include "serve/server.h"

namespace plumeria::serve {

class Replayer {
 public:
  Replayer(World world, disk::VirtualDisk& disk, std::uint64_t log_size, format::Geometry geometry)
      : world_(world), disk_(disk), log_size_(log_size), geometry_(geometry) {}

  // Replays and trims the log in `slot`, writing under the lease `own`. `was_alone`: no other mount
  // has written since `dead` began. Requires: `dead` is fenced.
  Task<Status> recover(lock::LeaseNumber dead, std::uint32_t slot, lock::LeaseNumber own,
                       bool was_alone);
  // Only the members about replays of dead mounts are set.
  const ServerStatus& counters() const { return counters_; }

 private:
  World world_;
  disk::VirtualDisk& disk_;
  const std::uint64_t log_size_;
  const format::Geometry geometry_;
  Mutex replaying_{world_.executor};  // One replay at a time: each may hold a whole log in memory.
  ServerStatus counters_;
};

// One line for the operator.
std::string summary(const recovery::ReplayReport& report);

}  // namespace plumeria::serve
