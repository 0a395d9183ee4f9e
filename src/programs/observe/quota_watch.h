// Keeps a copy of the store's quotas for metrics and the dashboard. It reads the accounts from the
// disk without a lock, so it disturbs no mount and waits for none. The usage therefore includes the
// shares of mounts that are busy in a tree (docs/design/quotas.md).
//
// Ownership  Borrows the disk. It may be destroyed only when the executor has stopped.
// Threads    The executor's.
// Errors     While the disk does not answer, the values that were read last are kept.
#pragma once

#include <vector>

#include "file_system/fs/operations.h"
#include "runtime/base/coro/alarm.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/world.h"
#include "schema/stats/quota.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::observe {

stats::Quota figures_of(const fs::Quota& quota);

class QuotaWatch {
 public:
  QuotaWatch(World world, disk::VirtualDisk& disk) : world_(world), disk_(disk) {}

  // Returns what was last read. The first call starts the reading, so that a daemon which nobody
  // watches reads nothing.
  const std::vector<stats::Quota>& follow();
  // The disk is not used any more. To be called before it is closed.
  void stop() { is_stopped_ = true; }

 private:
  Task<void> read();

  const World world_;
  disk::VirtualDisk& disk_;
  std::vector<stats::Quota> quotas_;
  bool is_following_ = false, is_stopped_ = false;
  TaskScope reading_;
  Alarm alarm_{world_.executor, [this] { reading_.spawn(read()); }};
};

}  // namespace plumeria::observe
