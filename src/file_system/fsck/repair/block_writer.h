// Writes metadata blocks for a repair, such that an interruption never loses an intact block.
//
// A change to an intact block goes through the repair's log first, like any change by a mount. If a
// power cut tears the block in place, the log has its image. A block that is damaged or unused is
// overwritten directly.
//
// Ownership   Borrows the disk, the log and the observer.
// Errors      Errc::interrupted if the observer asks to stop, and those of the disk. After an error
//             no further call is allowed.
#pragma once

#include <cstdint>
#include <map>

#include "file_system/fsck/scan/observer.h"
#include "file_system/wal/log.h"
#include "runtime/base/bytes.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "schema/format/block.h"
#include "schema/format/geometry.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::fsck {

class BlockWriter {
 public:
  // Up to so many changes between two calls of sync() are one record, and so are atomic.
  static constexpr std::size_t changes_max = 60;

  BlockWriter(disk::VirtualDisk& disk, format::Geometry geometry, wal::Log& log,
              lock::LeaseNumber lease, Observer* observer)
      : disk_(disk), geometry_(geometry), log_(log), lease_(lease), observer_(observer) {}

  // Changes an intact block through the log. `block` carries the version that is on the disk, and
  // gets the next one. Changes are collected, so a read of the disk may miss this one until sync().
  // Requires: at most one change of a block between two calls of sync().
  Task<Status> change(format::BlockId id, Bytes block);
  // Overwrites a damaged or unused block directly. The caller gives it a version above any that the
  // block is known to have had.
  Task<Status> replace(format::BlockId id, Bytes block);
  // Overwrites bytes of a file.
  Task<Status> write_data(disk::Address to, Bytes bytes);
  // Frees the space of a whole segment.
  Task<Status> discard(std::uint64_t segment);
  // Makes everything written so far durable in place.
  Task<Status> sync();

  std::uint64_t written() const { return written_; }  // blocks

 private:
  Task<Status> commit();
  Task<Status> write(format::BlockId id, Bytes block);
  Status go_on() const;

  disk::VirtualDisk& disk_;
  const format::Geometry geometry_;
  wal::Log& log_;
  const lock::LeaseNumber lease_;
  Observer* const observer_;
  std::map<format::BlockId, Bytes> changes_;  // not in the log yet
  bool unflushed_ = false;
  std::uint64_t written_ = 0;
};

}  // namespace plumeria::fsck
