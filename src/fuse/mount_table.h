// The Plumeria file systems that are mounted on this machine, seen from outside their daemons.
//
// No question here waits for a daemon that does not answer. All paths are absolute.
//
// Threads  Any; all calls block.
#pragma once

#include <optional>
#include <string>

namespace plumeria::fuse {

// The Plumeria file system that is mounted at this absolute path, the uppermost if there are
// several, as /proc/self/mountinfo tells (proc(5)). Nothing: there is none.
struct MountEntry {
  std::string device;   // major:minor
  std::string options;  // of the mount, separated by commas
  std::string source;
};
std::optional<MountEntry> find_mount(const std::string& path);
// Where a snapshot is mounted that is read through this mount, because it holds the store; else
// empty.
std::string find_snapshot_of(const MountEntry& mount);
inline bool is_mounted(const std::string& path) { return find_mount(path).has_value(); }
// The nearest mount point of ours that this absolute path is below, or is; empty if there is none.
std::string mount_point_above(std::string path);
// Whether the daemon of the mount there has died. False also if that cannot be found out in time.
bool is_dead_mount(const std::string& path);
// Returns an errno, or 0. `lazily`: detaches it now, even if files are open.
int unmount(const std::string& path, bool lazily);

}  // namespace plumeria::fuse
