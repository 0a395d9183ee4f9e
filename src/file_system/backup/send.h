// Writes a snapshot as a stream: all of it, or what has changed since an older one.
//
// It needs no lease and changes nothing, so the store may be in use meanwhile.
//
// Ownership   Borrows the disk and the sink until the call returns.
// Threads     The executor's.
// Errors      After an error the stream lacks its end, so no receiver accepts it. That includes
//             the damage that source_check.h finds, missing data (missing_data.h), and pages that
//             cannot be read, unless no file has them (unreadable_files.h).
#pragma once

#include <cstdint>
#include <string>

#include "file_system/backup/stream_io.h"
#include "runtime/base/world.h"

namespace plumeria::backup {

struct SendOptions {
  std::string name;
  std::string since;  // empty: a full stream
  Progress progress;  // counts the bytes of the stream
  // Damage is still an error, but the stream gets its end, so that the rest can be saved. Files
  // with unreadable or missing data have damaged inodes in the stream, which then cannot be the
  // base of an incremental one. To find them in time, the snapshot is read twice.
  bool is_forced = false;
};

// Errc::no_entry: one of the snapshots does not exist. Errc::invalid: `since` is not the older one.
// Nothing has been written in these cases.
Task<Status> send(World world, disk::VirtualDisk& disk, ByteSink& sink, SendOptions options);

}  // namespace plumeria::backup
