// Saves the files of calls that cannot be made again, in a directory of /lost+found
// (docs/design/journal.md, "Conflicts"). Each keeps its owner, and gets the mode 600 or 700.
// Directories that those calls have made keep their contents.
//
// Threads    The executor's.
// Errors     Those of the file system, if a new file cannot be saved. The others are tried all the
//            same.
#pragma once

#include <span>
#include <string>

#include "file_system/fs/redo/plan.h"
#include "runtime/base/world.h"

namespace plumeria::fs {

// Returns the path of each saved file. `entries` is the whole journal, and `lost` points into it.
// The directory is called `name` unless that is taken. The arguments outlive the task.
Task<Result<absl::btree_map<FileId, std::string>>> salvage(World world, Operations& file_system,
                                                           std::span<const JournalEntry> entries,
                                                           std::span<const Step> lost,
                                                           std::string name);

// After Errc::again. Without it the executor may never get to end the revoke or the suspension.
constexpr Duration retry_pause = 1ms;

// Makes a call of data on `inode`, which need not be its file. Errc::again: try once more.
Task<Status> change_data(Operations& file_system, InodeNumber inode, const JournalEntry& entry);

}  // namespace plumeria::fs
