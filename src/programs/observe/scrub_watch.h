// Keeps a copy of the result of the store's last scrub, so that a daemon's status and metrics never
// wait for the disk.
//
// Ownership  Borrows the disk. It may be destroyed only when the executor has stopped.
// Threads    The executor's.
// Errors     While the disk does not answer, the values that were read last are kept.
#pragma once

#include <optional>

#include "programs/admin/questions.h"
#include "programs/admin/scrub_result.h"
#include "runtime/base/coro/alarm.h"
#include "runtime/base/world.h"

namespace plumeria::observe {

class ScrubWatch {
 public:
  explicit ScrubWatch(World world) : world_(world) {}

  void start(disk::VirtualDisk& disk);
  // The disk is not used any more. To be called before it is closed.
  void stop() { disk_ = nullptr; }
  const std::optional<admin::ScrubResult>& last() const { return last_; }
  // For the daemon that holds the store: writes the result there.
  Task<Result<admin::Nothing>> record(admin::ScrubResult result, lock::LeaseNumber lease);

 private:
  Task<void> read();

  const World world_;
  disk::VirtualDisk* disk_ = nullptr;
  std::optional<admin::ScrubResult> last_;
  TaskScope reading_;
  Alarm alarm_{world_.executor, [this] { reading_.spawn(read()); }};
};

}  // namespace plumeria::observe
