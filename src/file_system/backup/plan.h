// What a restore will discard and write, and whether the disk has room for it
// (docs/design/snapshots.md, "Room"). Making a plan changes nothing, and reads all that is to be
// written.
//
// Memory      64 bytes for each change.
// Threads     The executor's.
// Errors      Those of backup/compare.h.
#pragma once

#include <cstdint>
#include <vector>

#include "file_system/backup/change.h"
#include "file_system/backup/image.h"

namespace plumeria::backup {

// What a restore is to make of the live disk.
struct Goal {
  Image* snapshot = nullptr;  // recovered, and of that disk; null: no contents
  format::Superblock superblock;
  Amount incoming = {};  // of a stream that is applied on top
};

struct Plan {
  struct Write {
    disk::SegmentRange range;
    std::uint64_t cost = 0;  // bytes of space that it takes at most
  };

  std::vector<disk::SegmentRange> holes;  // They include the logs.
  std::vector<Write> writes;

  // The rest is in bytes.
  std::uint64_t cost = 0;       // of all writes
  std::uint64_t incoming = 0;   // what the stream takes
  std::uint64_t margin = 0;     // what a mount needs afterwards, and for the store's own records
  std::uint64_t kept_back = 0;  // what the store leaves out of `available` for its regions
  std::uint64_t freed = 0;      // by the holes, at least
  std::uint64_t available = 0;  // with the reserve of an interrupted restore

  // Errc::no_space, with the figures, unless it all fits.
  Status check_room() const;
};

Task<Result<Plan>> make_plan(Executor& executor, disk::VirtualDisk& disk, Goal goal);

}  // namespace plumeria::backup
