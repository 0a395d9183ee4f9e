// Sets and reads quotas by asking the daemon of a mount of this machine.
//
// A directory is given by a descriptor, for which O_PATH will do, so that its inode number cannot
// go to another file meanwhile. `name` is only for messages.
//
// Threads  Any. All calls block, also while the store is away. They start no process.
// Errors   Each message begins with the name. Errc::unavailable: the daemon has not answered in
//          time. It may still carry a change out, and every call can be repeated.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "programs/access/context.h"
#include "programs/admin/questions.h"
#include "runtime/base/result.h"
#include "runtime/base/time.h"
#include "schema/stats/quota.h"

namespace plumeria::access {

// In effect no timeout, because counting the usage of a tree takes time in proportion to its size.
constexpr Duration quota_timeout = 365 * 24h;

// Is called before a walk and four times a second during it, with the names visited so far. If it
// returns false, the walk is stopped, and the call fails with Errc::interrupted. May be empty.
using WalkProgress = std::function<bool(std::uint64_t visited)>;

// Returns when the tree is counted, and its limits are durable and hold on all mounts.
Result<stats::Quota> set_quota(int directory, const std::string& name, admin::QuotaLimits limits,
                               Duration timeout = quota_timeout, const WalkProgress& progress = {});
// Errc::no_data: the directory has no quota of its own.
Status remove_quota(int directory, const std::string& name, const WalkProgress& progress = {});

// The quota that applies to a file or directory, or Errc::no_data. A caller who cannot reach the
// daemon gets the figures of df(1), without id, inode and path.
Result<stats::Quota> quota_of(int file, const std::string& name, Duration timeout = quota_timeout);
// All quotas of the store that has this file, by path.
Result<std::vector<stats::Quota>> list_quotas(int file, const std::string& name);

}  // namespace plumeria::access
