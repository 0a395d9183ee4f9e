// Turns this process into one of the daemons. The directory above has their logic, which the
// simulator runs too. This directory, the *shell*, gives it real signals, sockets, stores and FUSE.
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
  std::string metrics;  // the address at which Prometheus metrics are served; empty: none
  bool metrics_have_paths = false;
  // How the program prints a message, and with which code it exits after an error.
  os::Daemon::Complain complain = nullptr;
  int (*exit_code_of)(const Error&) = nullptr;
};

constexpr std::uint64_t cache_size_min = 8u << 20;  // bytes

struct MountSettings {
  fuse::MountPoint point;  // become_mount() sets its `source`.
  mount::MountOptions mount;
  std::string snapshot;      // its name; empty: the store itself
  std::string subdirectory;  // empty: the whole tree
  // On a pool: the --listen of the candidates that this mount starts. It may be empty.
  std::string coordinator_listen;
  bool over_files = false;             // The directory need not be empty.
  bool has_snapshot_directory = true;  // whether the mount shows .snapshots
  // If set, these override the fields of the same names in `mount`, also in a take-over.
  std::optional<std::uint64_t> cache_size;
  std::optional<bool> fails_after_loss;
  // -o survive or nosurvive. Without either the mount survives if it can, unless a take-over
  // inherits nosurvive.
  std::optional<bool> survives;
  // -o syncclose or nosyncclose. Without either it stays as it is in a take-over, and is otherwise
  // on only if the mount wants sync(2) to reach it and the kernel has no way for that.
  std::optional<bool> syncs_close;
  // -o events or noevents. Without either it is off, or stays as it is in a take-over.
  std::optional<bool> raises_events;
  std::optional<bool> wants_local_locks;  // -o locallocks or nolocallocks; likewise
  // Take the mount at `point.directory` over from its daemon. `target` may then be empty. The store
  // and all settings that are not given are inherited from that daemon.
  bool takes_over = false;
  // -o separate: it shares no other mount of the store on this machine, and none shares it.
  bool is_separate = false;
};
// `target` names the store, as the user has written it.
Result<int> become_mount(std::string target, access::Context context, MountSettings settings,
                         LaunchOptions options);

struct ServeSettings {
  std::string listen{os::default_listen_address};
  // An insecure server listens without TLS. A hidden one is not announced to `plumeria discover`.
  bool is_insecure = false, is_hidden = false;
  std::optional<Duration> lease;  // the duration of leases; nothing: the store's own
  // How long a program may keep a lock after its revoke, before it is evicted. Zero: for ever.
  Duration revoke_deadline{};
  // How long a silent client keeps a lease that nobody wants. Nothing: the default.
  std::optional<Duration> silence_limit;
};
Result<int> become_server(const std::string& directory, access::Context context,
                          const ServeSettings& settings, const LaunchOptions& options);

struct LockdSettings {
  access::SeatOptions seat;
  bool is_insecure = false;               // as in ServeSettings; only for a member
  Duration revoke_deadline{};             // as in ServeSettings; only for a candidate
  std::optional<Duration> silence_limit;  // likewise
};
// The process becomes a candidate if the store elects its coordinator, and otherwise a member.
Result<int> become_lock_server(access::Store& store, const LockdSettings& settings,
                               LaunchOptions options);

// `announce` is given the page's URL, and returns the line that the command prints.
Result<int> become_dashboard(access::Store& store, const std::string& listen,
                             const std::function<std::string(const std::string&)>& announce,
                             const LaunchOptions& options);

}  // namespace plumeria::daemon
