// Changes a store that nobody holds, without replaying its logs. There may be no space for a replay
// until a snapshot is gone, and the store's next user recovers it anyway.
#pragma once

#include <functional>
#include <nlohmann/json.hpp>
#include <string>

#include "base/coro/task.h"
#include "base/result.h"
#include "disk/disk.h"
#include "lockd/server.h"

namespace plumeria::cli {

// The lock server is prepared, so its own_lease() may write. It serves nobody.
using UnrecoveredChange =
    std::function<Task<Result<nlohmann::json>>(lockd::LockServer&, disk::VirtualDisk&)>;

// Returns what `change` returns. The store stays as clean or unclean as it was.
Result<nlohmann::json> change_unrecovered(const std::string& path, const UnrecoveredChange& change);

}  // namespace plumeria::cli
