// What `snapshot receive` and `snapshot rollback` do around the restore itself (backup/restore.h).
//
// Threads  Runs the executor, so it must not be called from a task.
#pragma once

#include <functional>
#include <string>

#include "file_system/backup/restore.h"
#include "programs/access/open_store.h"
#include "programs/access/runtime.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::access {

using RestoreJob = std::function<Status(disk::VirtualDisk&, backup::RestoreOptions)>;

// Runs the job, and closes the store. `command` goes into the label by which other processes learn
// who is restoring. An error names the store, and says if the store is left half restored.
// Requires: `store` is open for Purpose::rewrite or Purpose::receive.
Status run_restore(Runtime& runtime, OpenStore& store, const std::string& command,
                   const RestoreJob& job);

}  // namespace plumeria::access
