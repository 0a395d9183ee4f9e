// Makes or advances a store from a stream, and ends with a snapshot that equals the sender's.
//
// A full stream needs an empty disk, or one whose first receive has not finished. An incremental
// stream needs the snapshot that it is based on, and files that have not been changed since that
// snapshot. Mounting and reading do not count as such. A half-restored store has nothing to lose,
// and takes any stream whose base it has. The stream's revocations are added to the store's.
//
// Ownership   Borrows the disk and the stream until the call returns.
// Threads     The executor's.
// Errors      A stream that does not fit the store is refused before anything is written, with
//             Errc::exist, mismatch or no_space. After an error before the stream's end the receive
//             is undone: the store returns to the base, or is erased and stays marked if the stream
//             was full. Other errors, and a crash, leave it half restored (backup/restore.h).
#pragma once

#include "file_system/backup/restore.h"
#include "file_system/backup/stream_io.h"

namespace plumeria::backup {

// Requires: the stream's header has been read.
Task<Status> receive(World world, disk::VirtualDisk& disk, StreamReader& stream,
                     RestoreOptions options);

}  // namespace plumeria::backup
