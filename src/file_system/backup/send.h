// Writes a snapshot as a stream: all of it, or what has changed since an older one. It has only
// what the snapshot's files have (redaction.h), and the certificates that the store has revoked.
//
// It needs no lease and changes nothing, so the store may be in use meanwhile.
//
// Ownership   Borrows the disk and the sink until the call returns.
// Threads     The executor's.
// Errors      After an error the stream lacks its end, so no receiver accepts it. Damage in the
//             snapshot is such an error: damaged metadata (source_check.h), missing data
//             (missing_data.h), and unreadable pages that are in use (unreadable_files.h).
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
  Activity activity;
  // Completes the stream even if the snapshot is damaged, so that the sound files can be saved. The
  // call still returns an error for the damage. A file with unreadable or missing data gets a
  // damaged inode in the stream, and the received snapshot then cannot be the base of an
  // incremental stream. The snapshot is read twice, because those files must be known before their
  // inodes are sent.
  bool is_forced = false;
};

// Errc::no_entry: one of the snapshots does not exist. Errc::invalid: `since` is not the older one.
// Nothing has been written in these cases.
Task<Status> send(World world, disk::VirtualDisk& disk, ByteSink& sink, SendOptions options);

}  // namespace plumeria::backup
