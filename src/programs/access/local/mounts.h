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

// Asks the mount's daemon: at its admin socket or, if this user may not connect to that, through
// the mounted file system. Errc::unavailable: the daemon does not answer.
Result<admin::StatusReport> status_of_mount(const fuse::MountEntry& mount);
// Returns an Inquiry whose questions go to the mount's daemon, which passes admin::AskCluster on to
// the coordinator.
std::unique_ptr<admin::Inquiry> ask_through_mount(const fuse::MountEntry& mount);
// What a command acts on if the user names nothing. It is the first of these that exists: the mount
// point above the working directory, the value of PLUMERIA_STORE, and the mount point of this
// machine's only mount. Errc::invalid if none does.
Result<std::string> default_target();

// Makes everything durable in the mount that has `path`. It waits for a server that is away. An
// error names the files of the caller's unacknowledged losses, and acknowledges them.
Status sync_mount_of(const std::string& path);
// Changes the flags of a mount to `options`, as mount(8) spells them. mount(8) repeats the snapshot
// option in a remount, so `snapshot` must be empty or name the one that is mounted there. If the
// mount is read-only afterwards, the call waits until all its changes are durable.
Status remount_at(const std::string& path, const std::string& options, const std::string& snapshot);
// Checks that a new mount can be made at `directory`. Errc::busy if something is mounted there,
// except that the mount of a dead daemon is removed. Errc::not_empty if the directory has entries,
// unless `over_files` is set.
Status check_mount_point(const std::string& directory, bool over_files);

// The client that `plumeria evict` is to evict, and the store in which it has its lease.
struct Evictee {
  std::unique_ptr<Store> store;
  admin::NamedClient client;
};
// `text` is a mount point, HOST:DIR or the number of a lease. If `store` is empty, the store is
// that of the mount if `text` names one of this machine, and otherwise PLUMERIA_STORE.
// Errc::invalid for an embedded mount or a snapshot.
Result<Evictee> find_evictee(const std::string& text, const std::string& store, Context context);

// If another user has made the mount, returns the advice to run the command as that user, to be
// appended to an error message. Otherwise returns an empty string.
std::string other_owner_hint(const fuse::MountEntry& mount);
// The error for a mount whose daemon has given no answer. It says whether the daemon has died, and
// is Errc::not_permitted if the daemon is another user's, and so could not be asked.
Error no_answer_of_mount(const std::string& point);
// Like no_answer_of_mount(), but it does not touch the mount while its daemon still listens, which
// would only make one more call wait.
Error silence_of_mount(const std::string& point);

}  // namespace plumeria::access
