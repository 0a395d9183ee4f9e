// Writes a snapshot as a stream: all of it, or what has changed since an older one.
//
// It needs no lease and changes nothing, so the store may be in use meanwhile.
//
// Ownership   Borrows the disk and the sink until the call returns.
// Threads     The executor's.
// Errors      After an error the stream lacks its end, so no receiver accepts it. The exception
//             is lost metadata (source_check.h), so that a damaged store can still be saved.
#pragma once

#include <cstdint>
#include <string>

#include "backup/stream_io.h"
#include "base/world.h"

namespace plumeria::backup {

struct SendOptions {
  std::string name;
  std::string since;  // empty: a full stream
  Progress progress;  // counts the bytes of the stream
  // Gets a message if the stream may have zeros in place of data that the store has lost.
  std::function<void(const std::string&)> on_doubt;
};

// Errc::no_entry: one of the snapshots does not exist. Errc::invalid: `since` is not the older one.
// Nothing has been written in these cases.
Task<Status> send(World world, disk::VirtualDisk& disk, ByteSink& sink, SendOptions options);

}  // namespace plumeria::backup
