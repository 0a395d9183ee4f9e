// The step of a repair that deals with pages of metadata which the disk cannot read. It overwrites
// each such page with bytes that fail every checksum. The page is then readable, and the later
// steps of the repair treat it like any other damaged block.
//
// A read error may be temporary, so a page is given up only if it still fails after a pause.
//
// Threads  The executor's.
// Errors   Those of the disk. If more than 8 MiB are unreadable, the whole device seems to be
//          failing. The call then returns Errc::io, and has changed nothing.
#pragma once

#include <cstdint>
#include <set>

#include "file_system/fsck/repair/repair_report.h"
#include "runtime/base/coro/async.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::fsck {

// Reads all metadata except the superblocks, and durably overwrites and reports the pages that are
// unreadable. Pages in the ring of a log are not overwritten, because the replay has to tell an
// unreadable chunk from the normal end of the log. The function returns the slots of those logs
// instead. Requires: nobody else writes to the disk.
Task<Result<std::set<std::uint32_t>>> give_up_unreadable_pages(World world, disk::VirtualDisk& disk,
                                                               lock::LeaseNumber lease,
                                                               ReportWriter& reporter);

}  // namespace plumeria::fsck
