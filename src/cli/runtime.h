// What a command or daemon runs on: an executor, random numbers, a thread pool for blocking calls,
// and signals. Also resolves the paths and addresses that users give.
//
// Ownership  The Runtime outlives everything that uses its world().
// Threads    Tasks and signal handlers run on the thread that runs `executor`.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "base/world.h"
#include "fuse/connection/mount_table.h"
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
  // Calls `handler` on the executor for each of the signals that arrives from now on. It replaces
  // an earlier handler.
  void on_signal(std::function<void(int signal)> handler);

  os::RealExecutor executor;
  os::RealRandom random;
  os::EndingSignals signals;  // before the pool, whose threads must not take them
  os::ThreadPool pool;

 private:
  std::function<void(int signal)> signal_handler_;
};

// What a user names to mount, serve or inspect. rados://POOL/NAME is a store on a pool, and an
// existing directory is a directory store. Any other text with a slash, except unix:PATH, is an
// error. The rest is the address of a server.
struct Target {
  enum class Kind { directory, server, pool };
  // Whether other processes can use the store at the same time.
  bool is_shared() const { return kind != Kind::directory; }

  Kind kind{};
  std::string text;  // absolute path, HOST:PORT, or rados://POOL/NAME
};
Result<Target> resolve(const std::string& text);
// Like resolve(), for a command that opens the store itself, and so takes no address.
Result<Target> resolve_store(const std::string& text);

// A restarted lock server waits one lease for its clerks to come back, so their pause between
// attempts to reconnect must be shorter than the shortest lease.
constexpr Duration reconnect_pause_max = 400ms;
constexpr double lease_seconds_min = 1, lease_seconds_max = 3600;

// The absolute path of a directory, without symbolic links. Does not touch a Plumeria mount point,
// whose daemon may not answer. Errors: Errc::no_entry, Errc::not_directory.
Result<std::string> directory_path(const std::string& path);
// Adds "there is no directory of this name" to the error about an unreachable address without a
// port, because the user may have meant a directory.
Error with_hint(Error error, const Target& target);
// For a mount of another user, whose daemon this one cannot reach: what to do. Otherwise empty.
std::string other_owner_hint(const fuse::MountEntry& mount);
// The error for a mount whose daemon does not answer. It says whether the daemon has died.
Error no_answer_of_mount(const std::string& point);
// Whether `path`, which was given as the directory of a store, is a mount point instead.
bool is_mount_for_store(const std::string& path);

}  // namespace plumeria::cli
