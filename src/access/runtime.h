// What a command or daemon runs on: an executor, random numbers, a thread pool for blocking calls,
// and signals. Also resolves the paths and addresses that users give.
//
// Signals    SIGINT and SIGTERM end a command wherever it waits; it need not do anything for that.
//            A command that has something to finish first calls wind_up_at_signal(), which bounds
//            the time for it. Only a daemon, or a command that ends at once, uses on_signal().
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

// How long a command may go on after a signal. What takes longer waits for somebody who is away.
constexpr Duration wind_up_time = 2s;

class Runtime {
 public:
  Runtime();
  Runtime(const Runtime&) = delete;
  Runtime& operator=(const Runtime&) = delete;

  World world() { return World{executor, random, executor}; }
  // Calls `handler` on the executor for each SIGTERM, SIGINT and SIGHUP that arrives from now on,
  // and so only while the executor runs. It replaces an earlier handler. Call it before starting a
  // thread that does not block signals.
  void on_signal(std::function<void(int signal)> handler);
  // Like on_signal(), but the first signal calls end_soon() before it calls `handler`.
  void wind_up_at_signal(std::function<void()> handler);
  // Ends the process by `signal` after `wind_up_time`, or by the next signal if that comes sooner.
  void end_soon(int signal);

  os::RealExecutor executor;
  os::RealRandom random;
  os::EndingSignals signals;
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
