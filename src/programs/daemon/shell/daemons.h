// Turns this process into one of the daemons. The shell puts real signals, sockets, stores and FUSE
// around the logic in the directory above.
//
// Each function first checks what it can, and returns an error if that fails. Then it becomes a
// daemon (os/process/daemon.h), and returns the daemon's exit code there, with its error reported.
//
// Threads  They are called before any thread is started.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>

#include "node/fuse/connection/device.h"
#include "node/mount/mount.h"
#include "programs/access/context.h"
#include "programs/access/store.h"
#include "runtime/os/net/address.h"
#include "runtime/os/process/daemon.h"

namespace plumeria::daemon {

struct LaunchOptions : os::DaemonOptions {
  std::string metrics;  // the address for them; empty: none
  // How the program prints a message, and with which code it exits after an error.
  os::Daemon::Complain complain = nullptr;
  int (*exit_code_of)(const Error&) = nullptr;
};

constexpr std::uint64_t cache_size_min = 8u << 20;

struct MountSettings {
  fuse::MountPoint point;  // Its source is filled in.
  mount::MountOptions mount;
  std::string snapshot;      // its name; empty: the store itself
  std::string subdirectory;  // empty: the whole tree
  std::string coordinator_listen;
  bool over_files = false;  // The directory need not be empty.
  bool has_snapshot_directory = true;
  std::optional<std::uint64_t> cache_size;  // in place of that of `mount`
  std::optional<bool> fails_after_loss;     // in place of that of `mount`
  // Take the mount at the directory over from its daemon. The target may then be empty, and it and
  // all else that is not set are as that daemon has them.
  bool takes_over = false;
};
Result<int> become_mount(std::string target, access::Context context, MountSettings settings,
                         LaunchOptions options);

struct ServeSettings {
  std::string listen{os::default_listen_address};
  bool is_insecure = false, is_hidden = false;
  std::optional<Duration> lease;  // nothing: the store's own
  Duration revoke_deadline{};     // zero: none
};
Result<int> become_server(const std::string& directory, access::Context context,
                          const ServeSettings& settings, const LaunchOptions& options);

struct LockdSettings {
  access::SeatOptions seat;
  bool is_insecure = false;
  Duration revoke_deadline{};
};
// It is a candidate if the store elects its coordinator, and otherwise a member.
Result<int> become_lock_server(access::Store& store, const LockdSettings& settings,
                               LaunchOptions options);

// `announce` makes the line that is printed from the page's URL.
Result<int> become_dashboard(access::Store& store, const std::string& listen,
                             const std::function<std::string(const std::string&)>& announce,
                             const LaunchOptions& options);

}  // namespace plumeria::daemon
