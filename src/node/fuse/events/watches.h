// Finds the inotify watches of a mount, which FUSE does not report, in /proc/PID/fdinfo
// (docs/design/events.md, "Watches"; proc_pid_fdinfo(5)).
//
// Threads  Any. No call sends a request to a mount. A scan sleeps while the process that it looks
//          at is in execve(2), which a user can make last for ever.
// Errors   Processes that cannot be seen are left out.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <atomic>
#include <cstdint>
#include <set>
#include <string>

#include "runtime/base/time.h"

namespace plumeria::fuse::events {

// For each watched inode number, the union of the masks of its watches.
using Watches = absl::flat_hash_map<std::uint64_t, std::uint32_t>;

struct Scan {
  std::set<std::uint32_t> skipped;  // processes
  Watches watches;
  Duration cpu_time{};
  // Other threads may use the rest. They can set `is_cancelled` to end the scan early.
  std::atomic<bool> is_cancelled = false, is_done = false;
  std::atomic<std::uint32_t> thread = 0, process = 0;  // who scans, and whom it is looking at
};
// `connection` is the mount's device number, as the kernel encodes it.
void scan_watches(std::uint32_t connection, Scan& scan);
// Adds the watch that one line of an fdinfo file describes, if that is on this device.
void add_watch(const std::string& line, std::uint32_t connection, Watches& watches);

}  // namespace plumeria::fuse::events
