// A mount's answer to the question "entry" (observe/mount/mount_observer.h), with which `who` walks
// along a path. A lookup through the kernel would take the very lock that `who` asks about, and
// wait for it without a limit.
//
// Threads    The executor's.
#pragma once

#include <nlohmann/json.hpp>

#include "base/coro/task.h"
#include "base/world.h"
#include "mount/mount.h"

namespace plumeria::cli {

// Answers within a second. A lookup that takes longer goes on in `tasks`, which must be destroyed
// before the mount.
Task<nlohmann::json> answer_entry(World world, mount::Mount& mount, fs::InodeNumber root,
                                  TaskScope& tasks, nlohmann::json question);

}  // namespace plumeria::cli
