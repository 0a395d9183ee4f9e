// Replays the logs of dead mounts for a coordinator, and counts the replays for status reports.
//
// Several logs are replayed side by side, because a replay mostly waits for the disk. To each, the
// others are like living mounts: they write only blocks whose locks their own leases hold.
//
// Ownership  Borrows the world and the disk.
// Threads    The executor's.
// Errors     Those of recovery/replay.h. They are logged here, and the caller retries.
#pragma once

#include <cstdint>
#include <string>

#include "file_system/recovery/replay.h"
#include "node/serve/server.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "runtime/base/world.h"
#include "schema/format/geometry.h"
#include "schema/lock/lease.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::serve {

class Replayer {
 public:
  Replayer(World world, disk::VirtualDisk& disk, std::uint64_t log_size, format::Geometry geometry);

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
  Semaphore permits_;           // one for each replay that may run
  std::size_t unfinished_ = 0;  // replays that run or wait
  ServerStatus counters_;
};

// One line for the operator.
std::string summary(const recovery::ReplayReport& report);

}  // namespace plumeria::serve
