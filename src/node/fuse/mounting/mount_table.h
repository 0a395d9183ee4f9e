// The Plumeria file systems that are mounted on this machine, seen from outside their daemons.
//
// Unless its comment says so, no function here waits for a daemon that does not answer, and all
// paths are absolute.
//
// Threads  Any; all calls block.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "runtime/base/result.h"
#include "runtime/base/time.h"
#include "runtime/os/file/host_file.h"

namespace plumeria::fuse {

// A line of /proc/self/mountinfo (proc(5)).
struct MountEntry {
  std::string directory;
  // The device number in the kernel's encoding, which is also the name in /sys/fs/fuse/connections.
  // Bind mounts share it. The kernel reuses it once the last of them is unmounted.
  std::uint32_t connection = 0;
  bool is_whole = false;  // It shows the root directory, and is no bind mount of a part.
  std::string options;    // the mount's flags, separated by commas
  std::string source;
  std::uint32_t owner = 0;  // the user who has mounted it
  std::string root;         // the path within the file system that it shows, or showed last
  bool has_read_only_superblock = false;  // Then none of its bind mounts can be written.
};
// The topmost mount at this path, if that is a Plumeria file system.
std::optional<MountEntry> find_mount(const std::string& path);
std::vector<MountEntry> all_mounts();
// The number of the inode that a bind mount of a part shows; 0 if it is not known.
std::uint64_t bound_inode_of(const MountEntry& mount);
// Whether the file, or else its directory, belongs to this connection. It looks the path up.
bool lies_on(const std::string& path, std::uint32_t connection);
// All mounts of this connection, also those that are covered, with the newest first.
std::vector<MountEntry> mounts_of(std::uint32_t connection);
// Whether the kernel still has the file system, even if all its mounts are detached.
bool has_superblock(std::uint32_t connection);
std::uint64_t mount_namespace();  // a number for that of this process
// The mounts whose source is STORE@NAME, if `mount` is an embedded mount of STORE. They are its
// snapshots, or other stores whose paths happen to look so.
std::vector<MountEntry> named_like_snapshots_of(const MountEntry& mount);
inline bool is_mounted(const std::string& path) { return find_mount(path).has_value(); }
// The nearest Plumeria mount point at or above this path; empty if there is none.
std::string mount_point_above(std::string path);
// Whether the daemon of the mount at this path has died. Also false if that is not known after two
// seconds. It first calls abort_abandoned_connections() of fuse/mounting/control_files.h.
bool is_dead_mount(const std::string& path);
// Unmounts with umount(2), or with fusermount3 if that is not permitted. Returns an errno, or 0.
// `lazily` detaches the mount even if files are open. Unmounting the last mount of a file system
// waits for a sync(2) that is under way and, if its type is fuseblk, for its daemon.
int unmount(const std::string& path, bool lazily);
// Like unmount(), but once `timeout` has passed it returns as soon as the mount has left the table.
// A child process then goes on waiting.
int unmount_within(const std::string& path, bool lazily, Duration timeout);

// A mount of the Plumeria file system that holds this file or directory. The path may be relative.
// Looking up a path inside a mount may wait for its daemon. Errors name the path.
Result<MountEntry> mount_containing(const std::string& path);
// Like mount_containing(), but it returns nothing for a path outside of Plumeria, and does not wait
// for a daemon for longer than `timeout`. A path that cannot be looked up, for that reason or for
// lack of permission, is judged by its name.
Result<std::optional<MountEntry>> mount_leading_to(const std::string& path, Duration timeout);
// Reads status_attribute (fuse/protocol/wire.h) of this mount point. Returns an empty text if that
// fails, and nothing if the daemon does not answer within `timeout`.
std::optional<std::string> status_through_mount(const std::string& directory, Duration timeout);
// Opens the path and makes everything durable with ioctl_sync (fuse/protocol/wire.h). Waits for
// the daemon. If that fails for the caller's losses, the error names them, which acknowledges them.
Status sync_through_mount(const std::string& path);

struct MountedFile {
  MountEntry mount;  // any of its connection
  std::uint64_t inode = 0;
  bool is_directory = false;
  bool is_read_only = false;  // the mount through which it was opened
};
// These two take a descriptor, which may have O_PATH, and wait for the daemon. Errors have `name`.
Result<MountedFile> mounted_file(int file, const std::string& name);
// Reads quota_attribute (fuse/protocol/wire.h). Returns an empty text if the file has none.
Result<std::string> quota_through_mount(int file, const std::string& name);

}  // namespace plumeria::fuse
