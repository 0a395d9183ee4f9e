// What commands do with the mounts of this machine, from outside their daemons.
//
// Threads  All calls block.
#pragma once

#include <memory>
#include <string>

#include "node/fuse/mounting/mount_table.h"
#include "programs/access/context.h"
#include "programs/access/store.h"
#include "programs/admin/inquiry.h"
#include "programs/admin/status.h"

namespace plumeria::access {

Result<admin::StatusReport> status_of_mount(const fuse::MountEntry& mount);
// The mount's daemon passes admin::AskCluster on to the coordinator.
std::unique_ptr<admin::Inquiry> ask_through_mount(const fuse::MountEntry& mount);
// The mount of the working directory, PLUMERIA_STORE, or the only mount.
Result<std::string> default_target();

// Makes everything durable in the mount that has `path`. It waits for a server that is away.
Status sync_mount_of(const std::string& path);
// Changes the flags of a mount. mount(8) repeats the snapshot option in a remount, so `snapshot`
// must be empty or name the one that is mounted there.
Status remount_at(const std::string& path, const std::string& options, const std::string& snapshot);
// Fails if something is mounted at `directory`. The mount of a dead daemon is removed instead.
Status check_mount_point(const std::string& directory, bool over_files);

struct Evictee {
  std::unique_ptr<Store> store;
  admin::NamedClient client;
};
// `text` is a mount point, HOST:DIR or the number of a lease. `store` may be empty.
Result<Evictee> find_evictee(const std::string& text, const std::string& store, Context context);

// For a mount of another user, whose daemon this one cannot reach: what to do. Otherwise empty.
std::string other_owner_hint(const fuse::MountEntry& mount);
// The error for a mount whose daemon has given no answer. It says whether the daemon has died, and
// is Errc::not_permitted if the daemon is another user's, and so could not be asked.
Error no_answer_of_mount(const std::string& point);
// Like no_answer_of_mount(), but it does not touch the mount while its daemon still listens, which
// would only make one more call wait.
Error silence_of_mount(const std::string& point);

}  // namespace plumeria::access
