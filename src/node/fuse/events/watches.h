// Finds the inotify watches of a mount, which FUSE does not report, in /proc/PID/fdinfo
// (docs/design/events.md, "Watches"; proc_pid_fdinfo(5)).
//
// Threads  Any. No call sends a request to a mount.
// Errors   Processes that cannot be seen are left out.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <atomic>
#include <cstdint>
#include <string>

#include "runtime/base/time.h"

namespace plumeria::fuse::events {

// For each watched inode number, the union of the masks of its watches.
using Watches = absl::flat_hash_map<std::uint64_t, std::uint32_t>;

struct Scan {
  Watches watches;
  Duration cpu_time{};
  std::atomic<bool> is_cancelled = false;  // Another thread may set this to end the scan early.
};
// `connection` is the mount's device number, as the kernel encodes it.
void scan_watches(std::uint32_t connection, Scan& scan);
// Adds the watch that one line of an fdinfo file describes, if that is on this device.
void add_watch(const std::string& line, std::uint32_t connection, Watches& watches);

}  // namespace plumeria::fuse::events
