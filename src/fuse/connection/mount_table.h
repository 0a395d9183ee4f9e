// The Plumeria file systems that are mounted on this machine, seen from outside their daemons.
//
// Unless it says so, no function here waits for a daemon that does not answer, and all paths are
// absolute.
//
// Threads  Any; all calls block.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/result.h"
#include "base/time.h"
#include "os/file/host_file.h"

namespace plumeria::fuse {

// A line of /proc/self/mountinfo (proc(5)).
struct MountEntry {
  std::string directory;
  // The number of its device as the kernel counts, and its name in /sys/fs/fuse/connections. Bind
  // mounts have the same; when the last one is gone the number is given to the next file system.
  std::uint32_t connection = 0;
  bool is_whole = false;  // not a bind mount of a part
  std::string options;    // of the mount, separated by commas
  std::string source;
};
// The Plumeria file system that is mounted at this path, the uppermost if there are several.
// Nothing: there is none, or something else covers it.
std::optional<MountEntry> find_mount(const std::string& path);
// Wherever this connection is mounted, moved or bound to, also if it is covered; the newest first.
std::vector<MountEntry> mounts_of(std::uint32_t connection);
// The snapshots that are read through this mount, because it holds the store; and other stores
// whose paths only look so (STORE@NAME).
std::vector<MountEntry> named_like_snapshots_of(const MountEntry& mount);
inline bool is_mounted(const std::string& path) { return find_mount(path).has_value(); }
// The nearest mount point of ours that this absolute path is below, or is; empty if there is none.
std::string mount_point_above(std::string path);
// Whether the daemon of the mount there has died. False also if that cannot be found out in time.
bool is_dead_mount(const std::string& path);
// Returns an errno, or 0. `lazily`: detaches it now, even if files are open. The last mount of a
// file system waits for a sync(2) that is under way and, if its type is fuseblk, for its daemon.
int unmount(const std::string& path, bool lazily);
// As unmount(), but after `timeout` it returns as soon as the mount has left the table. A child
// process then goes on waiting.
int unmount_within(const std::string& path, bool lazily, Duration timeout);

// A mount of the Plumeria file system that holds this file or directory. The path may be relative.
// Looking up a path inside a mount may wait for its daemon. Errors name the path.
Result<MountEntry> mount_containing(const std::string& path);
// Opens the path and makes everything durable by ioctl_sync (fuse/wire.h). Waits for the daemon.
Status sync_through_mount(const std::string& path);

}  // namespace plumeria::fuse
