// The interface through which the directory .snapshots of a mount lists the store's snapshots and
// reads their files. snapdir/in_process_snapshots.h implements it.
//
// Threads    The executor's.
// Errors     Those of the disk. A snapshot that is deleted while it is open fails with Errc::io.
#pragma once

#include <memory>
#include <vector>

#include "file_system/fs/operations.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::snapdir {

// The files of one snapshot. Destroy it only after close(), or with the executor stopped.
class OpenSnapshot {
 public:
  virtual ~OpenSnapshot() = default;

  // Only for operations that change nothing. Files can be read without a handle.
  virtual fs::Operations& operations() = 0;
  // Requires: no operation is running, and all pins that came with replies (fs::Covered) have been
  // dropped.
  virtual Task<void> close() = 0;
};

class SnapshotStore {
 public:
  virtual ~SnapshotStore() = default;

  // Oldest first. It is slow, because a store may measure the space of each.
  virtual Task<Result<std::vector<disk::Snapshot>>> list() = 0;
  // Asks the store, and costs no more than a read.
  virtual Task<Result<bool>> exists(disk::SnapshotId id) = 0;
  virtual Task<Result<std::unique_ptr<OpenSnapshot>>> open(disk::SnapshotId id) = 0;
};

}  // namespace plumeria::snapdir
