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

// Runs the job, and closes the store. Others are told `command`. An error names the store, and says
// if that is left half restored. Requires: it is open for Purpose::rewrite or Purpose::receive.
Status run_restore(Runtime& runtime, OpenStore& store, const std::string& command,
                   const RestoreJob& job);

}  // namespace plumeria::access
