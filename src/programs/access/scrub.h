// Scrubs a store of any kind, and records the result in it (plumeria-scrub(1)).
//
// A store that may be in use is checked through a snapshot, which is deleted afterwards. A lock
// keeps a second scrub out, so whoever has it may delete the snapshots of scrubs that were killed.
// A directory that nobody uses is read as it is.
//
// A scrub records its position now and then, and when it is stopped. The next one checks all
// metadata again, but examines the data of files only from there on. In a directory that nobody
// uses, the position can be recorded only at the end, so a scrub that is killed there leaves none.
//
// Threads  Blocks, and takes the signals of the process.
// Errors   Errc::in_use: another scrub runs. Errc::no_space: it has given way to the writers.
//          Errc::interrupted: by a signal. After an error only the position is recorded.
#pragma once

#include "file_system/fsck/scan/check.h"
#include "programs/access/store.h"
#include "programs/admin/scrub_result.h"

namespace plumeria::access {

struct ScrubOutcome {
  fsck::Report report;
  admin::ScrubResult result;
  // What follows the check. Its findings hold even if these have failed.
  Status snapshot_deleted, recorded;
};

// With `restarts`, it ignores a recorded position. Requires: options.scrub is set.
Result<ScrubOutcome> scrub(Store& store, const fsck::Options& options, bool restarts);

}  // namespace plumeria::access
