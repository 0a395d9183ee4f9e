// The real world of one command or daemon: executor, chance, threads for blocking calls, signals.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "base/world.h"
#include "os/loop/real_world.h"
#include "os/process/signals.h"
#include "store/directory/directory_store.h"

namespace plumeria::cli {

class Runtime {
 public:
  // Blocks SIGTERM, SIGINT and SIGHUP for this and all later threads, for on_signal().
  Runtime();
  Runtime(const Runtime&) = delete;
  Runtime& operator=(const Runtime&) = delete;

  World world() { return World{executor, random, executor}; }
  // Calls `handler` on the executor for each of the signals that arrives from now on.
  void on_signal(std::function<void(int signal)> handler);

  os::RealExecutor executor;
  os::RealRandom random;
  os::EndingSignals signals;  // before the pool, whose threads must not take them
  os::ThreadPool pool;
};

// What a user names as the thing to mount, serve or look at: an existing directory is a store, what
// else contains a slash is a mistake, and the rest an address.
struct Target {
  bool is_address = false;
  std::string text;  // absolute path, or HOST:PORT
};
Result<Target> resolve(const std::string& text);

// A restarted lock server waits one lease for its clerks to come back, so they look for it more
// often than the shortest lease lasts.
constexpr Duration reconnect_pause_max = 400ms;
constexpr double lease_seconds_min = 1, lease_seconds_max = 3600;

// Absolute, without symbolic links. Errc::no_entry, not_directory. Does not touch a mount point of
// ours, whose daemon may not answer.
Result<std::string> directory_path(const std::string& path);
// An address that is the name of nothing may have been meant as a directory.
Error with_hint(Error error, const Target& target);
// Why the daemon of the mount at this point cannot be asked.
Error no_answer_of_mount(const std::string& point);
// Whether somebody has named a mount point for the directory of a store.
bool is_mount_for_store(const std::string& path);

}  // namespace plumeria::cli
