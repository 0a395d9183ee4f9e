// Asks a disk for its space once a second. A daemon's status shows the last answer, so that it
// never waits for the disk. The log says when the store becomes nearly full, and when that is over.
// For metrics it can also follow the snapshots, less often.
//
// Ownership  Borrows the disk. It may be destroyed only when the executor has stopped, or the disk
//            has answered all calls.
// Threads    The executor's.
// Errors     While the disk does not answer, the values that were read last are kept.
#pragma once

#include <optional>
#include <string>

#include "runtime/base/coro/alarm.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/world.h"
#include "virtual_disk/disk/disk.h"
#include "virtual_disk/disk/space.h"

namespace plumeria::observe {

class SpaceWatch {
 public:
  // `store` names the store in the log.
  SpaceWatch(World world, disk::VirtualDisk& disk, std::string store);

  void follow_snapshots() { asking_.spawn(list_snapshots()); }
  // The disk is not asked any more. To be called before it is closed.
  void stop();
  // Nothing before the first answer.
  const std::optional<disk::Space>& space() const { return space_; }
  // Nothing if no snapshot is known.
  std::optional<Duration> last_snapshot_age() const;

 private:
  Task<void> ask();
  Task<void> list_snapshots();
  void report_change(disk::Space space);

  const World world_;
  disk::VirtualDisk& disk_;
  const std::string store_;
  std::optional<disk::Space> space_;
  std::optional<WallTime> last_snapshot_;
  bool has_warned_ = false, is_stopped_ = false;
  Alarm alarm_;
  Alarm next_listing_{world_.executor, [this] { follow_snapshots(); }};
  TaskScope asking_;
};

}  // namespace plumeria::observe
