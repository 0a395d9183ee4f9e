// What one mount reports about itself (docs/reference/wire.md, "Figures"): its activity, its state,
// and what `plumeria who` needs to name processes and paths. These are plain values.
//
// Paths      begin at the root of the store, as "/dir/file", or with "inode N" where the mount
//            knows no name. Any user chooses their bytes, and those of commands, so whoever shows
//            them must escape them.
// Durations  are as of the moment at which the figures were taken.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "runtime/base/time.h"
#include "schema/lock/name.h"
#include "schema/stats/activity.h"

namespace plumeria::stats {

// A mount reports at most this often, and only if something has changed.
constexpr Duration report_interval = 1s;

struct Process {
  std::uint32_t pid = 0;  // 0: unknown, or outside the daemon's PID namespace
  std::optional<std::uint32_t> uid;
  std::string command;                   // empty if the process has ended
  std::vector<std::uint32_t> ancestors;  // the nearest first; only of a process that waits
};

struct WaitingCall {
  Operation operation = Operation::other;
  std::uint64_t inode = 0;  // of `path`; 0: unknown
  std::string path;
  Process process;
  Duration waited{};
  // The lock that it waits for. If there is none, it waits for the disk or for its own mount.
  std::optional<lock::LockName> lock;
  bool wants_file_lock = false;  // It waits for a flock or fcntl lock on the inode of `lock`.
  std::string holder;            // for people; known once the call has been logged as slow
};

// A lock that the mount has asked for and not got yet, for a call or for work in the background.
struct LockWait {
  lock::LockName lock;
  std::string path;  // empty unless the lock is about an inode
  Duration waited{};
};

// An owner of flock or fcntl locks. `inode`, `is_flock` and `owner` are as in lock::FileLock.
struct FileLockOwner {
  std::uint64_t inode = 0;
  bool is_flock = false;
  std::uint64_t owner = 0;
  Process process;
  Duration held{};
};

// The last call that opened, read, changed or closed a file.
struct LastUse {
  std::uint64_t inode = 0;
  Operation operation = Operation::other;
  Process process;
};

// Covers the last 30 to 60 seconds.
struct ContendedPath {
  std::uint64_t inode = 0;
  std::string path;
  std::uint64_t conflicts = 0;  // revokes of its lock, and file locks that were refused or delayed
  Duration waited{};            // by all calls together

  friend bool operator==(const ContendedPath&, const ContendedPath&) = default;
};

struct MountState {
  std::uint64_t lease = 0, epoch = 0;
  std::uint64_t locks = 0, revokes = 0;
  std::uint64_t log_used = 0, cache_used = 0, dirty_data = 0;  // bytes
  std::uint64_t open_files = 0;
  // These count since the mount began: how often it has joined again after losing its lease, how
  // often a file or directory has lost changes, and how many calls were logged as slow.
  std::uint64_t rejoins = 0, losses_of_changes = 0, slow_calls = 0;

  friend bool operator==(const MountState&, const MountState&) = default;
};

struct MountFigures {
  Process daemon;
  MountState state;
  Activity total;   // since the mount began; it outlasts leases and coordinators
  Activity recent;  // during `recent_interval`, which is the last one or two seconds
  Duration recent_interval{};
  // The lists are bounded, and have the longest waits, the oldest owners and the worst paths.
  std::uint64_t waiting_count = 0;  // of all waiting calls, listed or not
  std::vector<WaitingCall> waiting;
  std::vector<LockWait> lock_waits;
  std::vector<FileLockOwner> file_lock_owners;
  std::vector<ContendedPath> contended;
  std::optional<LastUse> last_use;      // of the inode that was last asked about
  std::vector<std::string> lost_paths;  // the last files that lost changes, the newest last
};

}  // namespace plumeria::stats
