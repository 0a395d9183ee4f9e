// The table of access times on the disk (docs/reference/format.md, "Access times"). It has two
// copies and no log: each entry has a checksum of its own, and no power cut tears one.
//
// Invariant   An entry that neither copy has intact reads as lock::AccessTime::lost, with the
//             present time. Only if both are zeros does it read as never written.
// Threads     The executor's.
// Errors      Those of the disk. A copy whose read gives Errc::io or Errc::corrupt counts as
//             damaged.
#pragma once

#include <array>
#include <cstdint>

#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "runtime/base/world.h"
#include "schema/format/layout.h"
#include "schema/lock/access.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::lockd {

constexpr std::array access_segments{disk::Segment{format::access_segment},
                                     disk::Segment{format::spare_access_segment}};

struct StoredAccessPage {
  std::uint64_t number = 0;
  std::array<lock::AccessTime, lock::accesses_per_page> entries{};
  bool is_damaged = false;  // A copy is in a state that no crash leaves.
  bool has_lost = false;    // An entry has become lock::AccessTime::lost by this read.
};

// `now` is the store's time.
Task<Result<StoredAccessPage>> read_access_page(Executor& executor, disk::VirtualDisk& disk,
                                                std::uint64_t number, WallTime now);
// Writes both copies. They are durable after a flush of `access_segments`. Borrows the page.
Task<Status> write_access_page(Executor& executor, disk::VirtualDisk& disk,
                               const StoredAccessPage& page, lock::LeaseNumber lease);

}  // namespace plumeria::lockd
