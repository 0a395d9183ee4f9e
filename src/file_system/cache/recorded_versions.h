// A mount's access to the version table (wal/version_table.h). That table records the version of
// each metadata block a second time, so that a reader notices if the disk has lost a write of the
// block.
//
// The table is normally read and written together with the blocks, under their locks. On a
// write-through disk that would double the cost of each hand-over. There the entries are written in
// batches, and pages of the table are cached for a second.
//
// Ownership  Borrows the disk.
// Threads    The executor's.
// Errors     Writes of entries may fail unnoticed, as on a full disk. The old entries stay true.
#pragma once

#include <cstdint>
#include <map>
#include <vector>

#include "file_system/wal/version_table.h"
#include "runtime/base/coro/async.h"

namespace plumeria::cache {

class RecordedVersions {
 public:
  RecordedVersions(World world, disk::VirtualDisk& disk, lock::LeaseNumber lease)
      : world_(world), disk_(disk), lease_(lease), writing_batch_(world.executor) {}

  // Returns the lowest version that each of `count` consecutive blocks may have. A block that is
  // read with a lower one has lost a write.
  Task<Result<std::vector<std::uint64_t>>> read(format::BlockId first, std::uint64_t count);
  // Runs `writes`, which put blocks of these versions in place, and records the versions. Requires:
  // the blocks' log records are durable, or the disk is write-through.
  Task<Status> record(wal::Versions versions, Task<Status> writes);
  // Writes the entries that record() has held back.
  Task<void> write_batch();

 private:
  World world_;
  disk::VirtualDisk& disk_;
  const lock::LeaseNumber lease_;
  wal::Versions batch_;
  Mutex writing_batch_;
  std::map<format::BlockId, std::vector<std::uint64_t>> pages_;  // by their first block
  TimePoint pages_expire_at_ = TimePoint::min();
};

}  // namespace plumeria::cache
