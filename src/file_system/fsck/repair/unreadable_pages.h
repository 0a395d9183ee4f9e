// Gives up the pages of metadata that the disk keeps refusing to read. They are overwritten with
// noise, which the other steps of a repair treat like any damaged block.
//
// Threads  The executor's.
// Errors   Those of the disk. Errc::io, with nothing changed, if so much is unreadable that the
//          whole device seems to fail.
#pragma once

#include <cstdint>
#include <set>

#include "file_system/fsck/repair/repair_report.h"
#include "runtime/base/coro/async.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::fsck {

// Reads all metadata but the superblocks. The rings of logs are not overwritten, because their
// replay must see where they cannot be read; the result has the slots of those logs instead.
// Durable on return. Requires: nobody else writes to the disk.
Task<Result<std::set<std::uint32_t>>> give_up_unreadable_pages(World world, disk::VirtualDisk& disk,
                                                               lock::LeaseNumber lease,
                                                               ReportWriter& reporter);

}  // namespace plumeria::fsck
